//! Subject alternative names (RFC 5280, 4.2.1.6).

use std::net::IpAddr;

use crate::der::{DerReader, SEQUENCE, ensure, primitive};
use crate::uri;

pub(crate) const EMAIL: u8 = primitive(1);
pub(crate) const DNS: u8 = primitive(2);
pub(crate) const URI: u8 = primitive(6);
pub(crate) const IP: u8 = primitive(7);

/// A `GeneralName` of a kind that verification looks at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Name {
    Dns(String),
    Ip(IpAddr),
    Email(String),
    Uri(String),
}

/// Parses the extension, and leaves out names of other kinds.
pub(crate) fn parse(mut value: DerReader<'_>) -> Option<Vec<Name>> {
    let mut names = Vec::new();
    for (tag, bytes) in value.read(SEQUENCE)?.list(DerReader::any)? {
        names.push(match tag {
            DNS => Name::Dns(ascii(bytes)?),
            IP => Name::Ip(ip_address(bytes)?),
            EMAIL => Name::Email(ascii(bytes)?),
            URI => Name::Uri(ascii(bytes).filter(|uri| uri::host(uri).is_some_and(is_domain))?),
            _ => continue,
        });
    }
    Some(names)
}

pub(crate) fn ascii(bytes: &[u8]) -> Option<String> {
    bytes.is_ascii().then(|| String::from_utf8_lossy(bytes).into_owned())
}

pub(crate) fn ip_address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// Whether a name is empty, or consists of labels of printable characters.
pub(crate) fn is_domain(name: &str) -> bool {
    let is_label = |label: &str| !label.is_empty() && label.bytes().all(|b| b.is_ascii_graphic());
    name.is_empty() || name.split('.').all(is_label)
}

/// The unquoted local part and the lowercase domain of an email address (RFC 2821, 4.1.2).
pub(crate) fn mailbox(address: &str) -> Option<(String, String)> {
    let is_quoted = address.starts_with('"');
    let mut rest = address[usize::from(is_quoted)..].chars();
    let mut local = String::new();
    loop {
        local.push(match rest.next()? {
            '\\' => rest.next()?,
            '"' if is_quoted => break,
            '@' if !is_quoted => break,
            c if is_quoted && c != '\t' => c,
            c if c.is_ascii_alphanumeric() || "!#$%&'*+-/=?^_`{|}~.".contains(c) => c,
            _ => return None,
        });
    }
    ensure(match is_quoted {
        true => rest.next() == Some('@') && !local.contains(['\0', '\n', '\r']),
        false => !local.split('.').any(str::is_empty),
    })?;
    is_domain(rest.as_str()).then(|| (local, rest.as_str().to_ascii_lowercase()))
}
