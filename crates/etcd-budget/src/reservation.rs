//! Bytes of a pool that belong to a client.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use crate::fair_queue::{FairQueue, Ticket};
use crate::{Budget, Client, Error, Pool};

/// The maximum number of new requests that wait for a pool. The second half of the queue is for
/// clients that have nothing in the pool, and the last quarter for tenants with few clients in it.
pub(crate) const MAX_WAITING: usize = 2048;
/// Up to this many clients of a tenant are few.
const FEW_CLIENTS: usize = 16;
/// How long a new request waits at most.
pub const MAX_WAIT: Duration = Duration::from_secs(30);

/// Bytes that a client holds until this is dropped.
#[derive(Debug)]
pub struct Reservation {
    budget: Budget,
    pool: Pool,
    client: Client,
    bytes: usize,
    /// Set while it waits. Its bytes are not used until the ticket has left the queue.
    ticket: Option<Ticket>,
}

impl Budget {
    /// A reservation of no bytes yet.
    pub fn reservation(&self, pool: Pool, client: Client) -> Reservation {
        Reservation { budget: self.clone(), pool, client, bytes: 0, ticket: None }
    }

    /// Waits in the fair queue for the memory of a new request.
    ///
    /// # Errors
    /// `Exhausted` if the queue is full, or after 30 seconds.
    pub async fn reserve(
        &self,
        pool: Pool,
        client: &Client,
        bytes: usize,
    ) -> Result<Reservation, Error> {
        let has_place = {
            let queue = self.queue(pool);
            let places = match (queue.demand(client), queue.tenant_clients(client)) {
                (0, ..FEW_CLIENTS) => MAX_WAITING,
                (0, _) => MAX_WAITING / 4 * 3,
                _ => MAX_WAITING / 2,
            };
            queue.len() < places
        };
        let granted = self.reservation(pool, client.clone()).wait_for(bytes);
        if has_place && let Ok(reservation) = tokio::time::timeout(MAX_WAIT, granted).await {
            return Ok(reservation);
        }
        Err(self.refuse(pool, client).await)
    }
}

impl Reservation {
    /// The bytes that it holds.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The budget that it is a part of.
    pub fn budget(&self) -> &Budget {
        &self.budget
    }

    /// The client that holds it.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Resizes it, for work that was admitted before and so is never refused. It holds nothing
    /// while it waits, so that two cannot block each other.
    pub async fn wait_for(mut self, bytes: usize) -> Reservation {
        if self.try_resize(bytes) {
            return self;
        }
        self.resize(0);
        let mut granted = {
            let mut queue = self.budget.queue(self.pool);
            let (ticket, granted) = queue.push(&self.client, bytes);
            (self.ticket, self.bytes) = (Some(ticket), bytes);
            self.budget.grant(self.pool, &mut queue);
            granted
        };
        if granted.try_recv().is_err() {
            self.budget.report(self.pool.name(), &self.client);
            granted.await.expect("only its owner cancels a ticket");
        }
        self.ticket = None;
        self
    }

    /// Resizes it if there is room and nobody waits. The second half of a pool is for clients
    /// without another reservation in it.
    pub fn try_resize(&mut self, bytes: usize) -> bool {
        self.resize_if(bytes, |this, queue, used| {
            let divisor = if queue.demand(&this.client) == this.bytes { 1 } else { 2 };
            let fits = used == bytes || used <= this.budget.capacity(this.pool) / divisor;
            queue.len() == 0 && fits
        })
    }

    /// Resizes it if half of the pool stays free. It is for memory that only makes work faster.
    pub fn try_spare(&mut self, bytes: usize) -> bool {
        self.resize_if(bytes, |this, queue, used| {
            queue.len() == 0 && used <= this.budget.capacity(this.pool) / 2
        })
    }

    /// Resizes it whether there is room or not, for memory that is allocated already.
    pub fn resize(&mut self, bytes: usize) {
        self.resize_if(bytes, |_, _, _| true);
    }

    /// `may_grow` gets the bytes that the pool would hold.
    fn resize_if(
        &mut self,
        bytes: usize,
        may_grow: impl FnOnce(&Reservation, &FairQueue, usize) -> bool,
    ) -> bool {
        let mut queue = self.budget.queue(self.pool);
        let was_waiting = self.ticket.take().is_some_and(|ticket| queue.cancel(ticket));
        let held = if was_waiting { 0 } else { self.bytes };
        let used = (self.budget.used(self.pool) - held).saturating_add(bytes);
        if bytes > self.bytes && !may_grow(self, &queue, used) {
            return false;
        }
        self.budget.counter(self.pool).fetch_add(bytes.wrapping_sub(held), Relaxed);
        queue.change_demand(&self.client, self.bytes, bytes);
        self.bytes = bytes;
        self.budget.grant(self.pool, &mut queue);
        true
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.resize(0);
        }
    }
}
