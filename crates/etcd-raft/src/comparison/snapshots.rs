//! Decides whether a leader whose state is not confirmed may send it to a member.
//!
//! A member whose own state is disputed may have the better one. It gets no snapshot while the quorum can do without it.

use futures_util::StreamExt as _;
use openraft::{Instant as _, RaftMetrics};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;

use super::message::{ChecksumRequest, ChecksumResponse};
use crate::RunningChecksum;
use crate::openraft_metrics::OpenRaftMetrics;
use crate::peers::gate::comparisons::SnapshotQuestion;
use crate::peers::outbound::{Peers, Purpose};
use crate::types::openraft_types::{TypeConfig, addresses};

/// The most concurrent checks of whether a snapshot may be sent, and the length of their queue. A
/// leader needs one for each member that waits for a snapshot.
pub(super) const MAX_QUESTIONS: usize = 16;

pub(super) struct SnapshotGuard {
    pub(super) peers: Peers,
    pub(super) metrics: OpenRaftMetrics,
    pub(super) checksum: RunningChecksum,
}

impl SnapshotGuard {
    pub(super) async fn run(self, questions: mpsc::Receiver<SnapshotQuestion>) {
        let guard = &self;
        let answer = |(member, answer): SnapshotQuestion| async move {
            let is_held = guard.is_disputed(member).await == Some(true)
                && guard.has_quorum_without(member).await;
            // The leader may have stepped down.
            let _ = answer.send(!is_held);
        };
        ReceiverStream::new(questions).for_each_concurrent(MAX_QUESTIONS, answer).await;
    }

    /// Whether the member has a state of its own that is known to differ from another one. `None` if it is silent.
    async fn is_disputed(&self, member: u64) -> Option<bool> {
        let urls = self.metrics.with(|it| addresses(&it.membership_config)).remove(&member)?;
        let connection = self.peers.connection(member, &urls, Purpose::Control);
        let request = ChecksumRequest { index: self.checksum.latest().index, needs_restart: false };
        let response = timeout(self.peers.timing().max_wait(), connection.call(request.to_wire()));
        let theirs = ChecksumResponse::from_wire(&response.await.ok()?.ok()?);
        // A member that has just started may not have compared yet.
        let differs = theirs.checksum.is_some_and(|theirs| {
            self.checksum.up_to(theirs.index).is_some_and(|own| own.differs_from(theirs))
        });
        Some(!theirs.is_from_snapshot && (theirs.has_difference || differs))
    }

    /// Whether a quorum of the other voters responds, and stores all entries that this leader has now, within the time
    /// after which its followers would elect another one. A voter with a full disk responds, but stores nothing.
    async fn has_quorum_without(&self, member: u64) -> bool {
        let (start, mut metrics) = (Instant::now(), self.metrics.clone());
        let last = metrics.with(|metrics| metrics.last_log_index);
        let keeps_up = move |metrics: &RaftMetrics<TypeConfig>, id: u64| {
            let acked = metrics.heartbeat.as_ref()?.get(&id)?.as_ref()?;
            let matched = metrics.replication.as_ref()?.get(&id)?.map(|it| it.index);
            Some(acked.elapsed() < start.elapsed() && matched >= last)
        };
        let has_quorum = metrics.wait_for(|metrics| {
            let counts =
                |id: u64| id == metrics.id || id != member && keeps_up(metrics, id) == Some(true);
            let mut configs = metrics.membership_config.membership().get_joint_config().iter();
            configs
                .all(|voters| voters.iter().filter(|id| counts(**id)).count() > voters.len() / 2)
                .then_some(())
        });
        let timing = self.peers.timing();
        let limit = timing.silence_timeout(self.peers.round_trip());
        matches!(timeout(limit, has_quorum).await, Ok(Ok(())))
    }
}
