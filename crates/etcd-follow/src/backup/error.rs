//! Errors of the commands on an archive.

/// An error of [`restore`](crate::restore) or [`back_up`](crate::back_up).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The archive has failed.
    #[error(transparent)]
    Archive(#[from] etcd_backup::Error),
    /// The source or the local copy has failed.
    #[error(transparent)]
    Copy(#[from] crate::Error),
    /// The state must not be restored so.
    #[error(transparent)]
    Refused(#[from] etcd_recovery::Refusal),
    /// The process had to stop before all changes were in the archive.
    #[error("stopped before the last changes were uploaded")]
    NotFlushed,
}
