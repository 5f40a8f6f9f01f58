//! Reads names and serial numbers out of X.509 certificates and revocation lists.

use std::net::IpAddr;
use std::sync::Arc;

use etcd_x509::Certificate;
use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{CertificateRevocationList, FromDer};

/// The most bytes of a name that is kept for a list of clients.
const MAX_NAME_BYTES: usize = 256;

/// The client's identity from a completed TLS handshake. Its certificate has been verified, unless
/// the listener requests none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsInfo {
    /// Whether the client presented a certificate.
    pub has_certificate: bool,
    /// The subject's common name of the client's certificate, when there is one.
    pub common_name: Option<String>,
    /// The DNS names of the certificate's subject alternative names.
    pub dns_names: Vec<String>,
    /// The IP addresses of the certificate's subject alternative names.
    pub ip_addresses: Vec<IpAddr>,
    pub(crate) summary: Option<Arc<CertificateSummary>>,
    pub(crate) chain: Option<Chain>,
}

/// The certificates that a client has presented, its own first. It is cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Chain(pub(crate) Arc<[CertificateDer<'static>]>);

impl Chain {
    /// The serial number of each certificate, big-endian without leading zeros.
    pub(crate) fn serial_numbers(&self) -> Result<Vec<Vec<u8>>, String> {
        self.0.iter().map(|der| Ok(trimmed(parse(der)?.serial_number()))).collect()
    }
}

/// What an operator needs to know of a client's certificate.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct CertificateSummary {
    /// The subject's common name.
    pub common_name: String,
    /// The issuer's common name.
    pub issuer: String,
    /// In Unix time, when the first certificate of the chain expires.
    pub expiry: i64,
    /// When that one became valid.
    pub start: i64,
}

/// Extracts the names of a client from the certificates that it has presented.
pub(crate) fn identity(chain: &[CertificateDer<'static>]) -> Result<TlsInfo, String> {
    let parsed: Vec<_> = chain.iter().map(|der| parse(der)).collect::<Result<_, _>>()?;
    let Some(own) = parsed.first() else { return Ok(TlsInfo::default()) };
    let first_to_expire = parsed.iter().min_by_key(|it| it.not_after()).unwrap_or(own);
    let name = |name: Option<&str>| shortened(name.unwrap_or_default()).to_owned();
    Ok(TlsInfo {
        has_certificate: true,
        common_name: own.common_name().map(str::to_owned),
        dns_names: own.dns_names().map(str::to_owned).collect(),
        ip_addresses: own.ip_addresses().collect(),
        summary: Some(Arc::new(CertificateSummary {
            common_name: name(own.common_name()),
            issuer: name(own.issuer_common_name()),
            expiry: first_to_expire.not_after(),
            start: first_to_expire.not_before(),
        })),
        chain: Some(Chain(chain.into())),
    })
}

/// Cuts a name after [`MAX_NAME_BYTES`].
pub(crate) fn shortened(name: &str) -> &str {
    &name[..name.floor_char_boundary(MAX_NAME_BYTES)]
}

/// The serial numbers in one revocation list, or in several joined ones, in the format of [`Chain::serial_numbers`].
pub(crate) fn revoked_serials(mut der: &[u8]) -> Result<Vec<Vec<u8>>, String> {
    /// The first byte of a list. Like Go, this ignores other bytes after a list.
    const SEQUENCE: u8 = 0x30;
    let mut serials = Vec::new();
    loop {
        let (rest, list) = CertificateRevocationList::from_der(der).map_err(|it| it.to_string())?;
        serials.extend(list.iter_revoked_certificates().map(|entry| trimmed(entry.raw_serial())));
        if rest.first() != Some(&SEQUENCE) {
            return Ok(serials);
        }
        der = rest;
    }
}

/// Strips leading zeros, so that equal numbers compare equal.
fn trimmed(number: &[u8]) -> Vec<u8> {
    let zeros = number.iter().take_while(|&&byte| byte == 0).count();
    number[zeros..].to_vec()
}

fn parse(der: &[u8]) -> Result<Certificate, String> {
    Certificate::parse(der).map_err(|error| error.to_string())
}
