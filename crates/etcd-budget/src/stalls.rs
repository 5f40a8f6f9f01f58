//! Decides which stalled clients must make way.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::budget::StallTimeouts;
use crate::holders::largest;
use crate::{Budget, Client, Error, Pool, Reservation};

/// The timeout is divided by this for clients that hold at least the average amount of a scarce
/// pool.
const SHORT_TIMEOUT_DIVISOR: u32 = 20;
/// The holders are listed at most once in this time, since thousands may stall at once.
const LIST_INTERVAL: Duration = Duration::from_secs(1);

impl Reservation {
    /// [`Budget::must_make_way`] for a request that has stopped arriving. Reports the client, and returns its error.
    pub fn stall_timeout(&self) -> impl Future<Output = Error> + use<> {
        let (budget, client) = (self.budget().clone(), self.client().clone());
        async move {
            budget.must_make_way(&client).await;
            budget.report("stalled-client", &client);
            Error::Exhausted
        }
    }
}

impl Budget {
    /// Completes when a stalled connection must be closed: its timeout has passed, and others need
    /// memory that it holds. Call it when the stall begins. It never completes while memory is
    /// plentiful.
    pub async fn must_make_way(&self, client: &Client) {
        let timeout = self.options().stall_timeout;
        if timeout.is_zero() {
            return std::future::pending().await;
        }
        let started = Instant::now();
        loop {
            sleep(timeout / SHORT_TIMEOUT_DIVISOR).await;
            let mut listed = self.stall_timeouts();
            listed.take_if(|(at, _)| at.elapsed() >= LIST_INTERVAL);
            let (_, all) = listed.get_or_insert_with(|| (Instant::now(), self.list(timeout)));
            if all.get(&client.address).is_some_and(|own| started.elapsed() >= *own) {
                return;
            }
        }
    }

    fn list(&self, timeout: Duration) -> StallTimeouts {
        let mut timeouts = StallTimeouts::new();
        for pool in Pool::ALL.iter().filter(|pool| self.is_scarce(**pool)) {
            let held = self.holdings(*pool).into_iter().map(|(it, bytes)| (it.address, bytes));
            let held = largest(held, usize::MAX);
            let average = held.iter().map(|(_, bytes)| bytes).sum::<usize>() / held.len().max(1);
            for (address, bytes) in held {
                let own = timeouts.entry(address).or_insert(timeout);
                if bytes >= average {
                    *own = timeout / SHORT_TIMEOUT_DIVISOR;
                }
            }
        }
        timeouts
    }

    fn is_scarce(&self, pool: Pool) -> bool {
        match pool {
            // A stall does not matter for these pools. All connections have the same size, and
            // proposals and hashes do not wait for a client.
            Pool::Connections | Pool::Peers | Pool::Proposals | Pool::Hashes => false,
            _ => self.waiting(pool) > 0 || self.is_exhausted() && self.is_full(pool),
        }
    }
}
