//! Finds out whether a watch can go on at a member.
//!
//! A cluster that was restored from a snapshot uses revisions again, so a resumed watch would skip their new events. A
//! member's own clients lose their streams at a restore, and those of the proxy must lose them too.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use etcd_proto::etcdserverpb::ResponseHeader;
use parking_lot::Mutex;
use tonic::Status;

/// What the watchers of one group know about their cluster.
#[derive(Default)]
pub(crate) struct RestoreCheck {
    /// The cluster of the first watcher, and the highest revision that a watcher has started after or passed.
    seen: Mutex<ResponseHeader>,
    /// Once it is set, no watch of the group connects again.
    is_restored: AtomicBool,
}

impl RestoreCheck {
    /// Records the header with which a watcher was created.
    pub(crate) fn record_header(&self, header: ResponseHeader) {
        let mut seen = self.seen.lock();
        if seen.cluster_id == 0 {
            seen.cluster_id = header.cluster_id;
        }
        seen.revision = seen.revision.max(header.revision);
    }

    /// Records that a watch has had all events up to a revision.
    pub(crate) fn record_revision(&self, revision: i64) {
        let mut seen = self.seen.lock();
        seen.revision = seen.revision.max(revision);
    }

    /// Whether the member that has created a watch with this header has the past of the watchers. One with a lower
    /// revision may only lag, so the header of a linearizable `read` decides then.
    pub(crate) async fn has_same_past(
        &self,
        created: ResponseHeader,
        read: impl Future<Output = Result<ResponseHeader, Status>>,
    ) -> Result<bool, Status> {
        let seen = *self.seen.lock();
        if self.is_restored() || created.cluster_id != seen.cluster_id {
            return Ok(false);
        }
        Ok(created.revision >= seen.revision || read.await?.revision >= seen.revision)
    }

    /// Records that no member has that past, and returns the status that ends the watchers' streams.
    pub(crate) fn mark_restored(&self) -> Status {
        self.is_restored.store(true, Relaxed);
        Status::unavailable("grpc-proxy: the cluster was restored or replaced")
    }

    pub(crate) fn is_restored(&self) -> bool {
        self.is_restored.load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    fn header(cluster_id: u64, revision: i64) -> ResponseHeader {
        ResponseHeader { cluster_id, revision, ..ResponseHeader::default() }
    }

    #[test]
    fn a_member_that_lags_is_no_restore_and_one_that_does_not_lag_needs_no_quorum() {
        let check = RestoreCheck::default();
        check.record_header(header(7, 5));
        check.record_revision(9);
        let decide = |created, linearizable: Option<i64>| {
            let read = linearizable.map(|revision| header(7, revision));
            let read = std::future::ready(read.ok_or_else(|| Status::unavailable("no leader")));
            check.has_same_past(created, read).now_or_never().unwrap().ok()
        };
        assert_eq!(decide(header(7, 9), None), Some(true));
        assert_eq!(decide(header(7, 8), Some(9)), Some(true));
        assert_eq!(decide(header(7, 8), None), None);
        assert_eq!(decide(header(7, 8), Some(8)), Some(false));
        assert_eq!(decide(header(6, 9), None), Some(false));
        check.mark_restored();
        assert_eq!(decide(header(7, 20), None), Some(false));
    }
}
