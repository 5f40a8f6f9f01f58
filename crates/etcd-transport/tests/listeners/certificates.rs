//! Helpers that build TLS settings and revocation lists.

use std::path::PathBuf;

use etcd_test_certificates::{Authority, Identity};
use etcd_transport::Tls;

/// Settings that present a certificate and have no trusted CA file.
pub(crate) fn presenting(presented: &Identity) -> Tls {
    Tls {
        cert_file: Some(presented.certificate.clone()),
        key_file: Some(presented.key.clone()),
        ..Tls::default()
    }
}

/// Settings that present a certificate and trust a CA.
pub(crate) fn trusting(authority: &Authority, presented: &Identity) -> Tls {
    Tls { trusted_ca_file: Some(authority.file()), ..presenting(presented) }
}

/// Writes a CA's revocation list with one serial number.
pub(crate) fn revoke(authority: &Authority, serial: u64) -> PathBuf {
    let file = authority.file().with_extension("crl");
    std::fs::write(&file, authority.revocation_list(serial)).expect("written");
    file
}
