//! The results of the comparisons of checksums, and the requests for further ones.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use etcd_leadership::Timing;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};

/// How the running checksum of a member compares with those of the voters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Agreement {
    /// None differs, but no majority has confirmed it: voters are down, or keep no comparable checksum.
    Unknown,
    /// A majority has the same one.
    Agreed,
    /// No majority can have this state, because too many voters have other ones. The state must not be served.
    Disputed,
    /// A majority has another one, without counting states from snapshots. The member fails with
    /// [`Error::Damaged`](crate::Error::Damaged).
    Outvoted,
    /// A voter has another one, but a majority may have this one: the remaining voters are down, are too far behind, or
    /// have copied their states. An operator should be told. The member keeps serving, but no reads while it
    /// [differs from its leader](crate::Raft::differs_from_leader).
    Undecided,
}

impl Agreement {
    /// Whether the member knows of a different state, and no majority has confirmed its own.
    pub fn has_difference(self) -> bool {
        !matches!(self, Agreement::Unknown | Agreement::Agreed)
    }
}

/// The result of one round.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Comparison {
    /// The entry at which the checksums were compared.
    pub(crate) index: u64,
    /// `None` before the first round.
    pub(crate) begun: Option<Instant>,
    pub(crate) agreement: Agreement,
    /// Whether all voters have this member's checksum, or a majority has it without counting states
    /// from snapshots.
    pub(crate) is_confirmed: bool,
    /// Whether this member's state came with a snapshot, and has not been confirmed since.
    pub(crate) is_from_snapshot: bool,
}

impl Comparison {
    pub(crate) const NONE: Comparison = Comparison {
        index: 0,
        begun: None,
        agreement: Agreement::Unknown,
        is_confirmed: false,
        is_from_snapshot: false,
    };
}

/// The id of a member that needs a snapshot, and the sender of whether it may get one.
pub(crate) type SnapshotQuestion = (u64, oneshot::Sender<bool>);

/// The handle of the tasks that compare checksums. If they do not run, all calls return at once.
/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Comparisons {
    /// Begins a round at once.
    pub(crate) wanted: Arc<Notify>,
    /// One more than the highest index at which a member has said that its checksum does not cover its state.
    uncovered_end: Arc<AtomicU64>,
    /// The start of the last call of [`Comparisons::fresh`] that timed out. Rounds that began
    /// earlier no longer confirm the state.
    outdated_before: Arc<Mutex<Option<Instant>>>,
    /// The voters that had another checksum when they were last compared with this member, since its state was last
    /// confirmed.
    pub(crate) differing: Arc<Mutex<BTreeSet<u64>>>,
    latest: watch::Receiver<Comparison>,
    snapshot_questions: mpsc::Sender<SnapshotQuestion>,
}

impl Comparisons {
    pub(crate) fn new(
        latest: watch::Receiver<Comparison>,
        snapshot_questions: mpsc::Sender<SnapshotQuestion>,
    ) -> Comparisons {
        Comparisons {
            wanted: Arc::default(),
            uncovered_end: Arc::default(),
            outdated_before: Arc::default(),
            differing: Arc::default(),
            latest,
            snapshot_questions,
        }
    }

    pub(crate) fn latest(&self) -> Comparison {
        *self.latest.borrow()
    }

    /// The result of a round that covers the entry at `index`.
    pub(crate) async fn covering(&self, index: u64) -> Agreement {
        self.wanted.notify_one();
        self.wait_for(|it| it.index >= index).await;
        self.latest().agreement
    }

    /// Starts a round and returns its result, or the previous result after a timeout. The timeout
    /// is short unless a difference is known, since the quorum may depend on the caller.
    pub(crate) async fn fresh(&self, timing: Timing) -> Agreement {
        let now = Some(Instant::now());
        self.wanted.notify_one();
        let has_difference = self.latest().agreement.has_difference();
        let limit = if has_difference { timing.max_wait() } else { timing.election_timeout };
        if timeout(limit, self.wait_for(|it| it.begun >= now)).await.is_err() {
            *self.outdated_before.lock() = now;
        }
        self.latest().agreement
    }

    /// Whether the last round has confirmed this member's state, and no later one is overdue.
    pub(crate) fn is_confirmed(&self) -> bool {
        let latest = self.latest();
        latest.is_confirmed && latest.begun >= *self.outdated_before.lock()
    }

    /// Whether a snapshot of this member's state may replace that of `member`.
    pub(crate) async fn may_replace(&self, member: u64) -> bool {
        let (answer, answered) = oneshot::channel();
        self.is_confirmed()
            || self.snapshot_questions.send((member, answer)).await.is_err()
            || answered.await.unwrap_or(true)
    }

    /// Completes when the last result satisfies a condition.
    async fn wait_for(&self, condition: impl FnMut(&Comparison) -> bool) {
        // An error means that there is no task.
        drop(self.latest.clone().wait_for(condition).await);
    }

    /// Notes that the checksum of a member at `index` does not cover its state.
    pub(crate) fn report_uncovered(&self, index: u64) {
        self.uncovered_end.fetch_max(index.saturating_add(1), Relaxed);
        self.wanted.notify_one();
    }

    /// Whether a member has reported that at `index` or later.
    pub(crate) fn is_uncovered_since(&self, index: u64) -> bool {
        self.uncovered_end.load(Relaxed) > index
    }
}
