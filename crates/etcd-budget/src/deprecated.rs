//! Names of earlier releases.

use std::time::Duration;

use crate::Budget;

/// How long a new request waited at most.
#[deprecated(note = "a request waits until its client gives up")]
pub const MAX_WAIT: Duration = Duration::from_secs(30);

impl Budget {
    /// Like [`Budget::must_make_way`], for the client that holds most.
    #[deprecated(note = "use `must_make_way`, which spares clients that hold little")]
    pub async fn stall_timeout(self) {
        self.time_out(|timeouts| timeouts.values().min().copied()).await;
    }
}
