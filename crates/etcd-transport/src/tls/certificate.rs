//! Reads names and serial numbers out of X.509 certificates and revocation lists.

use etcd_x509::Certificate;
use x509_parser::prelude::{CertificateRevocationList, FromDer};

use crate::connection::TlsInfo;

/// Extracts the common name and the subject alternative names of a certificate.
pub(crate) fn identity(der: &[u8]) -> Result<TlsInfo, String> {
    let certificate = parse(der)?;
    Ok(TlsInfo {
        has_certificate: true,
        common_name: certificate.common_name().map(str::to_owned),
        dns_names: certificate.dns_names().map(str::to_owned).collect(),
        ip_addresses: certificate.ip_addresses().collect(),
    })
}

/// The serial number, big-endian without leading zeros.
pub(crate) fn serial_number(der: &[u8]) -> Result<Vec<u8>, String> {
    Ok(trimmed(parse(der)?.serial_number()))
}

/// The serial numbers in one revocation list, or in several joined ones, in the format of [`serial_number`].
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
