//! Finds the host of a URI in a certificate.

use std::net::Ipv6Addr;

use crate::der::ensure;

/// The host with its port, which is empty if the URI has none. Returns `None` for a URI that Go's
/// `net/url` refuses.
pub(crate) fn host(uri: &str) -> Option<&str> {
    let (uri, fragment) = uri.split_once('#').unwrap_or((uri, ""));
    ensure(has_valid_escapes(fragment) && !uri.contains(|c: char| c.is_ascii_control()))?;
    let uri = uri.split('?').next()?;
    let rest = match uri.split_once(':').filter(|(scheme, _)| !scheme.contains('/')) {
        Some((scheme, rest)) => {
            let starts_with_letter = scheme.starts_with(|c: char| c.is_ascii_alphabetic());
            ensure(starts_with_letter && is_alphanumeric_or(scheme, "+-."))?;
            if !rest.starts_with('/') {
                return Some("");
            }
            rest
        }
        None => uri,
    };
    ensure(has_valid_escapes(rest))?;
    let authority = rest.strip_prefix("//").unwrap_or_default().split('/').next()?;
    let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    ensure(is_alphanumeric_or(user, "-._:~!$&'()*+,;=%@"))?;
    let port = match host.strip_prefix('[') {
        Some(bracketed) => {
            let (address, port) = bracketed.rsplit_once(']')?;
            address.split("%25").next()?.parse::<Ipv6Addr>().ok()?;
            if port.is_empty() { port } else { port.strip_prefix(':')? }
        }
        None => {
            ensure(is_alphanumeric_or(host, "-._:~!$&'()*+,;=]<>\""))?;
            // Other schemes may list several hosts with ports.
            let scheme = uri.split(':').next()?.to_ascii_lowercase();
            let is_http = scheme == "http" || scheme == "https";
            let parts = if is_http { host.split_once(':') } else { host.rsplit_once(':') };
            parts.unwrap_or_default().1
        }
    };
    port.bytes().all(|byte| byte.is_ascii_digit()).then_some(host)
}

fn is_alphanumeric_or(text: &str, others: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c))
}

fn has_valid_escapes(text: &str) -> bool {
    text.split('%').skip(1).all(|rest| rest.bytes().take_while(u8::is_ascii_hexdigit).count() >= 2)
}
