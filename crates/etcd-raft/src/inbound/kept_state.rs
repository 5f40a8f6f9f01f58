//! Keeps the state of this member aside before a snapshot replaces it, if the snapshot may be the worse copy.

use etcd_storage::{KeepReason, Storage};
use tonic::Status;

use super::message_handler::MessageHandler;
use crate::Position;

/// The most states that are kept without a known difference. A healthy member keeps one if it gets a snapshot during
/// an upgrade, and that must leave room for another.
const MAX_UNCOMPARED: usize = 2;

/// Keeps the current state aside if the snapshot at `snapshot` is unconfirmed, or this member knows
/// of a difference. `is_confirmed` is what the sender has said of its own state. States that were
/// kept earlier stay. Also records the index of an unconfirmed snapshot.
///
/// # Errors
/// This member knows of a difference, and cannot keep its state.
pub(super) async fn keep_if_in_doubt(
    handler: &MessageHandler,
    storage: &Storage,
    snapshot: Position,
    is_confirmed: bool,
) -> Result<(), Status> {
    let Some(checksum) = &handler.checksum else { return Ok(()) };
    let index = handler.applied.borrow().index;
    let has_difference = handler.peers.gate().has_difference();
    if index < snapshot.index && !is_confirmed {
        handler.peers.gate().record_unconfirmed_snapshot(snapshot.index).await;
    }
    if index == 0 || index >= snapshot.index || is_confirmed && !has_difference {
        return Ok(());
    }
    // A state from a snapshot is less worth keeping, since its sender has it too.
    let is_disputed = has_difference && !checksum.is_from_snapshot();
    let most = if checksum.is_from_snapshot() { 1 } else { MAX_UNCOMPARED };
    let (storage, free_bytes) = (storage.clone(), handler.peers.disk_spaces().free_bytes());
    let keeping = handler.tasks.run_blocking(move || {
        let reason = if is_disputed {
            KeepReason::Disputed
        } else if storage.kept_copies().len() >= most {
            return Err("earlier data are kept already".to_owned());
        } else if free_bytes.is_some_and(|free| free < storage.sizes().total) {
            // The next snapshot must still fit.
            return Err("the disk has too little space".to_owned());
        } else {
            KeepReason::Uncompared
        };
        storage.keep_copy(reason, index).map_err(|error| error.to_string())
    });
    match keeping.await? {
        Ok(kept) if is_disputed => tracing::error!(
            kept = %kept.display(),
            "a snapshot replaces data that differ from those of another member; the earlier data are kept aside"
        ),
        Ok(kept) => tracing::warn!(
            kept = %kept.display(),
            "a snapshot replaces data that could not be compared with it; the earlier data are kept aside"
        ),
        Err(error) if is_disputed => {
            return Err(Status::resource_exhausted(format!("cannot keep disputed data: {error}")));
        }
        Err(error) => tracing::warn!(error, "cannot keep the data that a snapshot replaces"),
    }
    Ok(())
}
