//! The simulated hosts of the members: their links and their clocks.

use std::net::IpAddr;
use std::ops::Range;

use rand::RngExt;
use rand::rngs::StdRng;

use super::control::{self, DRIVER_HOST, host};
use crate::Cluster;
use crate::cluster::simulated_address;
use crate::network_faults::peer_proxies::Traffic;
use crate::process::SIMULATION_HOST;
use crate::torture::{Link, Machines};

/// One-way latencies in microseconds.
const RACK: Range<u32> = 50..300;
const ZONES: Range<u32> = 300..3000;
const REGIONS: Range<u32> = 2000..20_000;
const DELAYED: Range<u32> = 30_000..60_000;
/// How far the rate of a host's clocks may be off, in parts per million. A bad quartz without NTP is that far off.
const MAX_DRIFT_PPM: i32 = 200;

/// Whether the threads of members also stall inside their own code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stalls {
    On,
    Off,
}

pub(super) struct SimulatedMachines {
    members: usize,
    stalls: Stalls,
}

impl SimulatedMachines {
    /// Gives each member a host. No member may run yet.
    pub(super) fn under(cluster: &mut Cluster, stalls: Stalls) -> SimulatedMachines {
        for (index, member) in cluster.members.iter_mut().enumerate() {
            member.environment.push((SIMULATION_HOST.to_owned(), host(index).to_string()));
        }
        if stalls == Stalls::On {
            control::send("stalls choose");
        }
        SimulatedMachines { members: cluster.members.len(), stalls }
    }

    fn hosts(&self) -> impl Iterator<Item = usize> {
        (0..self.members).map(host)
    }
}

impl Machines for SimulatedMachines {
    fn set_link(&self, _cluster: &Cluster, from: usize, to: usize, link: Link) {
        let state = match link {
            Link::Open => "open",
            Link::Cut => "hold",
            Link::Refused => "refuse",
        };
        control::send(&format!("link {} {} {state}", host(from), host(to)));
    }

    fn set_traffic(&self, member: usize, traffic: Traffic) {
        let own = host(member);
        for other in self.hosts().filter(|other| *other != own) {
            match traffic {
                Traffic::Forwarded => {
                    control::send(&format!("link {other} {own} open"));
                    set_latency(other, own, &RACK);
                }
                Traffic::Held => control::send(&format!("link {other} {own} refuse")),
                Traffic::Delayed => set_latency(other, own, &DELAYED),
                // TCP loses bytes only together with their connection.
                Traffic::DroppedBothWays => control::send(&format!("reset {own}")),
                Traffic::Dropped | Traffic::Http1Only => unreachable!("no fault has {traffic:?}"),
            }
        }
    }

    fn set_clock_offset(&self, member: usize, seconds: i64) {
        control::send(&format!("clock {} offset {seconds}", host(member)));
    }

    fn own_address(&self) -> IpAddr {
        simulated_address(DRIVER_HOST).into()
    }

    fn vary(&self, random: &mut StdRng) {
        for own in self.hosts() {
            let drift = random.random_range(-MAX_DRIFT_PPM..=MAX_DRIFT_PPM);
            control::send(&format!("clock {own} rate {drift}"));
            for other in DRIVER_HOST..own {
                let latency = match random.random_range(0..8) {
                    0 => REGIONS,
                    1..3 => ZONES,
                    _ => RACK,
                };
                set_latency(other, own, &latency);
            }
            if self.stalls == Stalls::On {
                control::send(&format!("stalls {own} on"));
            }
        }
    }

    fn calm_down(&self) {
        for own in self.hosts() {
            (DRIVER_HOST..own).for_each(|other| set_latency(other, own, &RACK));
            if self.stalls == Stalls::On {
                control::send(&format!("stalls {own} off"));
            }
        }
    }
}

/// Sets both directions between two hosts.
fn set_latency(one: usize, other: usize, microseconds: &Range<u32>) {
    let Range { start, end } = microseconds;
    control::send(&format!("latency {one} {other} {start} {end}"));
    control::send(&format!("latency {other} {one} {start} {end}"));
}
