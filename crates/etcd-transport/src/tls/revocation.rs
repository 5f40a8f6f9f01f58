//! The list of revoked certificates, by etcd's rules.
//!
//! A certificate is rejected if its serial number is on the list. The issuers, the list's signature
//! and its dates are not checked. While the list cannot be read, every certificate is rejected, as
//! any of them may have been revoked.

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;

use crate::error;
use crate::tls::certificate::{self, Chain};
use crate::tls::file_version::FileVersion;
use crate::tls::pem;

/// A revocation list file that is reloaded when it changes.
pub(crate) struct RevocationList {
    file: PathBuf,
    latest: ArcSwap<LoadedList>,
    /// The bytes of `latest` while the file is recent, since each handshake then reads it. It is locked during a read,
    /// so that concurrent handshakes parse a list once.
    recent_content: Mutex<Option<Vec<u8>>>,
}

/// The contents of one version of the file.
pub(crate) struct LoadedList {
    version: FileVersion,
    /// The revoked serial numbers, or why they cannot be read.
    serials: Arc<Result<HashSet<Vec<u8>>, String>>,
}

impl RevocationList {
    /// Reads the list. An unreadable file only logs a warning: as with etcd, it may be created
    /// after the member has started.
    pub(crate) fn new(file: &Path) -> Arc<RevocationList> {
        let list = RevocationList {
            file: file.to_owned(),
            latest: ArcSwap::from_pointee(LoadedList::unknown(String::new())),
            recent_content: Mutex::default(),
        };
        if let Err(error) = &*list.reload().serials {
            tracing::warn!(error, "refusing all certificates until their revocation list is there");
        }
        Arc::new(list)
    }

    /// The list as its file has it now.
    pub(crate) async fn current(self: &Arc<Self>) -> Arc<LoadedList> {
        let latest = self.latest.load_full();
        if FileVersion::of(&self.file).is_same(latest.version) {
            return latest;
        }
        let revocation = Arc::clone(self);
        let read = tokio::task::spawn_blocking(move || revocation.reload());
        // This fails only while the process shuts down.
        read.await.unwrap_or_else(|error| Arc::new(LoadedList::unknown(error.to_string())))
    }

    /// Reads the file, unless another handshake just has.
    fn reload(&self) -> Arc<LoadedList> {
        let mut recent_content = self.recent_content.lock();
        let (latest, version) = (self.latest.load_full(), FileVersion::of(&self.file));
        if version.is_same(latest.version) {
            return latest;
        }
        let content = etcd_input::read_file(&self.file, MAX_LIST_BYTES);
        let serials = match &content {
            Ok(content) if recent_content.as_ref() == Some(content) => Arc::clone(&latest.serials),
            _ => Arc::new(parse(&self.file, &content)),
        };
        *recent_content = content.ok().filter(|_| version == FileVersion::Recent);
        let loaded = Arc::new(LoadedList { version, serials });
        self.latest.store(Arc::clone(&loaded));
        loaded
    }
}

/// Room for over a million revoked certificates.
const MAX_LIST_BYTES: u64 = 64 << 20;

impl LoadedList {
    /// Checks that no certificate of a client's chain is revoked.
    pub(crate) fn check(&self, chain: &Chain) -> Result<(), String> {
        let revoked = (*self.serials).as_ref().map_err(Clone::clone)?;
        match chain.serial_numbers()?.iter().find(|serial| revoked.contains(*serial)) {
            Some(serial) => Err(format!("transport: certificate serial {} revoked", hex(serial))),
            None => Ok(()),
        }
    }

    /// The first of these serial numbers that is on the list, in hexadecimal. An unreadable list has none.
    pub(crate) fn find(&self, serials: &[Vec<u8>]) -> Option<String> {
        let revoked = (*self.serials).as_ref().ok()?;
        serials.iter().find(|serial| revoked.contains(*serial)).map(|serial| hex(serial))
    }

    /// A list that rejects every certificate, and is read again for the next one.
    fn unknown(reason: String) -> LoadedList {
        LoadedList { version: FileVersion::Recent, serials: Arc::new(Err(reason)) }
    }
}

fn parse(file: &Path, content: &io::Result<Vec<u8>>) -> Result<HashSet<Vec<u8>>, String> {
    let serials = match content {
        Ok(content) => {
            if pem::has_commented_block(content) {
                let error = pem::COMMENTED;
                tracing::warn!(file = %file.display(), error, "ignored a block of a revocation list");
            }
            serials(content)
        }
        Err(error) => Err(format!("cannot be read ({})", error::reason(error))),
    };
    serials.map_err(|problem| {
        format!(
            "certificate revocation list {}: {problem}; give the list in DER form, or as a \
             PEM block \"X509 CRL\"",
            file.display()
        )
    })
}

/// The serial numbers on the lists in a file.
fn serials(content: &[u8]) -> Result<HashSet<Vec<u8>>, String> {
    let wrong = |error: String| format!("not a revocation list ({error})");
    if pem::blocks(content).is_empty() {
        return Ok(certificate::revoked_serials(content).map_err(wrong)?.into_iter().collect());
    }
    let lists =
        pem::revocation_lists(content).map_err(|error| format!("not valid PEM ({error})"))?;
    if lists.is_empty() {
        return Err("holds no revocation list".to_owned());
    }
    let mut all = HashSet::new();
    for list in lists {
        all.extend(certificate::revoked_serials(&list).map_err(wrong)?);
    }
    Ok(all)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_new_list_is_parsed_once() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let list = RevocationList::new(file.path());
        let empty = list.current().await;
        std::fs::write(&file, "another").expect("written");
        let (one, other) = tokio::join!(list.current(), list.current());
        assert!(Arc::ptr_eq(&one.serials, &other.serials));
        assert!(!Arc::ptr_eq(&one.serials, &empty.serials));
    }
}
