//! Earlier names of public items.

/// The earlier name of [`AppState`](crate::AppState).
#[deprecated(note = "renamed to `AppState`")]
pub use crate::AppState as Facts;

/// The earlier name of [`ProbeMetrics`](crate::ProbeMetrics).
#[deprecated(note = "renamed to `ProbeMetrics`")]
pub use crate::ProbeMetrics as Looks;
