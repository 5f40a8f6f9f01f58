//! An operator's mistakes and recoveries. A supervisor restarts the affected members when they exit.
//!
//! Clients keep calling those members. Each act is arranged so that a correct cluster loses no write
//! that a client has seen, so the checkers need no exceptions.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::doctor;
use super::fault::Fault;
use super::nemesis::{Nemesis, TIMEOUT};
use super::violation::{Property, Violation};
use crate::disks::data_directory::{self, DataCopy};
use crate::{Member, Signal, growth};

/// The run's clients know only port 2379.
const HIDDEN_PORT: &str = ":12379";
/// A part of the line with which a member waits until the operator corrects its flags.
const SECOND_CLUSTER: &str = "refusing to bootstrap a second cluster";
/// The line with which a member says that its id was removed from the cluster.
const REMOVED: &str = "data-dir used by this member must be removed";

/// One act on a cluster.
pub(super) struct Operator<'n> {
    pub(super) nemesis: &'n mut Nemesis,
    pub(super) target: usize,
    /// How long a mistake stays uncorrected.
    pub(super) duration: Duration,
}

impl Operator<'_> {
    /// Performs an act and the correction that it needs, and waits until the cluster has recovered.
    pub(super) fn act(mut self, act: Fault) -> Result<(), Violation> {
        match act {
            Fault::Wipe => self.wipe_and_rejoin(),
            Fault::WipeWithOriginalFlags => self.wipe_with_original_flags(),
            Fault::EmptyVolume => self.empty_volume(),
            Fault::OldDirectory => self.old_directory(),
            Fault::CopiedDirectory => self.copied_directory(),
            Fault::RunningCopy => self.running_copy(),
            Fault::RestoreOne => self.restore_one(),
            Fault::RestoreOthers => self.restore_others(),
            Fault::ForceNewCluster => self.force_new_cluster(),
            _ => unreachable!("{act:?} is not an operator's act"),
        }?;
        self.nemesis.recover()
    }

    fn wipe_and_rejoin(&mut self) -> Result<(), Violation> {
        self.kill_and_wipe();
        self.with_joining_flags(Self::supervise_until_it_writes)
    }

    fn wipe_with_original_flags(&mut self) -> Result<(), Violation> {
        self.kill_and_wipe();
        let member = self.member();
        let original = member.arguments.clone();
        // A member that lists only itself learns of its cluster only if a peer dials it within two
        // heartbeats. That must not depend on the machine's speed.
        if !member.flag("--initial-cluster").contains(',') {
            member.set_flag("--heartbeat-interval", "2000");
            member.set_flag("--election-timeout", "10000");
        }
        self.run_until_ready_or_refused(self.target)?;
        // If the member has been replaced since, these flags give it the id of its predecessor.
        let is_removed = self.member().process().find_line(REMOVED, Duration::ZERO).is_some();
        self.leave_uncorrected(&[self.target])?;
        if is_removed {
            self.kill_and_wipe();
        }
        self.member().arguments = original;
        self.with_joining_flags(Self::supervise_until_it_writes)
    }

    fn empty_volume(&mut self) -> Result<(), Violation> {
        self.kill(&[self.target]);
        let copy = DataCopy::of(self.member());
        self.kill_and_wipe();
        self.with_joining_flags(|operator| operator.leave_uncorrected(&[operator.target]))?;
        self.roll_back(copy)
    }

    fn old_directory(&mut self) -> Result<(), Violation> {
        let copy = DataCopy::of(self.member());
        self.nemesis.hold(self.duration);
        self.nemesis.wait_for_writes(&[self.target])?;
        self.kill(&[self.target]);
        self.roll_back(copy)
    }

    /// A member cannot tell that its directory is old, and may vote for one that lacks the same
    /// entries. So it starts only when all others have them.
    fn roll_back(&mut self, copy: DataCopy) -> Result<(), Violation> {
        copy.install(self.member());
        self.nemesis.wait_for_writes(&self.others())?;
        self.supervise_until_it_writes()
    }

    fn copied_directory(&mut self) -> Result<(), Violation> {
        let copy = DataCopy::of(&self.nemesis.cluster.members[self.others()[0]]);
        self.kill(&[self.target]);
        copy.install(self.member());
        self.leave_uncorrected(&[self.target])?;
        self.wipe_and_rejoin()
    }

    /// The copy shares the host of its original, and listens on loopback.
    fn running_copy(&mut self) -> Result<(), Violation> {
        let cluster = &self.nemesis.cluster;
        let original = &cluster.members[self.target];
        let mut copy = original.beside("copy", cluster.home.path());
        copy.arguments.clone_from(&original.arguments);
        copy.set_data_dir(copy.data_dir.clone());
        copy.set_flag("--listen-client-urls", &format!("http://127.0.0.1{HIDDEN_PORT}"));
        copy.set_flag("--listen-peer-urls", "http://127.0.0.1:12380");
        DataCopy::of(original).install(&copy);
        copy.start();
        let has_logged = |part: &str| copy.process().lines().iter().any(|line| line.contains(part));
        let has_served = || has_logged("ready to serve client requests");
        let is_decided = || (has_logged("counts as a copy") || has_served()).then_some(());
        self.nemesis.wait(Property::Recovery, "the refusal of the copy", is_decided)?;
        self.kill(&[self.target]);
        self.nemesis.hold(self.duration);
        self.nemesis.wait_for_writes(&self.others())?;
        self.nemesis.recover()?;
        doctor::consult(&self.nemesis.cluster)?;
        Property::Agreement.require(!has_served(), || "a copy has served as a member".to_owned())
    }

    fn restore_one(&mut self) -> Result<(), Violation> {
        let snapshot = self.save_snapshot()?;
        self.kill(&[self.target]);
        self.with_joining_flags(|operator| {
            data_directory::restore(operator.member(), &snapshot);
            operator.leave_uncorrected(&[operator.target])
        })?;
        self.wipe_and_rejoin()
    }

    /// The old member has a revision that the restored ones give to another write.
    fn restore_others(&mut self) -> Result<(), Violation> {
        let snapshot = self.without_clients(|operator| {
            operator.put("saved")?;
            let snapshot = operator.save_snapshot()?;
            operator.put("discarded").map(|()| snapshot)
        })?;
        for index in self.nemesis.all() {
            growth::set_joining_flags(&mut self.nemesis.cluster, index);
            let member = &mut self.nemesis.cluster.members[index];
            member.set_flag("--initial-cluster-state", "new");
            if index != self.target {
                data_directory::restore(member, &snapshot);
                member.start();
            }
        }
        self.nemesis.wait_for_writes(&self.others())?;
        self.leave_uncorrected(&[self.target])?;
        self.wipe_and_rejoin()
    }

    fn force_new_cluster(&mut self) -> Result<(), Violation> {
        // After the put, the member has applied every write that a client has seen. After the stop, its log has them.
        self.without_clients(|operator| {
            operator.put("forced").map(|()| operator.member().stop(Signal::TERM))
        })?;
        let member = self.member();
        let original = member.arguments.clone();
        member.set_flag("--force-new-cluster", "true");
        // Saves five seconds for each member that is added.
        member.set_flag("--strict-reconfig-check", "false");
        member.start();
        member.arguments = original;
        self.nemesis.wait_for_writes(&[self.target])?;
        // Until they are told of their removal, the others are a quorum of the old cluster. So they
        // return one at a time.
        let others = self.others();
        for &other in &others {
            self.run_until_ready_or_refused(other)?;
            self.kill(&[other]);
        }
        self.nemesis.wait_for_writes(&[self.target])?;
        others.iter().for_each(|&other| data_directory::wipe(&self.nemesis.cluster.members[other]));
        growth::add_stopped(&mut self.nemesis.cluster, self.target);
        Ok(())
    }

    /// Runs `step` while all members listen where no client of the run finds them. Leaves them stopped.
    fn without_clients<T>(&mut self, step: impl FnOnce(&mut Self) -> T) -> T {
        self.kill(&self.nemesis.all());
        for member in &mut self.nemesis.cluster.members {
            let original = member.arguments.clone();
            let hidden = member.client_url.replace(":2379", HIDDEN_PORT);
            member.set_flag("--listen-client-urls", &hidden);
            member.start();
            (member.client_url, member.arguments) = (hidden, original);
        }
        let result = step(self);
        self.kill(&self.nemesis.all());
        for member in &mut self.nemesis.cluster.members {
            member.client_url.clone_from(&member.advertised_url);
        }
        result
    }

    /// Runs `step` with state `existing` and all members listed. Later starts have the original flags.
    fn with_joining_flags<T>(&mut self, step: impl FnOnce(&mut Self) -> T) -> T {
        let original = self.member().arguments.clone();
        growth::set_joining_flags(&mut self.nemesis.cluster, self.target);
        let result = step(self);
        self.member().arguments = original;
        result
    }

    /// Supervises members for the act's duration, and kills them. The others must still take writes.
    fn leave_uncorrected(&mut self, members: &[usize]) -> Result<(), Violation> {
        let end = Instant::now() + self.duration;
        while Instant::now() < end {
            self.nemesis.supervise(members)?;
        }
        let mut healthy = self.nemesis.all();
        healthy.retain(|member| !members.contains(member));
        self.nemesis.supervise_until_writes(members, &healthy)?;
        doctor::consult(&self.nemesis.cluster)?;
        self.kill(members);
        Ok(())
    }

    fn supervise_until_it_writes(&mut self) -> Result<(), Violation> {
        self.nemesis.supervise_until_writes(&[self.target], &[self.target])
    }

    fn run_until_ready_or_refused(&mut self, index: usize) -> Result<(), Violation> {
        let member = &mut self.nemesis.cluster.members[index];
        member.start();
        let waits = member.stays_unready(TIMEOUT) && !member.process().has_exited();
        // After a restore, the cluster has another id than the original flags give.
        let says_why = member.process().find_line(SECOND_CLUSTER, Duration::ZERO).is_some();
        let evidence = || format!("{} neither serves nor refuses", member.name);
        Property::Recovery.require(!waits || says_why, evidence)
    }

    fn save_snapshot(&mut self) -> Result<PathBuf, Violation> {
        let (client, file) = (self.member().client(), self.nemesis.cluster.home.path().join("db"));
        self.nemesis.wait(Property::Recovery, "a snapshot", || client.save_snapshot(&file).ok())?;
        Ok(file)
    }

    fn put(&mut self, key: &str) -> Result<(), Violation> {
        let client = self.member().client();
        self.nemesis.wait(Property::Recovery, "a put", || client.put(key, "").ok()).map(drop)
    }

    fn kill_and_wipe(&mut self) {
        self.kill(&[self.target]);
        data_directory::wipe(self.member());
    }

    fn kill(&mut self, members: &[usize]) {
        members.iter().for_each(|&index| self.nemesis.cluster.members[index].kill());
    }

    fn member(&mut self) -> &mut Member {
        &mut self.nemesis.cluster.members[self.target]
    }

    fn others(&self) -> Vec<usize> {
        self.nemesis.others(self.target)
    }
}
