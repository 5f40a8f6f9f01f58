//! Why the audit log cannot be started.

use std::path::PathBuf;

/// An error in the flags of the audit log.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// No kind of request has this name.
    #[error("--audit-events has {0:?}: choose from writes, admin, logins, denied and reads")]
    UnknownEvent(String),
    /// Prefixes are to be audited, but there is no log.
    #[error("--audit-prefixes needs a file: set --audit-log")]
    NoFile,
    /// The file cannot be written.
    #[error("cannot open --audit-log {0:?}: {1}; name a file that this user may write")]
    Open(PathBuf, std::io::Error),
}
