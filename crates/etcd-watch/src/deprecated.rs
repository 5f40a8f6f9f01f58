//! Earlier names of public items.

use etcd_budget::Budget;

use crate::{EventBatch, Hub, Metrics, WatchStream};

/// The earlier name of [`Metrics`].
#[deprecated(note = "renamed to `Metrics`")]
pub use crate::Metrics as Figures;

/// The earlier name of [`WatchStream`].
#[deprecated(note = "renamed to `WatchStream`")]
pub use crate::WatchStream as Feed;

/// The earlier name of [`Notification`](crate::Notification).
#[deprecated(note = "renamed to `Notification`")]
pub use crate::Notification as Told;

/// The earlier name of [`Created`](crate::Created).
#[deprecated(note = "renamed to `Created`")]
pub use crate::Created as Begun;

/// The earlier name of [`EventBatch`].
#[deprecated(note = "renamed to `EventBatch`")]
pub use crate::EventBatch as News;

impl Hub {
    /// The budget that queued changes and history count against.
    #[deprecated(note = "use `Views::budget`, or keep the budget given to `Hub::with_budget`")]
    pub fn budget(&self) -> &Budget {
        &self.shared.budget
    }

    /// The earlier name of [`Hub::event_batch`].
    #[deprecated(note = "renamed to `event_batch`")]
    pub fn news(&self) -> EventBatch {
        self.event_batch()
    }

    /// The earlier name of [`Hub::stream`].
    #[deprecated(note = "renamed to `stream`")]
    pub fn feed(&self) -> WatchStream {
        self.stream()
    }

    /// The earlier name of [`Hub::streams`].
    #[deprecated(note = "renamed to `streams`")]
    pub fn feeds(&self) -> usize {
        self.streams()
    }

    /// The earlier name of [`Hub::unsynced_watchers`].
    #[deprecated(note = "renamed to `unsynced_watchers`")]
    pub fn watchers_behind(&self) -> u64 {
        self.unsynced_watchers()
    }

    /// The earlier name of [`Hub::metrics`].
    #[deprecated(note = "renamed to `metrics`")]
    pub fn figures(&self) -> &Metrics {
        self.metrics()
    }
}

impl WatchStream {
    /// The earlier name of [`WatchStream::has_pending_progress`].
    #[deprecated(note = "renamed to `has_pending_progress`")]
    pub fn owes_progress(&self) -> bool {
        self.has_pending_progress()
    }
}
