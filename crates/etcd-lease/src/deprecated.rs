//! Earlier names of public items.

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
