//! Bytes of a pool that belong to a client.

use std::sync::atomic::Ordering::Relaxed;

use crate::fair_queue::{FairQueue, Ticket};
use crate::{Budget, Client, Error, Pool};

/// While memory is exhausted, a queue of this length refuses clients that already hold or wait for
/// memory of its pool.
pub(crate) const MAX_WAITING: usize = 2048;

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
    /// `Exhausted` if not even the waiting requests have room.
    pub async fn reserve(
        &self,
        pool: Pool,
        client: &Client,
        bytes: usize,
    ) -> Result<Reservation, Error> {
        let is_in_long_queue = {
            let queue = self.queue(pool);
            queue.len() >= MAX_WAITING && queue.demand(client) > 0
        };
        if is_in_long_queue && self.is_exhausted() {
            return Err(self.refuse(pool, client).await);
        }
        Ok(self.reservation(pool, client.clone()).wait_for(bytes).await)
    }

    /// Counts bytes of a request that its client can send although nobody reads them. `None` if there is no
    /// room, or if they would block the connection. A client's first such request may use the reserve.
    pub fn count_unread(&self, client: &Client, bytes: usize) -> Option<Reservation> {
        let pool = Pool::UnreadRequests;
        let mut memory = self.reservation(pool, client.clone());
        let has_room = memory.resize_if(bytes, |_, queue, used| match queue.demand(client) {
            0 => used <= self.capacity(pool) + Pool::MIN_BYTES / 2,
            earlier => {
                used <= self.capacity(pool)
                    && earlier + bytes <= self.connection_window_bytes() / 8 * 7
            }
        });
        has_room.then_some(memory)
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

    /// Like [`Reservation::wait_for`], for a request of which `unread` bytes are buffered during a wait.
    ///
    /// # Errors
    /// `Exhausted` if those have no room: see [`Budget::count_unread`]. The caller frees them, and then
    /// [refuses](Budget::refuse) the request.
    pub async fn wait_for_request(&mut self, bytes: usize, unread: usize) -> Result<(), Error> {
        if !self.try_resize(bytes) {
            self.resize(0);
            let _unread = self.budget.count_unread(&self.client, unread).ok_or(Error::Exhausted)?;
            *self = self.budget.reservation(self.pool, self.client.clone()).wait_for(bytes).await;
        }
        Ok(())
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
