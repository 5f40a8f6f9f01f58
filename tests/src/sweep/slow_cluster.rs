//! A cluster that starts healthy, and then becomes slow.

use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;

use crate::faulty_disk::FaultyDisk;
use crate::peer_latency::{Link, PeerLatency};
use crate::wait::eventually;
use crate::{Cluster, ClusterConfig, Member, Signal};

/// A burst of slow syncs begins this often.
const BURST_PERIOD_MS: u128 = 7_000;
/// The syncs that begin within this time belong to a burst.
const BURST_MS: u128 = 1_000;
/// A starved member runs for a tenth of this, as under a cgroup's default period.
const CPU_PERIOD: Duration = Duration::from_millis(100);
/// The times to live of the leases that nobody renews. One expires in each second of a trial.
const LEASE_SECONDS: RangeInclusive<i64> = 2..=60;

/// What is slow.
#[derive(Debug, Clone, Copy, Default)]
pub struct Slowness {
    /// Whether the cluster has one member instead of three.
    pub is_lone: bool,
    /// The number of members with slow syncs. The leader is the first of them.
    pub disks: usize,
    /// Added to each of their syncs.
    pub sync: Duration,
    /// Whether syncs are slow only for one second in seven.
    pub is_bursty: bool,
    /// The network between members.
    pub link: Link,
    /// Whether each member gets only a tenth of a processor.
    pub is_starved: bool,
    /// What happens as soon as the cluster is slow.
    pub event: Event,
}

/// What makes a slow cluster elect a leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Event {
    /// Nothing does.
    #[default]
    None,
    /// The leader is killed.
    KillLeader,
    /// All members are killed, and started again.
    Restart,
}

/// The cluster with its disks and proxies.
pub struct SlowCluster {
    slowness: Slowness,
    /// The slow ones come first.
    disks: Vec<FaultyDisk>,
    _links: PeerLatency,
    /// Dropped last, since the disks are mounted in its directory.
    pub cluster: Cluster,
}

impl SlowCluster {
    /// Starts `program`, or else the server under test, and then slows it down. Slow disks need FUSE.
    pub fn start(slowness: Slowness, program: Option<&Path>) -> SlowCluster {
        let size = if slowness.is_lone { 1 } else { 3 };
        let mut cluster = Cluster::prepare(&ClusterConfig::loopback(size).default_timeouts());
        cluster.members.iter_mut().for_each(|it| it.program = program.map(Path::to_owned));
        let links = PeerLatency::between(&mut cluster, Duration::ZERO);
        let mut disks =
            if slowness.disks > 0 { FaultyDisk::under_all(&mut cluster) } else { Vec::new() };
        cluster.start_all();
        let client = cluster.members[0].client();
        for ttl_seconds in LEASE_SECONDS {
            eventually("a lease", || client.grant(0, ttl_seconds).ok());
        }
        let leader = cluster.leader();
        if !disks.is_empty() {
            disks.rotate_left(leader);
        }
        // A proxy accepts at once, where TCP takes a round trip.
        let Link { round_trip, connect_delay, .. } = slowness.link;
        links.set(Link { connect_delay: connect_delay + round_trip, ..slowness.link });
        let mut slow = SlowCluster { slowness, disks, _links: links, cluster };
        let members = &mut slow.cluster.members;
        match slowness.event {
            Event::None => {}
            Event::KillLeader => members[leader].kill(),
            Event::Restart => members.iter_mut().for_each(Member::kill),
        }
        slow.set_syncs(slowness.sync);
        if slowness.event == Event::Restart {
            slow.cluster.members.iter_mut().for_each(Member::start);
        }
        slow
    }

    /// The members that run.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.cluster.members.iter().filter(|member| member.is_started())
    }

    /// Lets a tenth of a second pass, `elapsed` after the start. Bursts and starvation need these calls.
    pub(super) fn tick(&self, elapsed: Duration) {
        if self.slowness.is_bursty {
            let is_burst = elapsed.as_millis() % BURST_PERIOD_MS < BURST_MS;
            self.set_syncs(if is_burst { self.slowness.sync } else { Duration::ZERO });
        }
        for (signal, time) in [(Signal::STOP, CPU_PERIOD * 9 / 10), (Signal::CONT, CPU_PERIOD / 10)]
        {
            let starved = self.members().filter(|_| self.slowness.is_starved);
            starved.for_each(|member| member.process().signal(signal));
            std::thread::sleep(time);
        }
    }

    fn set_syncs(&self, time: Duration) {
        self.disks.iter().take(self.slowness.disks).for_each(|disk| disk.slow_down("sync", time));
    }
}

impl Drop for SlowCluster {
    fn drop(&mut self) {
        self.set_syncs(Duration::ZERO);
        // After a panic the members stay, so that they print their logs.
        if !std::thread::panicking() {
            self.cluster.members.iter_mut().for_each(Member::kill);
        }
    }
}
