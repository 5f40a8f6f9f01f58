//! An isolated network on one machine: a namespace for each member, and one for a bridge.

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A namespace's name is this prefix, the process id, the number of its network, and its role.
const PREFIX: &str = "etcd-test-";

/// The host number of the bridge, from which the tests connect to the members.
const BRIDGE_HOST: u8 = 1;

const UNUSED_MAC_ADDRESS: &str = "02:00:00:00:00:01";

/// A bridge and the members' namespaces. The creating thread, and everything that it starts, runs
/// in the bridge's namespace. Dropping the network moves it back and deletes the namespaces.
pub struct Network {
    bridge: String,
    members: Vec<String>,
    addresses: Vec<Ipv4Addr>,
    /// The namespace that the thread came from.
    outside: File,
}

impl Network {
    /// Makes a network with one namespace for each address, all within one /24.
    ///
    /// # Panics
    ///
    /// Without root's rights, or when the network cannot be made.
    pub fn new(addresses: &[Ipv4Addr]) -> Network {
        assert!(
            rustix::process::geteuid().is_root(),
            "this test makes network namespaces, which only root may: run it with sudo"
        );
        remove_leftovers();
        let outside = File::open("/proc/thread-self/ns/net").expect("the thread's namespace");
        static NETWORKS: AtomicUsize = AtomicUsize::new(0);
        let serial = NETWORKS.fetch_add(1, Ordering::Relaxed);
        let name = |of: &str| format!("{PREFIX}{}-{serial}-{of}", std::process::id());
        let mut network = Network {
            bridge: name("bridge"),
            members: Vec::new(),
            addresses: addresses.to_vec(),
            outside,
        };
        ip(&["netns", "add", &network.bridge]);
        network.on_bridge(&["link", "set", "lo", "up"]);
        network.on_bridge(&["link", "add", "bridge", "type", "bridge"]);
        let [a, b, c, _] = addresses[0].octets();
        let own = format!("{}/24", Ipv4Addr::new(a, b, c, BRIDGE_HOST));
        network.on_bridge(&["address", "add", &own, "dev", "bridge"]);
        network.on_bridge(&["link", "set", "bridge", "up"]);
        for (number, address) in addresses.iter().enumerate() {
            let member = name(&format!("member{number}"));
            ip(&["netns", "add", &member]);
            network.members.push(member);
            network.plug(number, *address);
        }
        network.enter_bridge();
        network
    }

    /// The name of a member's namespace, for `ip netns exec`.
    pub fn name(&self, member: usize) -> &str {
        &self.members[member]
    }

    /// Partitions a member from all others. Its loopback interface stays up.
    pub fn partition(&self, member: usize) {
        self.on_bridge(&["link", "set", &port(member), "down"]);
    }

    /// Heals the partition of a member.
    pub fn heal(&self, member: usize) {
        self.on_bridge(&["link", "set", &port(member), "up"]);
    }

    /// Creates a one-way partition: drops the packets from the other members to this one.
    pub fn drop_inbound(&self, member: usize) {
        let others = (0..self.members.len()).filter(|other| *other != member);
        others.for_each(|other| self.block(other, member));
    }

    /// Drops the packets from one member to another.
    pub fn block(&self, from: usize, to: usize) {
        let address = self.addresses[to].to_string();
        let wrong = ["neigh", "replace", &address, "lladdr", UNUSED_MAC_ADDRESS, "dev", "eth0"];
        ip(&[&["-n", self.name(from)], &wrong[..], &["nud", "permanent"]].concat());
    }

    /// Undoes [`Network::block`].
    pub fn unblock(&self, from: usize, to: usize) {
        let address = self.addresses[to].to_string();
        ip(&["-n", self.name(from), "neigh", "delete", &address, "dev", "eth0"]);
    }

    /// Moves the calling thread into a member's namespace for the rest of its life.
    ///
    /// # Panics
    ///
    /// When the kernel refuses.
    pub fn enter(namespace: &str) {
        let file = File::open(Path::new("/run/netns").join(namespace)).expect("the namespace");
        move_to(&file);
    }

    fn enter_bridge(&self) {
        Network::enter(&self.bridge);
    }

    /// Connects a member's namespace to the bridge.
    fn plug(&self, number: usize, address: Ipv4Addr) {
        let (member, port) = (self.name(number), port(number));
        let veth = ["link", "add", &port, "type", "veth", "peer", "name", "eth0", "netns", member];
        self.on_bridge(&veth);
        self.on_bridge(&["link", "set", &port, "master", "bridge", "up"]);
        let address = format!("{address}/24");
        ip(&["-n", member, "link", "set", "lo", "up"]);
        ip(&["-n", member, "address", "add", &address, "dev", "eth0"]);
        ip(&["-n", member, "link", "set", "eth0", "up"]);
    }

    fn on_bridge(&self, arguments: &[&str]) {
        ip(&[&["-n", &self.bridge], arguments].concat());
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        move_to(&self.outside);
        for namespace in self.members.iter().chain([&self.bridge]) {
            delete(namespace);
        }
    }
}

/// The name of the bridge's end of a member's veth pair.
fn port(member: usize) -> String {
    format!("port{member}")
}

fn move_to(namespace: &File) {
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))
        .expect("root may change a thread's namespace");
}

/// Deletes the namespaces of test processes that have exited.
fn remove_leftovers() {
    let Ok(entries) = fs::read_dir("/run/netns") else { return };
    for entry in entries.flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let Some(rest) = name.strip_prefix(PREFIX) else { continue };
        let process = rest.split('-').next().unwrap_or_default();
        if !Path::new("/proc").join(process).exists() {
            delete(&name);
        }
    }
}

/// Deletes a namespace, if it exists.
fn delete(namespace: &str) {
    let _ = Command::new("ip").args(["netns", "delete", namespace]).output();
}

fn ip(arguments: &[&str]) {
    let output = Command::new("ip").args(arguments).output().expect("iproute2 is installed");
    assert!(
        output.status.success(),
        "ip {}: {}",
        arguments.join(" "),
        String::from_utf8_lossy(&output.stderr)
    );
}
