//! What the kernel holds for the clients of a member.

use std::collections::BTreeMap;

/// The bytes in the send queue of each IPv4 socket with the port of `url`, by the port of its client.
///
/// # Panics
///
/// If the URL has no port.
pub fn send_queues(url: &str) -> BTreeMap<usize, usize> {
    let port: usize = url.rsplit(':').next().and_then(|port| port.parse().ok()).expect("a port");
    let table = std::fs::read_to_string("/proc/net/tcp").expect("the table of sockets");
    let queue = |line: &str| {
        let fields: Vec<_> = line.split([' ', ':']).filter(|field| !field.is_empty()).collect();
        let [local, remote, bytes] =
            [2, 4, 6].map(|at| usize::from_str_radix(fields[at], 16).expect("a number"));
        (local == port).then_some((remote, bytes))
    };
    table.lines().skip(1).filter_map(queue).collect()
}
