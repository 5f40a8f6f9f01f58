//! Checks a certificate's subject alternative names against the remote address.

use std::net::IpAddr;

use crate::lookup;
use crate::tls::certificate::TlsInfo;

/// Checks the names of a peer's certificate by etcd's rule. The IP addresses decide if one of them
/// matches or there are no DNS names. Otherwise a DNS name must match one of the names of the
/// address, or resolve to the address. Wildcards such as `*.example.com` apply only to the reverse
/// lookup.
pub(crate) async fn check(identity: &TlsInfo, ip: IpAddr) -> Result<(), String> {
    if identity.ip_addresses.is_empty() && identity.dns_names.is_empty() {
        return Ok(());
    }
    if identity.ip_addresses.contains(&ip) {
        return Ok(());
    }
    if identity.dns_names.is_empty() {
        let names: Vec<_> = identity.ip_addresses.iter().map(IpAddr::to_string).collect();
        return Err(format!("x509: certificate is valid for {}, not {ip}", names.join(", ")));
    }
    let reverse_names = lookup::names(ip).await.unwrap_or_default();
    if reverse_names.iter().any(|name| matches_any(name, &identity.dns_names)) {
        return Ok(());
    }
    for name in identity.dns_names.iter().filter(|name| !name.starts_with("*.")) {
        // A failed lookup is ignored, as another name may match.
        if let Ok(resolved) = lookup::addresses(name, 0).await
            && resolved.iter().any(|address| address.ip() == ip)
        {
            return Ok(());
        }
    }
    let names: Vec<_> = identity.dns_names.iter().map(|name| format!("{name:?}")).collect();
    Err(format!("tls: \"{ip}\" does not match any of DNSNames [{}]", names.join(" ")))
}

/// Whether a name matches one of a certificate's names. A `*` matches any number of labels, as in
/// etcd.
fn matches_any(name: &str, allowed: &[String]) -> bool {
    allowed.iter().any(|allowed| match allowed.strip_prefix('*') {
        Some(suffix) if suffix.starts_with('.') => name.ends_with(suffix),
        _ => name == allowed,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn check_loopback(ips: &[&str], names: &[&str]) -> Result<(), String> {
        let identity = TlsInfo {
            has_certificate: true,
            dns_names: names.iter().map(|&name| name.to_owned()).collect(),
            ip_addresses: ips.iter().map(|ip| ip.parse().expect("an address")).collect(),
            ..TlsInfo::default()
        };
        check(&identity, IpAddr::from([127, 0, 0, 1])).await
    }

    #[tokio::test]
    async fn a_peer_certificate_must_name_the_remote_address_or_nothing() {
        check_loopback(&[], &[]).await.expect("no names at all");
        check_loopback(&["10.0.0.1", "127.0.0.1"], &[]).await.expect("one address matches");
        check_loopback(&["10.0.0.1"], &["localhost"]).await.expect("the name resolves");
        assert_eq!(
            check_loopback(&["10.0.0.1", "::2"], &[]).await,
            Err("x509: certificate is valid for 10.0.0.1, ::2, not 127.0.0.1".to_owned())
        );
        assert_eq!(
            check_loopback(&[], &["*.example.invalid", "x.invalid"]).await,
            Err("tls: \"127.0.0.1\" does not match any of DNSNames \
                 [\"*.example.invalid\" \"x.invalid\"]"
                .to_owned())
        );
    }

    #[test]
    fn a_host_name_matches_exactly_or_by_wildcard() {
        let check = |name: &str, allowed: &str| matches_any(name, &[allowed.to_owned()]);
        assert!(check("m1.example.com", "m1.example.com"));
        assert!(check("m1.example.com", "*.example.com"));
        assert!(check("a.m1.example.com", "*.example.com"), "etcd compares only the suffix");
        assert!(!check("example.com", "*.example.com"));
        assert!(!check("m1.example.com", "m2.example.com"));
        assert!(!check("m1.example.com", "*1.example.com"));
    }
}
