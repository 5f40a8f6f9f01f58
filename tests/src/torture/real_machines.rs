//! Runs on real machines: each member has a network namespace, a file system and a wall clock of its own.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::StdRng;

use super::disk::Disk;
use super::machines::{Link, Machines};
use super::nemesis::Nemesis;
use super::options::Options;
use super::plan::Plan;
use super::preload::{self, WallClock};
use super::run::{Report, Run};
use super::violation::Violation;
use super::workload::Workload;
use crate::network_faults::peer_proxies::{PeerProxies, Traffic};
use crate::{Cluster, ClusterConfig, VolatileDisk};

/// Where the members reach the test's own network namespace.
const BRIDGE: Ipv4Addr = Ipv4Addr::new(10, 0, 52, 1);

struct RealMachines {
    proxies: Option<PeerProxies>,
    clocks: Vec<WallClock>,
}

/// Runs a cluster through the faults. `print` gets a description of each one before it happens,
/// and the gaps before the checkers run.
///
/// # Errors
///
/// The first violation. The members' logs and disks are kept, unless a defect was planted.
///
/// # Panics
///
/// Without root's rights.
pub fn run(options: &Options, print: impl Fn(String)) -> Result<Report, Violation> {
    let mut random = StdRng::seed_from_u64(options.seed);
    let workload = Workload::usual(Duration::from_millis(options.pause_ms));
    let workload = workload.with_kinds(&options.clients, &mut random);
    let mut plan = options.plan(&mut random, &print);
    plan.flags.extend(workload.flags());
    let mut nemesis = prepare(plan);
    nemesis.cluster.members[0].program.clone_from(&options.first_member);
    nemesis.earlier_release.clone_from(&options.upgrade_from);
    (0..options.members).for_each(|member| nemesis.switch_release(member));
    let result = Run::start(&mut nemesis, &mut random, &print).finish(&workload);
    result.map_err(|mut violation| {
        if options.defect.is_none() {
            nemesis.cluster.home.disable_cleanup(true);
            let home = nemesis.cluster.home.path().display();
            violation.evidence += &format!("; seed {}, logs and disks in {home}", options.seed);
        }
        violation
    })
}

fn prepare(plan: Plan) -> Nemesis {
    let mut cluster = Cluster::prepare(&plan.cluster_config(ClusterConfig::namespaces()));
    let needs_proxies = plan.faults.iter().any(|fault| fault.needs_proxies());
    let proxies = needs_proxies.then(|| PeerProxies::start(&mut cluster));
    let clocks = preload::install(&mut cluster, plan.defect);
    let mut disks = Vec::<Box<dyn Disk>>::new();
    for member in &mut cluster.members {
        disks.push(Box::new(VolatileDisk::under(member, cluster.home.path())));
    }
    Nemesis::new(plan, cluster, Box::new(RealMachines { proxies, clocks }), disks)
}

impl Machines for RealMachines {
    fn set_link(&self, cluster: &Cluster, from: usize, to: usize, link: Link) {
        let network = cluster.network.as_ref().expect("the members have namespaces");
        match link {
            Link::Open => network.unblock(from, to),
            Link::Cut => network.block(from, to),
            Link::Refused => unreachable!("only simulated links refuse connections"),
        }
    }

    fn set_traffic(&self, member: usize, traffic: Traffic) {
        self.proxies.as_ref().expect("the fault needs proxies").set(member, traffic);
    }

    fn set_clock_offset(&self, member: usize, seconds: i64) {
        self.clocks[member].set_offset(seconds);
    }

    fn own_address(&self) -> IpAddr {
        BRIDGE.into()
    }
}
