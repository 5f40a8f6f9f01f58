//! Checks that a certificate names a host (RFC 6125).

use std::net::IpAddr;

use crate::{Certificate, Error};

/// Checks that a subject alternative name matches `host`: a DNS name, or an IP address with or
/// without brackets. Any other text, such as `*.example.com`, must be in the certificate literally.
///
/// # Errors
/// [`Error::Invalid`] lists the names that the certificate has.
pub fn verify_hostname(certificate: &Certificate, host: &str) -> Result<(), Error> {
    let bare = host.strip_prefix('[').and_then(|inner| inner.strip_suffix(']')).unwrap_or(host);
    let address = bare.parse::<IpAddr>().ok();
    let (host, names): (_, Vec<String>) = match address {
        Some(ip) if certificate.ip_addresses().any(|own| own == ip.to_canonical()) => return Ok(()),
        None if certificate.dns_names().any(|own| matches(own, host)) => return Ok(()),
        Some(_) => (bare, certificate.ip_addresses().map(|ip| ip.to_string()).collect()),
        None => (host, certificate.dns_names().map(str::to_owned).collect()),
    };
    let is_common_name = certificate.common_name().is_some_and(|name| matches(name, host));
    let reason = if certificate.extensions.names.is_none() && is_common_name {
        "certificate relies on legacy Common Name field, use SANs instead".to_owned()
    } else if !names.is_empty() {
        format!("certificate is valid for {}, not {host}", names.join(", "))
    } else if address.is_some() {
        format!("cannot validate certificate for {host} because it doesn't contain any IP SANs")
    } else {
        format!("certificate is not valid for any names, but wanted to match {host}")
    };
    Err(Error::Invalid(format!("{reason} ({} is not valid for name {host})", certificate.subject)))
}

fn matches(pattern: &str, host: &str) -> bool {
    let relative = host.strip_suffix('.').unwrap_or(host);
    let compared = match pattern.strip_prefix("*.") {
        Some(parent) => relative.split_once('.').map(|(_, rest)| (parent, rest)),
        None => Some((pattern, relative)),
    };
    let is_literal = !relative.is_empty() && pattern.eq_ignore_ascii_case(host);
    is_literal
        || (is_hostname(relative) && compared.is_some_and(|(a, b)| a.eq_ignore_ascii_case(b)))
}

fn is_hostname(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
        && name.split('.').all(|label| !label.is_empty() && !label.starts_with('-'))
}
