//! Bounds the attempts of a change that meets those of others.

use std::time::Duration;

use etcd_cli::Failure;
use etcd_console::Result;

/// Of all commands that change the limits at once, one succeeds in each round.
const MAX_ATTEMPTS: u32 = 100;
/// The longest pause grows by this with each attempt.
const PAUSE_STEP: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(super) struct Attempts {
    failed: u32,
}

impl Attempts {
    /// Waits for a random time, so that two commands do not undo each other's steps for ever.
    pub(super) async fn pause(&mut self) -> Result {
        self.failed += 1;
        if self.failed == MAX_ATTEMPTS {
            return Err(Failure::error(
                "only a part may be changed, since others keep changing the tenants: try again",
            ));
        }
        tokio::time::sleep((PAUSE_STEP * self.failed).mul_f64(rand::random())).await;
        Ok(())
    }
}
