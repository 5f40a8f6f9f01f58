//! Shares the processors between long reads.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::client::{Client, Tenant};

/// Lets as many reads run as there are processors, in the order of their arrival.
#[derive(Debug)]
pub(crate) struct Readers {
    count: usize,
    running: Arc<Semaphore>,
    /// The large reads of each tenant that run, or wait for `running`.
    large: Mutex<HashMap<Tenant, Weak<Semaphore>>>,
}

impl Default for Readers {
    fn default() -> Readers {
        Readers::new(std::thread::available_parallelism().map_or(1, usize::from).max(2))
    }
}

impl Readers {
    fn new(count: usize) -> Readers {
        Readers { count, running: Arc::new(Semaphore::new(count)), large: Mutex::default() }
    }

    /// Waits until a read may run.
    pub(crate) async fn acquire(&self) -> OwnedSemaphorePermit {
        self.running.clone().acquire_owned().await.expect("it is never closed")
    }

    /// Waits until a large read may queue with the others. So they wait for one round of a tenant's
    /// large reads, however many it has.
    pub(crate) async fn admit_large(&self, client: &Client) -> OwnedSemaphorePermit {
        self.semaphore(client.tenant()).acquire_owned().await.expect("it is never closed")
    }

    fn semaphore(&self, tenant: Tenant) -> Arc<Semaphore> {
        let mut large = self.large.lock();
        large.get(&tenant).and_then(Weak::upgrade).unwrap_or_else(|| {
            large.retain(|_, semaphore| semaphore.strong_count() > 0);
            let semaphore = Arc::new(Semaphore::new(self.count));
            large.insert(tenant, Arc::downgrade(&semaphore));
            semaphore
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::task::JoinSet;
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_flood_of_large_reads_delays_other_reads_by_one_round() {
        let (readers, start) = (Arc::new(Readers::new(2)), Instant::now());
        let large_read = |user: &str| {
            let (readers, client) = (readers.clone(), Client { address: None, user: user.into() });
            async move {
                let _permits = (readers.admit_large(&client).await, readers.acquire().await);
                sleep(Duration::from_secs(1)).await;
            }
        };
        let flood: JoinSet<_> = (0..100).map(|_| large_read("flood")).collect();
        sleep(Duration::from_millis(500)).await;
        drop(readers.acquire().await);
        assert_eq!(start.elapsed(), Duration::from_secs(1));
        large_read("other").await;
        assert!(start.elapsed() <= Duration::from_secs(3));
        flood.join_all().await;
        large_read("third").await;
        assert_eq!(readers.large.lock().len(), 1, "idle tenants are forgotten");
    }
}
