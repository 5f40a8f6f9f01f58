//! Reads names, keys and serial numbers out of X.509 certificates and revocation lists.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use x509_parser::prelude::{CertificateRevocationList, FromDer, GeneralName, X509Certificate};

use crate::connection::TlsInfo;

/// Extracts the common name and the subject alternative names of a certificate.
pub(crate) fn identity(der: &[u8]) -> Result<TlsInfo, String> {
    let certificate = parse(der)?;
    let mut identity = TlsInfo { has_certificate: true, ..TlsInfo::default() };
    // If there are several common names, etcd's TLS library uses the last one.
    identity.common_name = certificate
        .subject()
        .iter_common_name()
        .last()
        .and_then(|name| name.as_str().ok())
        .map(str::to_owned);
    let names = certificate.subject_alternative_name().map_err(|error| error.to_string())?;
    for name in names.iter().flat_map(|extension| &extension.value.general_names) {
        match name {
            GeneralName::DNSName(name) => identity.dns_names.push((*name).to_owned()),
            GeneralName::IPAddress(bytes) => identity.ip_addresses.extend(ip_address(bytes)),
            _ => {}
        }
    }
    Ok(identity)
}

/// Checks that the bytes parse as a certificate.
pub(crate) fn check_syntax(der: &[u8]) -> Result<(), String> {
    parse(der).map(drop)
}

/// The serial number, big-endian without leading zeros.
pub(crate) fn serial_number(der: &[u8]) -> Result<Vec<u8>, String> {
    Ok(trimmed(parse(der)?.raw_serial()))
}

/// The public key, as the whole DER structure `SubjectPublicKeyInfo`.
pub(crate) fn public_key(der: &[u8]) -> Result<&[u8], String> {
    Ok(parse(der)?.tbs_certificate.subject_pki.raw)
}

/// The serial numbers in a revocation list, in the format of [`serial_number`].
pub(crate) fn revoked_serials(der: &[u8]) -> Result<Vec<Vec<u8>>, String> {
    let (_, list) = CertificateRevocationList::from_der(der).map_err(|error| error.to_string())?;
    Ok(list.iter_revoked_certificates().map(|entry| trimmed(entry.raw_serial())).collect())
}

/// Strips leading zeros, so that equal numbers compare equal.
fn trimmed(number: &[u8]) -> Vec<u8> {
    let zeros = number.iter().take_while(|&&byte| byte == 0).count();
    number[zeros..].to_vec()
}

fn parse(der: &[u8]) -> Result<X509Certificate<'_>, String> {
    let (_, certificate) = X509Certificate::from_der(der).map_err(|error| error.to_string())?;
    Ok(certificate)
}

fn ip_address(bytes: &[u8]) -> Option<IpAddr> {
    if let Ok(four) = <[u8; 4]>::try_from(bytes) {
        return Some(IpAddr::V4(Ipv4Addr::from(four)));
    }
    <[u8; 16]>::try_from(bytes).ok().map(|sixteen| IpAddr::V6(Ipv6Addr::from(sixteen)))
}
