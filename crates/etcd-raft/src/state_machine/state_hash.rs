//! Hashes the state at the entry where the checksums start again, while later entries are applied.

use std::time::Duration;

use crate::runtime::tasks::Tasks;
use crate::{RunningChecksum, StateHasher, StateMachineError};

/// The pause after a failure, since each attempt makes all members hash their whole state.
const RETRY_PAUSE: Duration = Duration::from_secs(600);

/// Adds the hash to the checksum that starts at `start`. Ends early if another one takes its place.
pub(crate) async fn run(
    checksum: RunningChecksum,
    start: u64,
    hasher: Result<StateHasher, StateMachineError>,
    tasks: Tasks,
) {
    let hashing = async {
        let mut hasher = hasher?;
        while checksum.is_hashing_since(start) {
            let step;
            (step, hasher) = tasks.run_blocking(move || (hasher(), hasher)).await?;
            if let Some(hash) = step? {
                checksum.add_state(start, hash);
            }
        }
        Ok::<_, StateMachineError>(())
    };
    let Err(error) = hashing.await else { return };
    tracing::warn!(%error, "cannot hash the state; until it is tried again, this member compares nothing");
    checksum.pause_hashing(start);
    tokio::time::sleep(RETRY_PAUSE).await;
    checksum.end_pause(start);
}
