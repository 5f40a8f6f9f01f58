//! The list of revoked certificates, by etcd's rules.
//!
//! A certificate is rejected if its serial number is on the list. The issuers, the list's signature
//! and its dates are not checked. While the list cannot be read, every certificate is rejected, as
//! any of them may have been revoked.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;

use crate::error;
use crate::tls::certificate::{self, Chain};
use crate::tls::file_version::FileVersion;
use crate::tls::pem;

/// A revocation list file that is reloaded when it changes.
pub(crate) struct RevocationList {
    file: PathBuf,
    latest: ArcSwap<LoadedList>,
}

/// The contents of one version of the file.
pub(crate) struct LoadedList {
    version: FileVersion,
    /// The revoked serial numbers, or why they cannot be read.
    serials: Result<HashSet<Vec<u8>>, String>,
}

impl RevocationList {
    /// Reads the list. An unreadable file only logs a warning: as with etcd, it may be created
    /// after the member has started.
    pub(crate) fn new(file: &Path) -> Arc<RevocationList> {
        let loaded = LoadedList::read(file);
        if let Err(error) = &loaded.serials {
            tracing::warn!(error, "refusing all certificates until their revocation list is there");
        }
        Arc::new(RevocationList { file: file.to_owned(), latest: ArcSwap::from_pointee(loaded) })
    }

    /// The list as its file has it now.
    pub(crate) async fn current(self: &Arc<Self>) -> Arc<LoadedList> {
        let latest = self.latest.load_full();
        if FileVersion::of(&self.file).is_same(latest.version) {
            return latest;
        }
        let revocation = Arc::clone(self);
        let read = tokio::task::spawn_blocking(move || {
            let loaded = Arc::new(LoadedList::read(&revocation.file));
            revocation.latest.store(Arc::clone(&loaded));
            loaded
        });
        match read.await {
            Ok(loaded) => loaded,
            // The process is shutting down.
            Err(error) => Arc::new(LoadedList {
                version: FileVersion::Recent,
                serials: Err(error.to_string()),
            }),
        }
    }
}

/// Room for over a million revoked certificates.
const MAX_LIST_BYTES: u64 = 64 << 20;

impl LoadedList {
    /// Checks that no certificate of a client's chain is revoked.
    pub(crate) fn check(&self, chain: &Chain) -> Result<(), String> {
        let revoked = self.serials.as_ref().map_err(Clone::clone)?;
        for certificate in &*chain.0 {
            let serial = certificate::serial_number(certificate)?;
            if revoked.contains(&serial) {
                return Err(format!("transport: certificate serial {} revoked", hex(&serial)));
            }
        }
        Ok(())
    }

    fn read(file: &Path) -> LoadedList {
        let version = FileVersion::of(file);
        let serials = match etcd_input::read_file(file, MAX_LIST_BYTES) {
            Ok(content) => {
                if pem::has_commented_block(&content) {
                    let error = pem::COMMENTED;
                    tracing::warn!(file = %file.display(), error, "ignored a block of a revocation list");
                }
                serials(&content)
            }
            Err(error) => Err(format!("cannot be read ({})", error::reason(&error))),
        };
        let serials = serials.map_err(|problem| {
            format!(
                "certificate revocation list {}: {problem}; give the list in DER form, or as a \
                 PEM block \"X509 CRL\"",
                file.display()
            )
        });
        LoadedList { version, serials }
    }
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
