//! The cluster IPs and node ports of Services. The API server gives each to one Service, and a direct write must too.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use etcd_input::printable;
use serde_json::Value;

use crate::object::Object;
use crate::place::Place;

/// What only one Service may have.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Address {
    /// In its canonical form, which is also the name of its IPAddress.
    ClusterIp(String),
    /// For all protocols.
    NodePort(u64),
}

/// The addresses of the Services of one cluster, by their keys.
#[derive(Debug, Default)]
pub struct Services(BTreeMap<Vec<u8>, BTreeSet<Address>>);

/// A Service that cannot be written.
#[derive(Debug, PartialEq, Eq)]
pub struct Conflict {
    /// Its key.
    pub key: Vec<u8>,
    /// The address that it would share.
    pub address: Address,
    /// The key of the other Service.
    pub holder: Vec<u8>,
}

impl Services {
    /// The prefix of the keys of all Services.
    pub fn directory(prefix: &str) -> String {
        format!("{prefix}/services/specs/")
    }

    /// Notes a Service. One that is absent or encrypted has no addresses.
    pub fn insert(&mut self, key: &[u8], value: Option<&[u8]>) {
        let service = value.and_then(|value| Object::decode(value).ok());
        self.0.insert(key.to_vec(), service.as_ref().map(addresses).unwrap_or_default());
    }

    /// Each address that a Service of `planned` has, and does not have here, with the key of that Service.
    pub fn gained<'p>(&self, planned: &'p Services) -> Vec<(&'p [u8], &'p Address)> {
        let is_new = |(key, address): &(&[u8], &Address)| {
            !self.0.get(*key).is_some_and(|it| it.contains(address))
        };
        planned.all().filter(is_new).collect()
    }

    /// Removes from `planned` the Services that would share an address if all others were written, and returns why.
    pub fn remove_conflicts(&self, planned: &mut Services) -> Vec<Conflict> {
        let mut conflicts = Vec::new();
        // A Service that is not written keeps its addresses, which may cause further conflicts.
        loop {
            let holders = self.holders(planned);
            let conflict = |(key, address): (&[u8], &Address)| {
                let holder = holders[address].iter().find(|holder| **holder != key)?;
                Some(Conflict {
                    key: key.to_vec(),
                    address: address.clone(),
                    holder: holder.to_vec(),
                })
            };
            let found = Vec::from_iter(self.gained(planned).into_iter().filter_map(conflict));
            if found.is_empty() {
                return conflicts;
            }
            for conflict in found {
                planned.0.remove(&conflict.key);
                conflicts.push(conflict);
            }
        }
    }

    /// The keys of the Services that have each address once `planned` is written.
    pub fn holders<'s>(&'s self, planned: &'s Services) -> BTreeMap<&'s Address, Vec<&'s [u8]>> {
        let kept = self.all().filter(|(key, _)| !planned.0.contains_key(*key));
        let mut holders = BTreeMap::<_, Vec<_>>::new();
        for (key, address) in kept.chain(planned.all()) {
            holders.entry(address).or_default().push(key);
        }
        holders
    }

    /// The key of the Service for which the IPAddress with this key and value reserves its address.
    pub fn parent(key: &[u8], value: &[u8]) -> Option<Vec<u8>> {
        let address = Object::decode(value).ok()?;
        let [namespace, name] =
            ["namespace", "name"].map(|it| address.text(&format!("/spec/parentRef/{it}")));
        Some(format!("{}{namespace}/{name}", Services::directory(Place::guess(key)?.prefix)).into())
    }

    fn all(&self) -> impl Iterator<Item = (&[u8], &Address)> {
        self.0.iter().flat_map(|(key, addresses)| addresses.iter().map(move |it| (&key[..], it)))
    }
}

fn addresses(service: &Object) -> BTreeSet<Address> {
    let listed = service.items("/spec/clusterIPs").iter().filter_map(Value::as_str);
    let ips =
        listed.chain([service.text("/spec/clusterIP")]).filter(|ip| !["", "None"].contains(ip));
    let ports = service.items("/spec/ports").iter().map(|port| &port["nodePort"]);
    let ports = ports.chain([&service.0["spec"]["healthCheckNodePort"]]).filter_map(Value::as_u64);
    ips.map(|ip| Address::ClusterIp(ip.to_owned())).chain(ports.map(Address::NodePort)).collect()
}

impl Address {
    /// The key of the IPAddress that reserves a cluster IP.
    pub fn key(&self, prefix: &str) -> Option<String> {
        match self {
            Address::ClusterIp(ip) => Some(format!("{prefix}/ipaddresses/{ip}")),
            Address::NodePort(_) => None,
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Address::ClusterIp(ip) => write!(f, "the cluster IP {}", printable(ip)),
            Address::NodePort(port) => write!(f, "the node port {port}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::samples;

    /// Each Service is a name and its node port, or 0 if it is absent.
    fn services(list: &[(&str, u16)]) -> Services {
        let mut services = Services::default();
        for (name, port) in list {
            let spec =
                json!({"clusterIP": "None", "ports": [{"nodePort": port}, {"nodePort": port}]});
            let value = samples::json("v1.Service", json!({"spec": spec}));
            services.insert(name.as_bytes(), (*port != 0).then_some(&value[..]));
        }
        services
    }

    fn refused(current: &[(&str, u16)], planned: &[(&str, u16)]) -> String {
        let conflicts = services(current).remove_conflicts(&mut services(planned));
        conflicts.into_iter().map(|it| String::from_utf8(it.key).unwrap()).collect()
    }

    #[test]
    fn only_a_service_that_would_newly_share_an_address_is_refused() {
        assert_eq!(refused(&[("a", 1)], &[("b", 1), ("c", 2)]), "b");
        assert_eq!(refused(&[("a", 1)], &[("a", 0), ("b", 1)]), "");
        assert_eq!(refused(&[("a", 1), ("b", 2)], &[("a", 2), ("b", 1)]), "");
        assert_eq!(refused(&[("a", 1), ("b", 1)], &[("a", 1)]), "");
        assert_eq!(refused(&[], &[("a", 1), ("b", 1)]), "ab");
        assert_eq!(refused(&[("a", 1), ("b", 2)], &[("b", 1), ("c", 2)]), "bc");
    }
}
