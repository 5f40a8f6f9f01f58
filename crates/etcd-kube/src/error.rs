//! Why a value cannot be decoded.

use crate::stored::Encryption;

/// Why a value cannot be decoded. The text completes the sentence "The value is …".
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Only an API server can read it.
    #[error("encrypted with {0}")]
    Encrypted(Encryption),
    /// It is damaged, or another program has written it.
    #[error("no object of Kubernetes")]
    Malformed,
}
