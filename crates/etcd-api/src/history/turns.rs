//! Shares the reads of the archive between users.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use etcd_budget::{Budget, Client, Pool, Reservation};
use etcd_grpc::response_body::Held;
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, Semaphore};

use crate::Error;

/// How often a call checks whether its user has received the previous page.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How many calls read the archive at a time. Each holds some of its objects in memory.
const READS: usize = 2;

/// A user, or the anonymous clients of a host.
type Tenant = (String, Option<IpAddr>);

/// The calls of a tenant wait for this lock. It has the memory of the tenant's last page, until that is sent.
type Queue = Arc<AsyncMutex<Weak<Reservation>>>;

/// Shares the reads of the archive fairly. Each user has at most one call that reads or waits for
/// its turn, so a call waits for at most one call of each other user.
pub(super) struct Turns {
    reads: Semaphore,
    /// The queues of the tenants that have a call in progress or an unsent page.
    queues: Mutex<HashMap<Tenant, Queue>>,
}

impl Turns {
    pub(super) fn new() -> Turns {
        Turns { reads: Semaphore::new(READS), queues: Mutex::default() }
    }

    /// Reserves `bytes` of memory, waits for a turn, and runs `read`, which returns a page and its
    /// size. If the user has not received its previous page, this first waits for that, unless half
    /// of the pool stays free.
    pub(super) async fn read<T>(
        &self,
        (budget, client): (&Budget, Client),
        bytes: usize,
        read: impl Future<Output = (T, usize)>,
    ) -> Result<(T, Held), Error> {
        let mut last_page = self.queue(&client).lock_owned().await;
        let has_spare = || budget.reservation(Pool::Lists, client.clone()).try_spare(bytes);
        while last_page.strong_count() > 0 && !has_spare() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let mut memory = budget.reserve(Pool::Lists, &client, bytes).await?;
        let _turn = self.reads.acquire().await;
        let (page, size) = read.await;
        memory.resize(size);
        let memory = Held::new(memory);
        *last_page = Arc::downgrade(&memory);
        Ok((page, memory))
    }

    fn queue(&self, client: &Client) -> Queue {
        let host = client.address.filter(|_| client.user.is_empty()).map(|it| it.ip());
        let has_page = |queue: &Queue| queue.try_lock().is_ok_and(|page| page.strong_count() > 0);
        let mut queues = self.queues.lock();
        queues.retain(|_, queue| Arc::strong_count(queue) > 1 || has_page(queue));
        queues.entry((client.user.clone(), host)).or_default().clone()
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn the_calls_of_one_user_leave_a_turn_and_memory_for_another() {
        let (turns, budget) = (Turns::new(), Budget::default());
        let of = |user: &str| (&budget, Client { address: None, user: user.to_owned() });
        let half = budget.capacity(Pool::Lists) / 2;
        let quick = |user| turns.read(of(user), 1 << 20, ready(((), half))).now_or_never();
        let mut slow =
            [(); 3].map(|()| Box::pin(turns.read(of("greedy"), 0, pending::<((), usize)>())));
        assert!(slow.iter_mut().all(|call| call.now_or_never().is_none()));
        assert!(quick("root").is_some());
        drop(slow);

        let unsent = quick("greedy");
        assert!(unsent.is_some() && quick("greedy").is_none() && quick("root").is_some());
        drop(unsent);
        assert!(quick("greedy").is_some());
    }
}
