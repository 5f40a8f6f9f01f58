//! Earlier names of public items.

use crate::{Journal, JournalSnapshot, RequestList};

/// The earlier name of [`RequestList`].
#[deprecated(note = "renamed to `RequestList`")]
pub use crate::RequestList as Place;

/// The earlier name of [`FamilySummary`](crate::FamilySummary).
#[deprecated(note = "renamed to `FamilySummary`")]
pub use crate::FamilySummary as FamilyFacts;

/// The earlier name of [`TraceSnapshot`](crate::TraceSnapshot).
#[deprecated(note = "renamed to `TraceSnapshot`")]
pub use crate::TraceSnapshot as TraceFacts;

/// The earlier name of [`TraceEvent`](crate::TraceEvent).
#[deprecated(note = "renamed to `TraceEvent`")]
pub use crate::TraceEvent as Note;

/// The earlier name of [`JournalSnapshot`].
#[deprecated(note = "renamed to `JournalSnapshot`")]
pub use crate::JournalSnapshot as JournalFacts;

/// The earlier name of [`ApplyTimes`](crate::ApplyTimes).
#[deprecated(note = "renamed to `ApplyTimes`")]
pub use crate::ApplyTimes as Applies;

/// The earlier name of [`ExportOptions`](crate::ExportOptions).
#[deprecated(note = "renamed to `ExportOptions`")]
pub use crate::ExportOptions as Export;

impl Journal {
    /// The earlier name of [`Journal::snapshot`].
    #[deprecated(note = "renamed to `snapshot`")]
    pub fn facts(&self) -> JournalSnapshot {
        self.snapshot()
    }
}

impl RequestList {
    /// The earlier name of [`RequestList::FINISHED`].
    #[deprecated(note = "renamed to `FINISHED`")]
    pub const ALL_OVER: [RequestList; RequestList::FINISHED.len()] = RequestList::FINISHED;
}
