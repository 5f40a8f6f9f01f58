//! Why the audit log cannot be started.

use std::path::PathBuf;

use etcd_input::quote;

/// An error in the flags of the audit log.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// No kind of request has this name.
    #[error("--audit-events has {}: choose from writes, admin, logins, denied and reads", quote(.0))]
    UnknownEvent(String),
    /// Prefixes are to be audited, but there is no log.
    #[error("--audit-prefixes needs a file: set --audit-log")]
    NoFile,
    /// The file cannot be written.
    #[error("cannot open --audit-log {path}: {1}; name a file that this user may write", path = quote(.0.as_os_str().as_encoded_bytes()))]
    Open(PathBuf, std::io::Error),
}
