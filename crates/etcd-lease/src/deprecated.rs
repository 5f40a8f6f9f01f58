//! Earlier names of public items, and functions that only released programs call.

use std::time::Duration;

use crate::{Clock, Leadership, Lessor, Metrics, PendingRevocation};

/// The earlier name of [`Metrics`].
#[deprecated(note = "renamed to `Metrics`")]
pub use crate::Metrics as Figures;

/// The earlier name of [`PendingRevocation`].
#[deprecated(note = "renamed to `PendingRevocation`")]
pub use crate::PendingRevocation as Ending;

/// The earlier name of [`LeaseWriter`](crate::LeaseWriter).
#[deprecated(note = "renamed to `LeaseWriter`")]
pub use crate::LeaseWriter as Writer;

impl Clock {
    /// The earlier name of [`Clock::manual`].
    #[deprecated(note = "renamed to `manual`")]
    pub fn by_hand() -> Clock {
        Clock::manual()
    }
}

impl Lessor {
    /// The earlier name of [`Lessor::promote`].
    #[deprecated(note = "renamed to `promote`")]
    pub fn lead(&self, leadership: Leadership) {
        self.promote(leadership);
    }

    /// Notes that a quorum which was asked `ago` has confirmed this member as the leader of the term.
    /// If that is more than the extension after the last confirmation, all expiries restart.
    #[deprecated(
        note = "it takes changes of latency for a lost quorum; use `set_time_without_quorum`"
    )]
    pub fn confirm(&self, term: u64, ago: Duration) {
        let now = self.shared.clock.now();
        let at = now.before(ago);
        let old_queues = self.shared.state.lock().restart_if(term, now, |leader| {
            let is_late = at > leader.confirmed.after(leader.extension);
            leader.confirmed = leader.confirmed.max(at);
            is_late
        });
        drop(old_queues);
    }

    /// The earlier name of [`Lessor::demote`].
    #[deprecated(note = "renamed to `demote`")]
    pub fn step_down(&self) {
        self.demote();
    }

    /// The earlier name of [`Lessor::metrics`].
    #[deprecated(note = "renamed to `metrics`")]
    pub fn figures(&self) -> &Metrics {
        self.metrics()
    }
}

impl PendingRevocation {
    /// The earlier name of [`PendingRevocation::wait`].
    #[deprecated(note = "renamed to `wait`")]
    pub async fn reached(self) {
        self.wait().await;
    }
}
