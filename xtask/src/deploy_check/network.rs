//! Network namespaces on one bridge, each with an address of its own.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use super::subprocess::run_checked;

/// A namespace's name is this prefix, the process ID and a number.
const PREFIX: &str = "etcd-deploy-";
/// The name of the bridge device, and the suffix of its namespace.
const BRIDGE: &str = "bridge";

/// Dropping this deletes the namespaces.
pub(crate) struct Network {
    names: Vec<String>,
}

impl Network {
    /// Creates one namespace for each address. All addresses must be in one /24.
    pub(crate) fn new(addresses: &[Ipv4Addr]) -> Result<Network> {
        remove_leftovers();
        let [first, ..] = addresses else { return Ok(Network { names: Vec::new() }) };
        let same_subnet = addresses.iter().all(|one| one.octets()[..3] == first.octets()[..3]);
        ensure!(same_subnet, "{addresses:?} are not within one /24");
        let name = |suffix: &str| format!("{PREFIX}{}-{suffix}", std::process::id());
        let bridge = name(BRIDGE);
        let mut network = Network { names: vec![bridge.clone()] };
        ip(&["netns", "add", &bridge])?;
        ip(&["-n", &bridge, "link", "add", BRIDGE, "type", "bridge"])?;
        ip(&["-n", &bridge, "link", "set", BRIDGE, "up"])?;
        for (number, address) in addresses.iter().enumerate() {
            let namespace = name(&number.to_string());
            ip(&["netns", "add", &namespace])?;
            network.names.push(namespace.clone());
            let (port, address) = (format!("port{number}"), format!("{address}/24"));
            let veth_pair =
                ["link", "add", &port, "type", "veth", "peer", "name", "eth0", "netns", &namespace];
            ip(&[&["-n", &bridge], &veth_pair[..]].concat())?;
            ip(&["-n", &bridge, "link", "set", &port, "master", BRIDGE, "up"])?;
            ip(&["-n", &namespace, "link", "set", "lo", "up"])?;
            ip(&["-n", &namespace, "address", "add", &address, "dev", "eth0"])?;
            ip(&["-n", &namespace, "link", "set", "eth0", "up"])?;
        }
        Ok(network)
    }

    /// Returns the namespace of the address at index `number`, for `ip netns exec`.
    pub(crate) fn name(&self, number: usize) -> &str {
        &self.names[number + 1]
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.names.iter().for_each(|name| delete(name));
    }
}

/// Deletes the namespaces that exited processes left behind.
fn remove_leftovers() {
    for entry in fs::read_dir("/run/netns").into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let Some(rest) = name.strip_prefix(PREFIX) else { continue };
        let process = rest.split('-').next().unwrap_or_default();
        if !Path::new("/proc").join(process).exists() {
            delete(&name);
        }
    }
}

fn delete(name: &str) {
    // The namespace may have been deleted already.
    let _ = Command::new("ip").args(["netns", "delete", name]).output();
}

fn ip(arguments: &[&str]) -> Result<()> {
    run_checked(Command::new("ip").args(arguments))
}
