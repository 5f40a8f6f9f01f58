//! Bytes that count against the rates before they are written.

use std::time::Duration;

use crate::budget::MAX_THROTTLE;
use crate::rate_limits::Traffic;
use crate::{Budget, Client, OverRate};

/// Later requests wait for its bytes as if they had just been charged. When it is dropped, only the
/// [used](RateBooking::set_used) ones remain.
#[derive(Debug)]
pub struct RateBooking {
    budget: Budget,
    client: Client,
    key: Vec<u8>,
    booked_bytes: u64,
    used_bytes: u64,
    /// That of the buckets which have the booking; `None` if the rates refuse it.
    generation: Option<u64>,
}

impl Budget {
    /// Like [`Budget::throttle`], for a write that stores far more than its client sends. It books the bytes before it
    /// waits, so that a burst of such writes cannot pass before the first is charged.
    ///
    /// # Errors
    /// As [`Budget::throttle`].
    pub async fn book_rates(
        &self,
        client: &Client,
        key: &[u8],
        bytes: usize,
    ) -> Result<RateBooking, OverRate> {
        let mut booking = RateBooking {
            budget: self.clone(),
            client: client.clone(),
            key: key.to_vec(),
            booked_bytes: bytes as u64,
            used_bytes: 0,
            generation: None,
        };
        let mut delay = Duration::ZERO;
        self.change_buckets(|buckets| {
            delay = buckets.delay(client, key, Traffic::Ordinary);
            if delay > MAX_THROTTLE {
                return false;
            }
            booking.generation = Some(buckets.generation);
            buckets.book(client, key, booking.booked_bytes)
        });
        self.wait_or_refuse(client, key, Traffic::Ordinary, delay).await?;
        Ok(booking)
    }
}

impl RateBooking {
    /// Sets how many bytes were written.
    pub fn set_used(&mut self, bytes: usize) {
        self.used_bytes = bytes as u64;
    }
}

impl Drop for RateBooking {
    fn drop(&mut self) {
        self.budget.change_buckets(|buckets| {
            let is_booked = self.generation == Some(buckets.generation);
            let booked_bytes = if is_booked { self.booked_bytes } else { 0 };
            buckets.settle(&self.client, &self.key, booked_bytes, self.used_bytes)
        });
    }
}
