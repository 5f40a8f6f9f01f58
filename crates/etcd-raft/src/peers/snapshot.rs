//! The files of a snapshot. The module `transfer` sends them.

pub(crate) mod transfer;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use etcd_storage::{Storage, StorageInternals};
use tonic::{Code, Status};

use crate::Applied;
use crate::log::retention_pins::RetentionPin;
use crate::runtime::tasks::Tasks;
use crate::types::openraft_types::TypeConfig;

/// A snapshot as openraft knows it.
pub(crate) type Snapshot = openraft::alias::SnapshotOf<TypeConfig, SnapshotFiles>;

/// The files of a snapshot.
#[derive(Debug)]
pub(crate) enum SnapshotFiles {
    /// None yet. The checkpoint is made when a member needs it, from the state at that time. The pin keeps the
    /// entries after the position in the snapshot's metadata, from where openraft continues.
    Deferred(RetentionPin),
    /// Received, complete and verified.
    Received(ScratchDirectory),
}

/// A directory that is removed on drop, unless it was moved before.
#[derive(Debug)]
pub(crate) struct ScratchDirectory(pub(crate) PathBuf);

impl ScratchDirectory {
    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for ScratchDirectory {
    fn drop(&mut self) {
        // The directory is gone if its snapshot was installed. After any other failure the next
        // start removes it.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Why a snapshot was not sent.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    #[error(transparent)]
    Raft(#[from] crate::Error),
    #[error("{0}")]
    Io(#[from] std::io::Error),
    #[error("{}", .0.message())]
    Peer(#[from] Status),
}

impl SendError {
    /// The longest pause after a first failure. A broken connection may work again at once, but a disk may be full
    /// for hours.
    pub(crate) fn max_backoff(&self) -> Duration {
        let broken = [Code::Unavailable, Code::Unknown, Code::Cancelled];
        match self {
            SendError::Peer(status) if broken.contains(&status.code()) => Duration::from_secs(1),
            _ => Duration::from_secs(10),
        }
    }
}

/// The status for a snapshot that could not be written to `directory`.
pub(crate) fn write_error(directory: &Path, error: &std::io::Error) -> Status {
    let text = format!("cannot write a snapshot to {}: {error}", directory.display());
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Status::resource_exhausted(text),
        _ => Status::internal(text),
    }
}

/// Verifies the contents of a received snapshot, and reads its position.
pub(crate) async fn verify(
    scratch: ScratchDirectory,
    tasks: &Tasks,
) -> Result<(Applied, SnapshotFiles), Status> {
    let checked = tasks.run_blocking(move || {
        // Damage on the sender's disk must be found before this replaces the member's own state.
        StorageInternals::verify_checkpoint(&scratch.0).map_err(crate::Error::from)?;
        Ok::<_, crate::Error>((Applied::load_checkpoint(&scratch.0)?, scratch))
    });
    let (applied, scratch) = checked.await?.map_err(|error| {
        Status::data_loss(format!("the snapshot arrived intact, but is unusable: {error}"))
    })?;
    Ok((applied, SnapshotFiles::Received(scratch)))
}

pub(crate) fn invalid(what: &str) -> std::io::Error {
    std::io::Error::new(std::io::ErrorKind::InvalidData, format!("the snapshot has {what}"))
}

/// A directory that no other snapshot uses.
pub(crate) fn scratch_directory(storage: &Storage, what: &str) -> PathBuf {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    storage.scratch_directory(&format!("{what}-{number}"))
}
