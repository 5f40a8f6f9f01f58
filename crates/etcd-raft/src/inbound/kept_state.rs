//! Keeps the state of this member aside before a snapshot replaces it, if the snapshot may be the worse copy.

use etcd_storage::Storage;
use tonic::Status;

use super::message_handler::MessageHandler;
use crate::{Position, StateMachine};

/// `snapshot` is the position of the snapshot, and `is_confirmed` what its sender has said of its own state.
///
/// # Errors
/// This member is in a dispute, and cannot keep its state.
pub(super) async fn keep_if_in_doubt<M: StateMachine>(
    handler: &MessageHandler<M>,
    storage: &Storage,
    snapshot: Position,
    is_confirmed: bool,
) -> Result<(), Status> {
    let Some(checksum) = &handler.checksum else { return Ok(()) };
    let (index, is_disputed) = (handler.applied.borrow().index, handler.peers.gate().is_disputed());
    if index == 0 || index >= snapshot.index || is_confirmed && !is_disputed {
        return Ok(());
    }
    let (storage, is_copy) = (storage.clone(), checksum.is_copy());
    let (path, free_bytes) = (storage.kept_copy(), handler.peers.disk_spaces().free_bytes());
    let keeping = handler.tasks.run_blocking(move || {
        // What this member had before it became a copy is worth more.
        if is_copy && storage.kept_copy().exists() {
            return Ok(());
        }
        // The next snapshot must still fit.
        if !is_disputed && free_bytes.is_some_and(|free| free < storage.sizes().total) {
            return Err("the disk has too little space".to_owned());
        }
        storage.keep_copy().map_err(|error| error.to_string())
    });
    match keeping.await? {
        Ok(()) => tracing::warn!(
            kept = %path.display(),
            "a snapshot replaces data that could not be compared with it; the earlier data are kept aside"
        ),
        Err(error) if is_disputed => {
            return Err(Status::resource_exhausted(format!("cannot keep disputed data: {error}")));
        }
        Err(error) => tracing::warn!(error, "cannot keep the data that a snapshot replaces"),
    }
    Ok(())
}
