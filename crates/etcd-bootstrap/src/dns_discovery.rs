//! Discovery through DNS: SRV records name the initial members.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::RangeFrom;

use etcd_config::Url;
use etcd_input::quote;
use etcd_srv::{Record, Service};

use crate::Error;

/// Builds the initial cluster from the SRV records of a domain, in the format `name=url,name=url`.
/// The names of the other members are unknown, so they are numbered.
///
/// # Errors
/// There are no records, or none for this member.
pub(crate) async fn initial_cluster(
    domain: &str,
    suffix: &str,
    name: &str,
    advertised: &[Url],
) -> Result<String, Error> {
    let own = own_addresses(advertised)?;
    let (mut entries, mut errors) = (Vec::new(), Vec::new());
    // Shared by both services, since entries with one name are one member.
    let mut numbers = 0..;
    for service in Service::variants("etcd-server", suffix) {
        let (records, service) = (service.look_up(domain).await, service.name);
        match records {
            Ok(records) => {
                let found = entries_of(name, &own, &records, &mut numbers, &mut errors);
                tracing::info!(
                    service,
                    domain,
                    cluster = found.join(","),
                    "got bootstrap from DNS for etcd-server"
                );
                entries.extend(found);
            }
            Err(error) => {
                errors.push(format!("error querying DNS SRV records for _{service} {error}"));
            }
        }
    }
    if entries.is_empty() {
        return Err(Error::Configuration(format!(
            "error setting up initial cluster: {}: make records _etcd-server._tcp.{domain} or \
             _etcd-server-ssl._tcp.{domain}, or give --initial-cluster",
            errors.join("; ")
        )));
    }
    let own_prefix = format!("{name}=");
    if !entries.iter().any(|entry| entry.starts_with(&own_prefix)) {
        return Err(Error::Configuration(format!(
            "error setting up initial cluster: cannot find local etcd member {} in SRV \
             records: --initial-advertise-peer-urls must have the host and port of one of them: {}",
            quote(name),
            entries.join(",")
        )));
    }
    Ok(entries.join(","))
}

/// The addresses of this member, with the URLs that it advertises for them.
fn own_addresses(advertised: &[Url]) -> Result<BTreeMap<SocketAddr, String>, Error> {
    let mut own = BTreeMap::new();
    for url in advertised {
        let text = url.as_str();
        let host = text.split_once("://").map_or(text, |(_, host)| host);
        let addresses = etcd_srv::resolve(host).map_err(|error| {
            Error::Configuration(format!("error setting up initial cluster: {text}: {error}"))
        })?;
        own.extend(addresses.into_iter().map(|address| (address, text.to_owned())));
    }
    Ok(own)
}

/// Returns the entries of the initial cluster for these records, and appends failures to `errors`.
fn entries_of(
    name: &str,
    own: &BTreeMap<SocketAddr, String>,
    records: &[Record],
    numbers: &mut RangeFrom<usize>,
    errors: &mut Vec<String>,
) -> Vec<String> {
    let mut entries = Vec::new();
    for record @ Record { scheme, host, port, .. } in records {
        let address = etcd_srv::resolve_host(host, *port);
        let address = match address.map(|addresses| addresses.first().copied()) {
            Ok(Some(address)) => address,
            Ok(None) => continue,
            Err(error) => {
                errors.push(format!("{host}:{port}: {error}"));
                continue;
            }
        };
        let url = record.url();
        match own.get(&address) {
            None => entries.push(format!("{}={url}", numbers.next().unwrap_or_default())),
            Some(expected) if expected.starts_with(&format!("{scheme}:")) => {
                entries.push(format!("{name}={url}"));
            }
            Some(expected) => errors.push(format!(
                "bootstrap at {url} from DNS has scheme mismatch with expected peer {expected}"
            )),
        }
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(scheme: &'static str, port: u16) -> Record {
        Record { scheme, host: "127.0.0.1".to_owned(), port, ..Record::default() }
    }

    #[test]
    fn other_members_get_numbers_as_names() {
        let own = BTreeMap::from([(
            "127.0.0.1:2".parse().expect("an address"),
            "http://127.0.0.1:2".to_owned(),
        )]);
        let records = [1, 2, 3].map(|port| record("http", port));
        let (mut numbers, mut errors) = (0.., Vec::new());
        let entries = entries_of("me", &own, &records, &mut numbers, &mut errors);
        let expected = ["0=http://127.0.0.1:1", "me=http://127.0.0.1:2", "1=http://127.0.0.1:3"];
        assert_eq!(entries, expected);
        assert!(errors.is_empty(), "{errors:?}");
        assert_eq!(
            entries_of("me", &own, &[record("https", 2)], &mut numbers, &mut errors),
            [""; 0]
        );
        assert_eq!(errors.len(), 1, "its URL has another scheme");
        let with_tls = entries_of("me", &own, &[record("https", 1)], &mut numbers, &mut errors);
        assert_eq!(with_tls, ["2=https://127.0.0.1:1"]);
    }
}
