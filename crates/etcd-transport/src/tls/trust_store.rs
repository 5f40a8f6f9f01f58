//! The certificates that a listener or a dialer trusts.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::{env, fs};

use etcd_input::{MAX_FILE_BYTES, read_file};
use etcd_x509::Certificate;
use rustls::DistinguishedName;

use crate::tls::pem;

/// The CA bundles of Linux distributions, of which Go uses the first that it can read.
/// `SSL_CERT_FILE` replaces them.
const BUNDLES: [&str; 6] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
/// The directories whose files Go trusts too. `SSL_CERT_DIR` replaces them.
const DIRECTORIES: &str = "/etc/ssl/certs:/etc/pki/tls/certs";

/// Read at their first use, as most members never need them.
static SYSTEM_ROOTS: LazyLock<Vec<Certificate>> = LazyLock::new(read_system_roots);

/// Trusted certificates.
#[derive(Debug)]
pub(crate) enum TrustStore {
    /// The certificates of the trusted CA file.
    File(Vec<Certificate>),
    /// The root certificates of this machine, which may have none.
    System,
}

impl TrustStore {
    pub(crate) fn certificates(&self) -> &[Certificate] {
        match self {
            TrustStore::File(certificates) => certificates,
            TrustStore::System => &SYSTEM_ROOTS,
        }
    }

    /// Reads the system roots on another thread, if they are needed. A handshake would read them on its own thread,
    /// which may be the one that sends heartbeats.
    pub(crate) async fn load(&self) {
        if matches!(self, TrustStore::System) && LazyLock::get(&SYSTEM_ROOTS).is_none() {
            // This fails only while the process shuts down.
            drop(tokio::task::spawn_blocking(|| LazyLock::force(&SYSTEM_ROOTS)).await);
        }
    }

    /// The names by which a client selects its certificate. Those of the system roots are left out,
    /// as they would only make the handshake large.
    pub(crate) fn hints(&self) -> Vec<DistinguishedName> {
        let TrustStore::File(certificates) = self else { return Vec::new() };
        certificates.iter().map(|certificate| certificate.subject().to_vec().into()).collect()
    }
}

fn read_system_roots() -> Vec<Certificate> {
    let variable = |name| env::var_os(name).filter(|value| !value.is_empty());
    let read = |file: PathBuf| read_file(file, MAX_FILE_BYTES).ok();
    let bundle = match variable("SSL_CERT_FILE") {
        Some(file) => read(file.into()),
        None => BUNDLES.iter().find_map(|file| read(file.into())),
    };
    let directories = variable("SSL_CERT_DIR").unwrap_or_else(|| DIRECTORIES.into());
    let entries = env::split_paths(&directories).flat_map(fs::read_dir).flatten().flatten();
    let files = entries.map(|entry| entry.path()).filter(|path: &PathBuf| path.is_file());
    let texts = bundle.into_iter().chain(files.filter_map(read));
    let all = texts.flat_map(|text| pem::certificates(&text));
    let distinct: BTreeSet<Vec<u8>> = all.map(|der| der.to_vec()).collect();
    // A system bundle may contain obsolete certificates that cannot be parsed.
    let roots: Vec<_> = distinct.iter().flat_map(|der| Certificate::parse(der)).collect();
    if roots.is_empty() {
        tracing::warn!(
            "no trusted CA file is given and this machine has no system roots: give the CA file \
             that signed the other side's certificates"
        );
    }
    roots
}
