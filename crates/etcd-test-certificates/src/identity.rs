//! A certificate and its key.

use std::fs;
use std::path::{Path, PathBuf};

/// A certificate and its key, in PEM.
#[derive(Debug, Clone)]
pub struct Identity {
    /// The certificate's file.
    pub certificate: PathBuf,
    /// The key's file.
    pub key: PathBuf,
}

impl Identity {
    /// Writes the files `stem.pem` and `stem-key.pem` in `directory`.
    pub(crate) fn write(directory: &Path, stem: &str, certificate: &str, key: &str) -> Identity {
        let identity = Identity {
            certificate: directory.join(format!("{stem}.pem")),
            key: directory.join(format!("{stem}-key.pem")),
        };
        fs::write(&identity.certificate, certificate).expect("written");
        fs::write(&identity.key, key).expect("written");
        identity
    }

    /// Overwrites this certificate and its key by another one.
    ///
    /// # Panics
    /// If the files cannot be written.
    pub fn replace_with(&self, other: &Identity) {
        fs::copy(&other.certificate, &self.certificate).expect("copied");
        fs::copy(&other.key, &self.key).expect("copied");
    }
}

/// Replaces a file atomically by a copy of another.
///
/// # Panics
/// If the files cannot be written.
pub fn rename_over(from: &Path, to: &Path) {
    let beside = to.with_extension("new");
    fs::copy(from, &beside).expect("copied");
    fs::rename(&beside, to).expect("renamed");
}
