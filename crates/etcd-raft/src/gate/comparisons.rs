//! The results of the comparisons of checksums, and the requests for further ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use crate::timing::Timing;

/// How the running checksum of a member compares with those of the voters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Agreement {
    /// None differs, but no majority has confirmed it: voters are down, or keep no comparable checksum.
    Unknown,
    /// A majority has the same one.
    Agreed,
    /// A voter has another one, and neither has a majority. The state must not be served.
    Disputed,
    /// A majority has another one, and none of it counts only as a copy. The member fails with
    /// [`Error::Damaged`](crate::Error::Damaged).
    Outvoted,
    /// A majority has another one, but only with copies of a state. The member keeps its state, and must not serve it.
    Outnumbered,
}

impl Agreement {
    /// Whether the member knows of a different state, and must not serve its own.
    pub(crate) fn is_dispute(self) -> bool {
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
    /// Whether a majority without copies has this member's checksum, or all voters have it.
    pub(crate) is_confirmed: bool,
    /// Whether the result may change soon, since a member is still hashing its state.
    pub(crate) is_pending: bool,
}

impl Comparison {
    pub(crate) const NONE: Comparison = Comparison {
        index: 0,
        begun: None,
        agreement: Agreement::Unknown,
        is_confirmed: false,
        is_pending: false,
    };
}

/// The handle of the task that compares. Without that task no call waits. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Comparisons {
    /// Begins a round at once.
    pub(crate) wanted: Arc<Notify>,
    /// One more than the highest index at which a member has said that its checksum does not cover its state.
    uncovered_end: Arc<AtomicU64>,
    latest: watch::Receiver<Comparison>,
}

impl Comparisons {
    pub(crate) fn new(latest: watch::Receiver<Comparison>) -> Comparisons {
        Comparisons { wanted: Arc::default(), uncovered_end: Arc::default(), latest }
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

    /// The result of a new round, or else the last one: the quorum may depend on the caller.
    pub(crate) async fn fresh(&self, timing: Timing) -> Comparison {
        let now = Some(Instant::now());
        self.wanted.notify_one();
        drop(timeout(timing.election_timeout, self.wait_for(|it| it.begun >= now)).await);
        drop(timeout(timing.max_wait(), self.wait_for(|it| !it.is_pending)).await);
        self.latest()
    }

    /// Completes when the last result satisfies a condition.
    pub(crate) async fn wait_for(&self, condition: impl FnMut(&Comparison) -> bool) {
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
