//! TLS with client certificates, whose common name is the user.

use std::sync::Arc;

use anyhow::Result;
use etcd_test_certificates::{Authority, Identity};
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

/// Returns the flags with which a member demands a certificate of this authority.
pub(crate) fn member_flags(authority: &Authority, member: &Identity) -> [String; 4] {
    [
        format!("--cert-file={}", member.certificate.display()),
        format!("--key-file={}", member.key.display()),
        format!("--trusted-ca-file={}", authority.file().display()),
        "--client-cert-auth".to_owned(),
    ]
}

pub(crate) fn client_config(authority: &Authority, user: &Identity) -> Result<ClientConfig> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(authority.file())?)?;
    let chain = vec![CertificateDer::from_pem_file(&user.certificate)?];
    let mut config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(&user.key)?)?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(config)
}
