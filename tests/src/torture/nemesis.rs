//! Injects faults into a cluster, heals them, and waits until it has recovered.

use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

use rand::RngExt;
use rand::rngs::StdRng;

use super::defect::Defect;
use super::fault::Fault;
use super::history::{History, SharedHistory};
use super::preload::{self, WallClock};
use super::violation::{Property, Violation};
use crate::network_faults::peer_proxies::{PeerProxies, Traffic};
use crate::{Cluster, ClusterConfig, Etcdctl, Member, Signal, VolatileDisk, growth};

/// Far longer than a recovery takes on a busy machine.
pub(super) const TIMEOUT: Duration = Duration::from_secs(45);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const RESTART_INTERVAL: Duration = Duration::from_millis(100);
const LOST_BYTES: Duration = Duration::from_millis(100);
const DAY_SECONDS: i64 = 24 * 60 * 60;

/// A cluster with everything that it takes to disturb it.
pub(super) struct Nemesis {
    // Dropped before the cluster, whose directory has their mount points.
    disks: Vec<VolatileDisk>,
    proxies: Option<PeerProxies>,
    clocks: Vec<WallClock>,
    snapshot_count: u32,
    defect: Option<Defect>,
    /// The program that takes turns with the server under test.
    pub(super) earlier_release: Option<PathBuf>,
    pub(super) cluster: Cluster,
    pub(super) history: SharedHistory,
}

impl Nemesis {
    /// Prepares a cluster for these faults. No member runs yet.
    pub(super) fn new(
        members: usize,
        snapshot_count: u32,
        faults: &[Fault],
        defect: Option<Defect>,
    ) -> Nemesis {
        let config = ClusterConfig::namespaces()
            .default_timeouts()
            .size(members)
            .flag(&format!("--snapshot-count={snapshot_count}"))
            .flag(&format!("--snapshot-catchup-entries={}", snapshot_count / 10))
            .flag("--watch-progress-notify-interval=200ms");
        let mut cluster = Cluster::prepare(&config);
        let needs_proxies = faults.iter().any(|fault| fault.needs_proxies());
        let proxies = needs_proxies.then(|| PeerProxies::start(&mut cluster));
        let clocks = preload::install(&mut cluster, defect);
        let home = cluster.home.path();
        let disks = cluster.members.iter_mut().map(|member| VolatileDisk::under(member, home));
        let disks = disks.collect();
        Nemesis {
            disks,
            proxies,
            clocks,
            snapshot_count,
            defect,
            earlier_release: None,
            cluster,
            history: SharedHistory::default(),
        }
    }

    /// Lets a fault hit `target` for `duration`, and waits until the cluster has recovered.
    pub(super) fn inject(
        &mut self,
        fault: Fault,
        target: usize,
        duration: Duration,
        random: &mut StdRng,
    ) -> Result<(), Violation> {
        let others = self.others(target);
        let inbound: Vec<_> = others.iter().map(|&other| (other, target)).collect();
        let outbound: Vec<_> = others.iter().map(|&other| (target, other)).collect();
        match fault {
            Fault::Kill => self.stop(&[target], Signal::KILL, duration),
            Fault::KillAll => self.stop(&self.all(), Signal::KILL, Duration::ZERO),
            Fault::Stop => self.stop(&[target], Signal::TERM, duration),
            Fault::StopAll => self.stop(&self.all(), Signal::TERM, Duration::ZERO),
            Fault::Pause => {
                self.cluster.members[target].process().signal(Signal::STOP);
                sleep(duration);
                self.cluster.members[target].process().signal(Signal::CONT);
            }
            Fault::RollingRestart => {
                for member in [target].into_iter().chain(others) {
                    self.stop(&[member], Signal::TERM, Duration::ZERO);
                    self.switch_release(member);
                    self.recover()?;
                    if self.earlier_release.is_some() {
                        sleep(duration);
                    }
                }
            }
            Fault::ClockJump => {
                self.clocks[target].set_offset(random.random_range(-DAY_SECONDS..DAY_SECONDS));
                sleep(duration);
                self.clocks[target].set_offset(0);
            }
            Fault::Partition => self.partition(&[inbound, outbound].concat(), duration),
            Fault::OneWayPartition => self.partition(&inbound, duration),
            Fault::PartialPartition => self.partition(&[inbound[0], outbound[0]], duration),
            Fault::Unreachable => self.disturb(target, Traffic::Held, duration),
            Fault::LostBytes => self.disturb(target, Traffic::DroppedBothWays, LOST_BYTES),
            Fault::Delay => self.disturb(target, Traffic::Delayed, duration),
            Fault::FullDisk => {
                self.disks[target].fill_for(duration);
                self.restart_if_failed(target);
            }
            Fault::StalledDisk => self.disks[target].freeze_for(duration),
            Fault::FailedDisk => self.fail_disk(target, duration),
            Fault::PowerCut => self.cut_power(&[target], duration),
            Fault::PowerCutAll => self.cut_power(&self.all(), Duration::ZERO),
            Fault::MoveLeader => self.move_leader()?,
            Fault::ReplaceDead if !growth::is_replica(&self.cluster.members[target]) => {
                self.replace_dead(target)?
            }
            Fault::ReplaceMember | Fault::ReplaceDead => self.replace(target)?,
            Fault::Snapshot => {
                self.stop(&[target], Signal::KILL, Duration::ZERO);
                self.wait_for_revisions(i64::from(self.snapshot_count) * 2)?;
            }
            _ => unreachable!("{fault:?} is an operator's act"),
        }
        if self.defect == Some(Defect::UnsafeVote) {
            self.cluster.members[target].set_flag("--force-new-cluster", "true");
        }
        self.recover()
    }

    /// Lets a member start with the other release next time, if there are two.
    pub(super) fn switch_release(&mut self, member: usize) {
        if let Some(earlier) = &self.earlier_release {
            let member = &mut self.cluster.members[member];
            member.program = member.program.is_none().then(|| earlier.clone());
        }
    }

    /// Starts the members that are down, and waits until each has acknowledged a new write.
    pub(super) fn recover(&mut self) -> Result<(), Violation> {
        let members = self.cluster.members.iter_mut();
        members.filter(|member| !member.is_started()).for_each(Member::start);
        self.wait_for_writes(&self.all())
    }

    /// Waits until each of these members has acknowledged a new write.
    pub(super) fn wait_for_writes(&mut self, members: &[usize]) -> Result<(), Violation> {
        self.supervise_until_writes(&[], members)
    }

    /// Waits until the watchers have seen more than `count` new revisions.
    pub(super) fn wait_for_revisions(&self, count: i64) -> Result<(), Violation> {
        let last = self.history.lock().events.last();
        // The time limit is for each write, so it does not depend on the machine's speed.
        for revision in last..=last + count {
            let is_past = || (self.history.lock().events.last() > revision).then_some(());
            self.wait(Property::Recovery, "a write", is_past)?;
        }
        Ok(())
    }

    /// Keeps `supervised` running until each of `writers` has acknowledged a new write.
    pub(super) fn supervise_until_writes(
        &mut self,
        supervised: &[usize],
        writers: &[usize],
    ) -> Result<(), Violation> {
        let (start, first) = (Instant::now(), self.history.lock().operations.len());
        for &member in writers {
            let has_written = |history: &History| {
                let operations = history.operations[first..].iter();
                let own = operations.filter(|it| it.member == member && it.sent > start);
                own.flat_map(|it| &it.response).any(|it| it.has_written)
            };
            let deadline = Instant::now() + TIMEOUT;
            while !has_written(&self.history.lock()) {
                let evidence = || format!("waited {TIMEOUT:?} for a write through m{}", member + 1);
                Property::Recovery.require(Instant::now() < deadline, evidence)?;
                self.supervise(supervised)?;
            }
        }
        Ok(())
    }

    /// One round of a supervisor: starts those of `members` that do not run, and pauses.
    pub(super) fn supervise(&mut self, members: &[usize]) -> Result<(), Violation> {
        members.iter().for_each(|&at| self.cluster.members[at].keep_running());
        sleep(if members.is_empty() { POLL_INTERVAL } else { RESTART_INTERVAL });
        self.check_all_but(members)
    }

    /// The indices of all members.
    pub(super) fn all(&self) -> Vec<usize> {
        (0..self.cluster.members.len()).collect()
    }

    /// All members but one, beginning with the next.
    pub(super) fn others(&self, member: usize) -> Vec<usize> {
        (member + 1..self.cluster.members.len()).chain(0..member).collect()
    }

    /// The member that leads.
    pub(super) fn leader(&self) -> Result<usize, Violation> {
        let leads = |member: &Member| matches!(member.role(), Ok((_, true)));
        self.wait(Property::Recovery, "a leader", || self.cluster.members.iter().position(leads))
    }

    /// Polls for a condition. Fails at once if a member exits or a client finds a violation.
    pub(super) fn wait<T>(
        &self,
        property: Property,
        condition: &str,
        mut poll: impl FnMut() -> Option<T>,
    ) -> Result<T, Violation> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            self.check_all_but(&[])?;
            if let Some(found) = poll() {
                return Ok(found);
            }
            let evidence = || format!("waited {TIMEOUT:?} for {condition}");
            property.require(Instant::now() < deadline, evidence)?;
            sleep(POLL_INTERVAL);
        }
    }

    /// Fails if a client has found a violation, or a member without a supervisor has exited.
    fn check_all_but(&self, supervised: &[usize]) -> Result<(), Violation> {
        self.history.check()?;
        self.cluster.members.iter().enumerate().try_for_each(|(at, member)| {
            let has_exited = member.is_started() && member.process().has_exited();
            Property::Recovery.require(!has_exited || supervised.contains(&at), || {
                format!("{} has exited: {:?}", member.name, member.process().lines().last())
            })
        })
    }

    fn stop(&mut self, members: &[usize], signal: Signal, downtime: Duration) {
        members.iter().for_each(|&at| self.cluster.members[at].process().signal(signal));
        for &at in members {
            self.cluster.members[at].take_process().wait_for_exit();
        }
        sleep(downtime);
    }

    /// A member may exit at a write that fails, as etcd does. Its supervisor restarts it.
    fn restart_if_failed(&mut self, target: usize) {
        let member = &self.cluster.members[target];
        if member.client().put("disk", "").is_err() && member.process().has_exited() {
            self.stop(&[target], Signal::KILL, Duration::ZERO);
        }
    }

    /// Drops the packets on these links, each from one member to another.
    fn partition(&self, links: &[(usize, usize)], duration: Duration) {
        let network = self.cluster.network.as_ref().expect("the members have namespaces");
        links.iter().for_each(|&(from, to)| network.block(from, to));
        sleep(duration);
        links.iter().for_each(|&(from, to)| network.unblock(from, to));
    }

    fn disturb(&self, target: usize, traffic: Traffic, duration: Duration) {
        let proxies = self.proxies.as_ref().expect("the fault needs proxies");
        proxies.set(target, traffic);
        sleep(duration);
        proxies.set(target, Traffic::Forwarded);
    }

    /// The member is paused for the moment: ext4 may report success for a sync during its shutdown.
    fn fail_disk(&mut self, target: usize, duration: Duration) {
        let process = self.cluster.members[target].process();
        process.signal(Signal::STOP);
        self.disks[target].freeze_for(Duration::ZERO);
        self.disks[target].cut_power();
        process.signal(Signal::CONT);
        sleep(duration);
        self.stop(&[target], Signal::KILL, Duration::ZERO);
        self.disks[target].restore_power();
    }

    fn cut_power(&mut self, members: &[usize], downtime: Duration) {
        self.stop(members, Signal::KILL, Duration::ZERO);
        members.iter().for_each(|&at| self.disks[at].cut_power());
        members.iter().for_each(|&at| self.disks[at].restore_power());
        sleep(downtime);
    }

    fn move_leader(&self) -> Result<(), Violation> {
        self.wait(Property::Recovery, "a leadership transfer", || {
            let leader = self.leader().ok()?;
            let mut others = self.others(leader).into_iter().map(|at| &self.cluster.members[at]);
            let (successor, _) = others.find(|it| !growth::is_replica(it))?.role().ok()?;
            self.cluster.members[leader].client().move_leader(successor).ok()
        })
    }

    fn replace_dead(&mut self, target: usize) -> Result<(), Violation> {
        self.stop(&[target], Signal::KILL, Duration::ZERO);
        let (member, urls) = (&self.cluster.members[target], self.cluster.client_urls());
        let (name, url) = (&*member.name, member.advertised_peer_url());
        self.leader()?;
        let mut command = Etcdctl::ours().with_default_timeouts().with_endpoints(&urls).spawn(&[
            "member",
            "replace",
            name,
            name,
            "--peer-urls",
            url,
        ]);
        command.wait_for_line("ETCD_INITIAL_CLUSTER_STATE");
        member.delete_data();
        growth::set_joining_flags(&mut self.cluster, target);
        self.supervise_until_writes(&[target], &[target])?;
        let has_succeeded = command.wait_for_exit().success();
        Property::Recovery.require(has_succeeded, || command.lines().join("; "))
    }

    /// Changes are refused until the members have been connected for five seconds, and one that
    /// fails may still take effect. So each is repeated until the member list shows it.
    fn replace(&mut self, target: usize) -> Result<(), Violation> {
        let client = self.cluster.members[self.others(target)[0]].client();
        let name = &self.cluster.members[target].name;
        let old = self.wait(Property::Recovery, "the member list", || {
            client.members().ok()?.members.into_iter().find(|member| member.name == *name)
        })?;
        // It runs on until it learns of its removal.
        let removed = self.cluster.members[target].take_process();
        let has_size = |size| {
            let mut others = self.cluster.members.iter().filter(|member| member.is_started());
            others.all(|it| it.client().members().is_ok_and(|it| it.members.len() == size))
        };
        self.wait(Property::Recovery, "the removal", || {
            let _ = client.remove_member(old.id);
            has_size(self.cluster.members.len() - 1).then_some(())
        })?;
        drop(removed);
        self.wait(Property::Recovery, "the addition", || {
            let _ = growth::add(&client, &self.cluster.members[target]);
            has_size(self.cluster.members.len()).then_some(())
        })?;
        self.cluster.members[target].delete_data();
        growth::set_joining_flags(&mut self.cluster, target);
        Ok(())
    }
}
