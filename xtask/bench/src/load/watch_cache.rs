//! An API server's cache of one resource, reduced to its revision and the reads that wait for it.

use std::time::Duration;

use tokio::sync::watch::Sender;
use tokio::time::timeout;

/// How long kube-apiserver lets a read wait, before it reads from etcd instead.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(crate) struct WatchCache {
    /// The revision up to which the watch has delivered all events.
    revision: Sender<u64>,
    /// The highest revision that a read has asked for.
    wanted: Sender<u64>,
}

impl WatchCache {
    pub(crate) fn advance(&self, revision: u64) {
        raise(&self.revision, revision);
    }

    /// Waits until the cache has `revision`. Returns false after [`READ_TIMEOUT`].
    pub(crate) async fn reaches(&self, revision: u64) -> bool {
        raise(&self.wanted, revision);
        let mut cached = self.revision.subscribe();
        timeout(READ_TIMEOUT, cached.wait_for(|cached| *cached >= revision)).await.is_ok()
    }

    /// Completes when a read waits for a revision that the cache lacks.
    pub(crate) async fn read_waits(&self) {
        let mut wanted = self.wanted.subscribe();
        let waited = wanted.wait_for(|wanted| *wanted > *self.revision.borrow()).await;
        waited.expect("the cache holds the sender");
    }
}

fn raise(sender: &Sender<u64>, revision: u64) {
    sender.send_if_modified(|current| {
        let is_higher = revision > *current;
        *current = revision.max(*current);
        is_higher
    });
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn progress_is_needed_only_while_a_read_waits() {
        let cache = WatchCache::default();
        let is_needed = || cache.read_waits().now_or_never().is_some();
        cache.advance(5);
        assert!(cache.reaches(5).await);
        assert!(!is_needed());

        let mut read = pin!(cache.reaches(7));
        cache.advance(6);
        assert!(read.as_mut().now_or_never().is_none());
        assert!(is_needed());

        cache.advance(7);
        assert!(read.await);
        assert!(!is_needed());
    }
}
