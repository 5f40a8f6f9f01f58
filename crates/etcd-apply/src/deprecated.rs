//! Earlier names of public items.

use std::time::Duration;

use etcd_auth::Identity;
use etcd_mvcc::{KeyValues, RangeResult};
use etcd_proto::etcdserverpb::RangeRequest;

use crate::{Error, Metrics, Outcome, Refusal, Views};

/// The earlier name of [`CommandResponse`](crate::CommandResponse).
#[deprecated(note = "renamed to `CommandResponse`")]
pub use crate::CommandResponse as Answer;

/// The earlier name of [`AuthResponse`](crate::AuthResponse).
#[deprecated(note = "renamed to `AuthResponse`")]
pub use crate::AuthResponse as AuthAnswer;

/// The earlier name of [`Metrics`].
#[deprecated(note = "renamed to `Metrics`")]
pub use crate::Metrics as Figures;

impl Metrics {
    /// The earlier name of [`Metrics::set_slow_threshold`].
    #[deprecated(note = "renamed to `set_slow_threshold`")]
    pub fn call_slow(&self, threshold: Duration) {
        self.set_slow_threshold(threshold);
    }

    /// The earlier name of [`Metrics::record_range`].
    #[deprecated(note = "renamed to `record_range`")]
    pub fn note_range(&self, outcome: Outcome, took: Duration) {
        self.record_range(outcome, took);
    }

    /// The earlier name of [`Metrics::record_if_slow`].
    #[deprecated(note = "renamed to `record_if_slow`")]
    pub fn note_slow(&self, took: Duration) -> bool {
        self.record_if_slow(took)
    }
}

impl Views {
    /// [`Views::range_within`] without a limit.
    ///
    /// # Errors
    /// Fails like [`Views::range`].
    #[deprecated(note = "use `range_within`")]
    pub fn long_range(&self, request: &RangeRequest) -> Result<RangeResult<KeyValues>, Error> {
        Ok(self.range_within(request, usize::MAX)?.expect("no result exceeds this limit"))
    }

    /// The earlier name of [`Views::check_authenticated`].
    ///
    /// # Errors
    /// See [`Views::check_authenticated`].
    #[deprecated(note = "renamed to `check_authenticated`")]
    pub fn check_somebody(&self, caller: &Identity) -> Result<(), Refusal> {
        self.check_authenticated(caller)
    }
}
