//! Keeps the state of this member aside before a snapshot replaces it, if the snapshot may be the worse copy.

use etcd_storage::Storage;
use tonic::Status;

use super::message_handler::MessageHandler;
use crate::{Position, StateMachine};

/// `snapshot` is the position of the snapshot, and `is_confirmed` what its sender has said of its own state.
///
/// # Errors
/// This member knows of a difference, and cannot keep its state.
pub(super) async fn keep_if_in_doubt<M: StateMachine>(
    handler: &MessageHandler<M>,
    storage: &Storage,
    snapshot: Position,
    is_confirmed: bool,
) -> Result<(), Status> {
    let Some(checksum) = &handler.checksum else { return Ok(()) };
    let index = handler.applied.borrow().index;
    let comparisons = handler.peers.gate().comparisons();
    let has_difference = comparisons.is_some_and(|it| it.latest().agreement.has_difference());
    if index == 0 || index >= snapshot.index || is_confirmed && !has_difference {
        return Ok(());
    }
    // A copy is still with its original.
    let must_keep = has_difference && !checksum.is_copy();
    let (storage, free_bytes) = (storage.clone(), handler.peers.disk_spaces().free_bytes());
    let path = storage.kept_copy();
    let keeping = handler.tasks.run_blocking(move || {
        if !must_keep && storage.kept_copy().exists() {
            return Err("earlier data are kept there already".to_owned());
        }
        // The next snapshot must still fit.
        if !must_keep && free_bytes.is_some_and(|free| free < storage.sizes().total) {
            return Err("the disk has too little space".to_owned());
        }
        storage.keep_copy().map_err(|error| error.to_string())
    });
    let kept = path.display();
    match keeping.await? {
        Ok(()) => tracing::warn!(
            %kept,
            "a snapshot replaces data that could not be compared with it; the earlier data are kept aside"
        ),
        Err(error) if must_keep => {
            return Err(Status::resource_exhausted(format!("cannot keep disputed data: {error}")));
        }
        Err(error) => tracing::warn!(%kept, error, "cannot keep the data that a snapshot replaces"),
    }
    Ok(())
}
