//! The names for which a CA may issue certificates (RFC 5280, 4.2.1.10).

use std::net::IpAddr;

use crate::der::{DerReader, SEQUENCE, constructed, ensure};
use crate::names::{self, DNS, EMAIL, IP, Name, URI};
use crate::uri;

/// The subtrees, each with the tag of the kind of name that it applies to.
#[derive(Clone, Debug)]
pub(crate) struct NameConstraints {
    permitted: Vec<(u8, Subtree)>,
    excluded: Vec<(u8, Subtree)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Subtree {
    /// In lowercase. With a leading dot it contains only subdomains.
    Domain(String),
    Mailbox((String, String)),
    Network {
        address: IpAddr,
        mask: u128,
    },
    Unsupported,
}

/// The parts of a name that subtrees are compared with.
#[derive(Default)]
struct Parts {
    local: String,
    /// In lowercase.
    domain: String,
    address: Option<IpAddr>,
}

impl NameConstraints {
    pub(crate) fn parse(mut value: DerReader<'_>) -> Option<NameConstraints> {
        let mut lists = value.read(SEQUENCE)?;
        let permitted = lists.optional(constructed(0))?.list(Subtree::parse)?;
        let excluded = lists.optional(constructed(1))?.list(Subtree::parse)?;
        let constraints = NameConstraints { permitted, excluded };
        (value.0.is_empty() && lists.0.is_empty() && constraints.count() > 0).then_some(constraints)
    }

    pub(crate) fn count(&self) -> usize {
        self.permitted.len() + self.excluded.len()
    }

    /// Whether [`NameConstraints::check`] enforces all subtrees.
    pub(crate) fn are_supported(&self) -> bool {
        self.permitted.iter().chain(&self.excluded).all(|(_, tree)| *tree != Subtree::Unsupported)
    }

    /// Checks a name of a certificate below the CA. The error is the reason.
    pub(crate) fn check(&self, name: &Name) -> Result<(), String> {
        let (kind, shown) = match name {
            Name::Dns(name) => (DNS, format!("DNS name {name:?}")),
            Name::Ip(address) => (IP, format!("IP address \"{}\"", address.to_canonical())),
            Name::Email(address) => (EMAIL, format!("email address {address:?}")),
            Name::Uri(uri) => (URI, format!("URI {uri:?}")),
        };
        let Some(parts) = Parts::of(name) else {
            return Err(format!("{shown} cannot be matched against constraints"));
        };
        let mut permitted = self.permitted.iter().filter(|(tag, _)| *tag == kind).peekable();
        if permitted.peek().is_some() && !permitted.any(|(_, tree)| tree.contains(&parts)) {
            return Err(format!("{shown} is not permitted by any constraint"));
        }
        let mut excluded = self.excluded.iter().filter(|(tag, _)| *tag == kind);
        if excluded.any(|(_, tree)| tree.contains(&parts) || tree.overlaps_wildcard(&parts)) {
            return Err(format!("{shown} is excluded by constraint"));
        }
        Ok(())
    }
}

impl Subtree {
    fn parse(list: &mut DerReader<'_>) -> Option<(u8, Subtree)> {
        let (tag, bytes) = list.read(SEQUENCE)?.any()?;
        let subtree = match tag {
            IP => {
                let (address, mask) = bytes.split_at(bytes.len() / 2);
                let mask = bits(names::ip_address(mask)?);
                ensure(mask.leading_ones() == mask.count_ones())?;
                Subtree::Network { address: names::ip_address(address)?, mask }
            }
            EMAIL if bytes.contains(&b'@') => {
                Subtree::Mailbox(names::mailbox(&names::ascii(bytes)?)?)
            }
            DNS | EMAIL | URI => {
                let domain = names::ascii(bytes)?.to_ascii_lowercase();
                let labels = domain.strip_prefix('.').unwrap_or(&domain);
                ensure(domain != "." && names::is_domain(labels))?;
                ensure(tag != URI || domain.parse::<IpAddr>().is_err())?;
                Subtree::Domain(domain)
            }
            _ => Subtree::Unsupported,
        };
        Some((tag, subtree))
    }

    fn contains(&self, name: &Parts) -> bool {
        match self {
            Subtree::Domain(base) => name.domain.strip_suffix(base).is_some_and(|rest| {
                base.is_empty() || rest.is_empty() || base.starts_with('.') || rest.ends_with('.')
            }),
            Subtree::Mailbox((local, domain)) => *local == name.local && *domain == name.domain,
            Subtree::Network { address, mask } => name.address.is_some_and(|other| {
                // IPv4-mapped addresses are a family of their own.
                let family = |ip: IpAddr| (ip.is_ipv4(), ip.to_canonical().is_ipv4());
                family(other) == family(*address) && (bits(other) ^ bits(*address)) & mask == 0
            }),
            Subtree::Unsupported => false,
        }
    }

    /// Whether the name is a wildcard that can stand for this domain.
    fn overlaps_wildcard(&self, name: &Parts) -> bool {
        let Subtree::Domain(base) = self else { return false };
        let split = name.domain.split_once('.').zip(base.split_once('.'));
        split.is_some_and(|((label, parent), (_, other))| label.starts_with('*') && parent == other)
    }
}

impl Parts {
    fn of(name: &Name) -> Option<Parts> {
        let mut parts = Parts::default();
        match name {
            Name::Dns(name) => parts.domain = name.to_ascii_lowercase(),
            Name::Ip(address) => parts.address = Some(*address),
            Name::Email(address) => (parts.local, parts.domain) = names::mailbox(address)?,
            Name::Uri(uri) => {
                let mut host = uri::host(uri).filter(|host| !host.is_empty())?;
                ensure(!host.starts_with('['))?;
                if let Some((name, _port)) = host.rsplit_once(':') {
                    ensure(!name.contains([':', ']']))?;
                    host = name;
                }
                ensure(host.parse::<IpAddr>().is_err())?;
                parts.domain = host.to_ascii_lowercase();
            }
        }
        names::is_domain(&parts.domain).then_some(parts)
    }
}

/// The bits of an address, aligned to the left.
fn bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => u128::from(address.to_bits()) << 96,
        IpAddr::V6(address) => address.to_bits(),
    }
}
