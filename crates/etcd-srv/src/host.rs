//! The addresses of a host, and the names of an address.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};

use hickory_proto::rr::{RData, RecordType};

use crate::hosts_file::HostsFile;
use crate::query::{query, udp_socket_to};
use crate::resolv_conf::ResolvConf;

/// Like [`resolve_host`], for `host:port` or `[host]:port`.
///
/// # Errors
/// The text has another form, or the host has no address.
pub fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    let invalid = || io::Error::new(io::ErrorKind::InvalidInput, "invalid socket address");
    let (host, port) = address.rsplit_once(':').ok_or_else(invalid)?;
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    resolve_host(host, port.parse().map_err(|_| invalid())?)
}

/// Returns the addresses of a host, the preferred one first: all that `/etc/hosts` has, or else those
/// from DNS. It blocks.
///
/// # Errors
/// The host has no address, or DNS does not answer.
pub fn resolve_host(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let by_c_library = |name: &str| (name, port).to_socket_addrs().map(Vec::from_iter);
    if host.is_empty() || host.contains(':') || host.parse::<IpAddr>().is_ok() {
        return by_c_library(host);
    }
    let file = HostsFile::read();
    let mut listed: Vec<_> = file.addresses(host).flat_map(by_c_library).flatten().collect();
    if listed.is_empty() {
        return ResolvConf::read().search(host, by_c_library);
    }
    listed.sort_by_cached_key(preference);
    Ok(listed)
}

/// Returns the names of an address, without final dots: all that `/etc/hosts` has, or else those from
/// DNS. It blocks.
///
/// # Errors
/// The address has no name, or DNS does not answer.
pub fn reverse_lookup(ip: IpAddr) -> io::Result<Vec<String>> {
    let ip = ip.to_canonical();
    let relative = |name: &str| name.strip_suffix('.').unwrap_or(name).to_owned();
    let listed: Vec<_> = HostsFile::read().names(ip).map(relative).collect();
    if !listed.is_empty() {
        return Ok(listed);
    }
    let records = query(&ResolvConf::read(), ip.into(), RecordType::PTR)?;
    let names = records.iter().filter_map(|record| match record {
        RData::PTR(name) => Some(relative(&name.0.to_ascii())),
        _ => None,
    });
    Ok(names.collect())
}

/// Orders by rules 1 and 6 of RFC 6724, as the C library does with the addresses from DNS.
fn preference(address: &SocketAddr) -> (bool, u8) {
    let rank = match address.ip() {
        IpAddr::V6(ip) if ip.is_unique_local() => 2,
        IpAddr::V4(_) => 1,
        IpAddr::V6(_) => 0,
    };
    (udp_socket_to(*address).is_err(), rank)
}
