//! Looks up names without blocking the runtime.

use std::io;
use std::net::{IpAddr, SocketAddr};

use tokio::task::spawn_blocking;

/// The addresses of a host. IPv4-mapped ones are given as IPv4.
pub(crate) async fn addresses(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let mut addresses = match host.parse() {
        Ok(ip) => vec![SocketAddr::new(ip, port)],
        Err(_) => {
            let host = host.to_owned();
            spawn_blocking(move || etcd_srv::resolve_host(&host, port)).await??
        }
    };
    for address in &mut addresses {
        address.set_ip(address.ip().to_canonical());
    }
    Ok(addresses)
}

/// All names of an address.
pub(crate) async fn names(ip: IpAddr) -> io::Result<Vec<String>> {
    spawn_blocking(move || etcd_srv::reverse_lookup(ip)).await?
}
