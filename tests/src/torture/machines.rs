//! What the nemesis does to the network and the clocks of the members.

use std::net::IpAddr;

use rand::rngs::StdRng;

use crate::Cluster;
use crate::network_faults::peer_proxies::Traffic;

/// What happens to the packets from one member to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Link {
    Open,
    /// They are dropped. TCP sends them again once the link is open.
    Cut,
    /// Connections are reset, and new ones are refused. Only in the simulation.
    Refused,
}

/// The hosts of a cluster, real or simulated. Members are named by their index.
pub(crate) trait Machines {
    fn set_link(&self, cluster: &Cluster, from: usize, to: usize, link: Link);

    /// Changes what happens to the connections that other members open to this one.
    fn set_traffic(&self, member: usize, traffic: Traffic);

    /// Sets how far the member's wall clock is ahead.
    fn set_clock_offset(&self, member: usize, seconds: i64);

    /// Where the members reach a server that the run itself starts.
    fn own_address(&self) -> IpAddr;

    /// Draws the conditions that last through the next fault, such as latencies. Real machines vary by themselves.
    fn vary(&self, _random: &mut StdRng) {}

    /// Ends those conditions, so that the final checks can expect timely responses.
    fn calm_down(&self) {}
}
