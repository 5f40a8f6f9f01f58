//! Injects faults into the members and their local clients, one at a time.

use super::clients::Clients;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, Member, Signal};
use rand::RngExt;
use rand::rngs::StdRng;
use std::fmt;
use std::time::Duration;

/// The member that a fault affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    Leader,
    Follower,
}

/// A fault of one member or its local clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The member is killed, and started again after a while.
    Kill,
    /// The member is paused with SIGSTOP.
    Pause,
    /// The member and its local clients are paused, as if their machine were suspended.
    Suspend,
    /// Only its local clients can reach the member.
    Partition,
    /// The member's local clients are killed and replaced.
    KillClients,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    OnMember(Kind, Target, Duration),
    /// Both followers are paused, so there is no quorum.
    NoQuorum(Duration),
    TransferLeadership,
    /// All members are restarted, one after the other.
    RollingRestart,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fault::OnMember(kind, target, time) => write!(f, "{kind:?} {target:?} {time:.1?}"),
            Fault::NoQuorum(time) => write!(f, "NoQuorum {time:.1?}"),
            other => write!(f, "{other:?}"),
        }
    }
}

impl Fault {
    /// Picks a random fault. Most faults target the leader.
    pub(crate) fn random(random: &mut StdRng) -> Fault {
        // About an election timeout, or much more.
        let time = match random.random_bool(0.4) {
            true => random.random_range(500..2500),
            false => random.random_range(2500..12_000),
        };
        let time = Duration::from_millis(time);
        let target = match random.random_bool(0.7) {
            true => Target::Leader,
            false => Target::Follower,
        };
        match random.random_range(0..16) {
            0..3 => Fault::OnMember(Kind::Kill, target, time),
            3..5 => Fault::OnMember(Kind::Pause, target, time),
            5..8 => Fault::OnMember(Kind::Suspend, target, time),
            8..11 => Fault::OnMember(Kind::Partition, target, time),
            11 => Fault::OnMember(Kind::KillClients, target, time),
            12 => Fault::NoQuorum(time),
            13..15 => Fault::TransferLeadership,
            _ => Fault::RollingRestart,
        }
    }

    /// Injects the fault, and waits until all members serve again.
    pub(crate) fn inject(self, cluster: &mut Cluster, clients: &mut Clients) {
        let leader = leader(cluster);
        let follower = (leader + 1) % cluster.members.len();
        match self {
            Fault::OnMember(kind, target, time) => {
                let index = match target {
                    Target::Leader => leader,
                    Target::Follower => follower,
                };
                inject_on_member(kind, index, time, cluster, clients);
            }
            Fault::NoQuorum(time) => {
                let followers = || (0..cluster.members.len()).filter(|index| *index != leader);
                followers().for_each(|at| cluster.members[at].process().signal(Signal::STOP));
                clients.run_for(time);
                followers().for_each(|at| cluster.members[at].process().signal(Signal::CONT));
            }
            Fault::TransferLeadership => {
                let transferee = eventually("the follower", || {
                    cluster.members[follower].client().status().ok()?.header
                });
                // The transfer may fail, because the transferee must be up to date.
                let _ = cluster.members[leader].client().move_leader(transferee.member_id);
            }
            Fault::RollingRestart => {
                for index in 0..cluster.members.len() {
                    let mut process = cluster.members[index].take_process();
                    process.signal(Signal::TERM);
                    process.wait_for_exit();
                    cluster.members[index].start();
                    clients.wait_for_members();
                }
            }
        }
        clients.wait_for_members();
    }
}

/// Returns the index of the leader.
pub(crate) fn leader(cluster: &Cluster) -> usize {
    let leads = |member: &Member| {
        let status = member.client().status().ok();
        status.is_some_and(|status| status.header.is_some_and(|own| own.member_id == status.leader))
    };
    eventually("a leader", || cluster.members.iter().position(leads))
}

fn inject_on_member(
    kind: Kind,
    index: usize,
    time: Duration,
    cluster: &mut Cluster,
    clients: &mut Clients,
) {
    match kind {
        Kind::Kill => {
            cluster.members[index].stop(Signal::KILL);
            clients.run_for(time);
            cluster.members[index].start();
        }
        Kind::Pause => {
            cluster.members[index].process().signal(Signal::STOP);
            clients.run_for(time);
            cluster.members[index].process().signal(Signal::CONT);
        }
        Kind::Suspend => {
            cluster.members[index].process().signal(Signal::STOP);
            clients.go_clients[index].signal(Signal::STOP);
            clients.run_for(time);
            clients.go_clients[index].signal(Signal::CONT);
            cluster.members[index].process().signal(Signal::CONT);
        }
        Kind::Partition => {
            let network = cluster.network.as_ref().expect("members have namespaces");
            network.partition(index);
            clients.run_for(time);
            network.heal(index);
        }
        Kind::KillClients => {
            clients.go_clients[index].kill(&clients.history);
            clients.run_for(time);
            clients.go_clients[index].restart();
        }
    }
}
