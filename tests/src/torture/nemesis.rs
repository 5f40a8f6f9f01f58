//! Injects faults into a cluster, heals them, and waits until it has recovered.

use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

use rand::RngExt;
use rand::rngs::StdRng;

use super::crashes;
use super::defect::Defect;
use super::disk::Disk;
use super::fault::Fault;
use super::history::{History, SharedHistory};
use super::machines::{Link, Machines};
use super::plan::Plan;
use super::violation::{Property, Violation};
use crate::network_faults::peer_proxies::Traffic;
use crate::process::is_simulated;
use crate::{Cluster, Etcdctl, Member, Signal, growth};

/// Far longer than a recovery takes on a busy machine.
pub(super) const TIMEOUT: Duration = Duration::from_secs(45);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Polls would take much of the processor's time in the simulation, where waiting is free.
const SIMULATED_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Clients that pace themselves work at full speed around the beginning and the end of a fault.
const BURST_BEFORE: Duration = Duration::from_millis(100);
const BURST_AFTER: Duration = Duration::from_millis(300);
/// They also do so in the first part of a recovery, in which members catch up. Stalls stretch an install to seconds.
const BURST_IN_RECOVERY: Duration = Duration::from_secs(8);
const RESTART_INTERVAL: Duration = Duration::from_millis(100);
const LOST_BYTES: Duration = Duration::from_millis(100);
const DAY_SECONDS: i64 = 24 * 60 * 60;

/// A cluster with everything that it takes to disturb it.
pub(crate) struct Nemesis {
    // Dropped before the cluster, whose directory has their mount points.
    pub(super) disks: Vec<Box<dyn Disk>>,
    pub(super) machines: Box<dyn Machines>,
    pub(super) plan: Plan,
    /// The program that takes turns with the server under test.
    pub(super) earlier_release: Option<PathBuf>,
    pub(super) cluster: Cluster,
    pub(super) history: SharedHistory,
}

impl Nemesis {
    /// Takes a cluster of which no member runs yet, with one disk for each member.
    pub(crate) fn new(
        plan: Plan,
        mut cluster: Cluster,
        machines: Box<dyn Machines>,
        disks: Vec<Box<dyn Disk>>,
    ) -> Nemesis {
        for replica in &mut cluster.members[plan.members..] {
            replica.set_flag("--read-replica", "true");
        }
        let history = SharedHistory::default();
        Nemesis { disks, machines, plan, earlier_release: None, cluster, history }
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
                self.hold(duration);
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
                let offset = random.random_range(-DAY_SECONDS..DAY_SECONDS);
                self.machines.set_clock_offset(target, offset);
                self.hold(duration);
                self.machines.set_clock_offset(target, 0);
            }
            Fault::Partition => self.partition(&[inbound, outbound].concat(), duration),
            Fault::OneWayPartition => self.partition(&inbound, duration),
            Fault::PartialPartition => self.partition(&[inbound[0], outbound[0]], duration),
            Fault::Unreachable => self.disturb(target, Traffic::Held, duration),
            Fault::LostBytes => self.disturb(target, Traffic::DroppedBothWays, LOST_BYTES),
            Fault::Delay => self.disturb(target, Traffic::Delayed, duration),
            Fault::MoveLeader => self.move_leader()?,
            Fault::ReplaceDead if !growth::is_replica(&self.cluster.members[target]) => {
                self.replace_dead(target)?
            }
            Fault::ReplaceMember | Fault::ReplaceDead => self.replace(target)?,
            Fault::Snapshot => {
                self.stop(&[target], Signal::KILL, Duration::ZERO);
                self.wait_for_revisions(i64::from(self.plan.snapshot_count) * 2)?;
            }
            Fault::SnapshotWhileServing => {
                let links = [inbound, outbound].concat();
                // On a silent link, the leader would keep the entries that it is sending for many seconds.
                self.set_links(&links, Link::Refused);
                self.wait_for_revisions(i64::from(self.plan.snapshot_count) * 2)?;
                self.set_links(&links, Link::Open);
            }
            _ => unreachable!("{fault:?} hits a disk, or is an operator's act"),
        }
        if self.plan.defect == Some(Defect::UnsafeVote) {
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
            let is_past = || {
                self.hurry();
                (self.history.lock().events.last() > revision).then_some(())
            };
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
                if start.elapsed() < BURST_IN_RECOVERY {
                    self.hurry();
                }
                self.supervise(supervised)?;
            }
        }
        Ok(())
    }

    /// One round of a supervisor: starts those of `members` that do not run, and pauses.
    pub(super) fn supervise(&mut self, members: &[usize]) -> Result<(), Violation> {
        members.iter().for_each(|&at| self.cluster.members[at].keep_running());
        sleep(if members.is_empty() { poll_interval() } else { RESTART_INTERVAL });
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
        poll: impl FnMut() -> Option<T>,
    ) -> Result<T, Violation> {
        self.wait_within(TIMEOUT, property, condition, poll)
    }

    /// As [`Nemesis::wait`], with another time limit.
    pub(super) fn wait_within<T>(
        &self,
        limit: Duration,
        property: Property,
        condition: &str,
        mut poll: impl FnMut() -> Option<T>,
    ) -> Result<T, Violation> {
        let deadline = Instant::now() + limit;
        loop {
            self.check_all_but(&[])?;
            if let Some(found) = poll() {
                return Ok(found);
            }
            let evidence = || format!("waited {limit:?} for {condition}");
            property.require(Instant::now() < deadline, evidence)?;
            sleep(poll_interval());
        }
    }

    /// Fails if a client has found a violation, or a member without a supervisor has exited.
    pub(super) fn check_all_but(&self, supervised: &[usize]) -> Result<(), Violation> {
        self.history.check()?;
        self.cluster.members.iter().enumerate().try_for_each(|(at, member)| {
            let has_exited = member.is_started() && member.process().has_exited();
            Property::Recovery.require(!has_exited || supervised.contains(&at), || {
                format!("{} has exited: {:?}", member.name, member.process().lines().last())
            })
        })
    }

    /// Signals the members, waits for their exits, and leaves them down for `downtime`.
    pub(super) fn stop(&mut self, members: &[usize], signal: Signal, downtime: Duration) {
        members.iter().for_each(|&at| self.cluster.members[at].process().signal(signal));
        for &at in members {
            let member = &mut self.cluster.members[at];
            let status = member.take_process().wait_for_exit();
            self.history.report(crashes::check_stop(&member.name, signal, status));
        }
        self.hold(downtime);
    }

    /// Lets a fault last for `duration`.
    pub(super) fn hold(&self, duration: Duration) {
        let end = Instant::now() + duration;
        self.history.pace.burst(end - BURST_BEFORE..end + BURST_AFTER);
        sleep(duration);
    }

    /// Lets the clients work at full speed, so that the next fault meets requests in all their stages.
    pub(super) fn lead_in(&self) {
        self.hold(BURST_BEFORE);
    }

    /// Lets the clients work at full speed until the next poll.
    fn hurry(&self) {
        let now = Instant::now();
        self.history.pace.burst(now..now + 2 * poll_interval());
    }

    /// Drops the packets on these links, each from one member to another.
    fn partition(&self, links: &[(usize, usize)], duration: Duration) {
        self.set_links(links, Link::Cut);
        self.hold(duration);
        self.set_links(links, Link::Open);
    }

    pub(super) fn set_links(&self, links: &[(usize, usize)], link: Link) {
        links.iter().for_each(|&(from, to)| self.machines.set_link(&self.cluster, from, to, link));
    }

    fn disturb(&self, target: usize, traffic: Traffic, duration: Duration) {
        self.machines.set_traffic(target, traffic);
        self.hold(duration);
        self.machines.set_traffic(target, Traffic::Forwarded);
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
        let etcdctl = Etcdctl::ours().with_default_timeouts().with_login(&member.login);
        let mut command = etcdctl.with_endpoints(&urls).spawn(&[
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

fn poll_interval() -> Duration {
    if is_simulated() { SIMULATED_POLL_INTERVAL } else { POLL_INTERVAL }
}
