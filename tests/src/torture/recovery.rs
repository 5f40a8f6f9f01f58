//! Disasters, and the recoveries of the manual's pages `runbook-lost-quorum.md` and `restore.md`.
//!
//! Unlike an operator's other acts, these take back writes that clients have seen. The clients run throughout.

use std::fs;
use std::ops::RangeInclusive;
use std::thread::sleep;
use std::time::{Duration, Instant};

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;

use super::backup::BackupCheck;
use super::etcdutl::{Advice, Etcdutl, Remedy};
use super::fault::Fault;
use super::nemesis::Nemesis;
use super::rare::Rare;
use super::recovered::Recovered;
use super::sampler;
use super::violation::{Property, Violation};
use crate::disks::data_directory;
use crate::{Etcdctl, Member, Signal, growth};

/// The manual's pause between two attempts to add a member.
const ADDITION_PAUSE: Duration = Duration::from_secs(1);
const BURST_AFTER_START: Duration = Duration::from_millis(500);

/// One disaster, and its recovery.
pub(super) struct Recovery<'n> {
    pub(super) nemesis: &'n mut Nemesis,
    pub(super) backup: Option<&'n mut BackupCheck>,
    /// The member that survives, or on whose host a restore begins.
    pub(super) target: usize,
    /// How long the cluster goes on after a copy has ended.
    pub(super) duration: Duration,
    pub(super) random: &'n mut StdRng,
}

/// A snapshot file.
struct Snapshot {
    path: String,
    /// What its member had applied before.
    revision: i64,
}

/// A member that keeps its data.
struct Survivor {
    member: usize,
    /// What it had applied before it stopped.
    revision: i64,
}

/// The copy from which the operator recovers.
#[derive(Debug)]
struct Choice {
    host: usize,
    remedy: Remedy,
    /// The last revision of the copy is one of these.
    revisions: RangeInclusive<i64>,
    /// Up to here, it has no entry that the cluster has overwritten.
    committed: i64,
}

impl Recovery<'_> {
    /// Lets the disaster happen, recovers, and waits until all members serve.
    pub(super) fn act(mut self, disaster: Fault) -> Result<(), Violation> {
        let choice = match disaster {
            Fault::LostQuorum => self.lose_quorum(),
            Fault::LostDisks => self.lose_disks(),
            Fault::Rollback => self.stop_for_rollback(),
            _ => unreachable!("{disaster:?} needs no recovery"),
        }?;
        let recovered = match &choice.remedy {
            Remedy::Force => self.force(&choice),
            Remedy::Restore(arguments) => self.restore(&choice, arguments),
        }?;
        if recovered.is_bumped() {
            self.check_keys(&choice, recovered)?;
        }
        for member in self.nemesis.others(choice.host) {
            if !self.nemesis.cluster.members[member].is_started() {
                self.add(member, choice.host)?;
            }
        }
        self.nemesis.recover()?;
        self.nemesis.cluster.members.iter().for_each(delete_replaced_data);
        Ok(())
    }

    /// Some survivors stop before the loss, and fall behind. The others go on without a quorum, and collect entries
    /// that nobody commits.
    fn lose_quorum(&mut self) -> Result<Choice, Violation> {
        let snapshot = self.random.random_ratio(1, 4).then(|| self.save_snapshot()).transpose()?;
        let mut lost = self.nemesis.others(self.target);
        lost.shuffle(self.random);
        let count = self.random.random_range(1..=self.nemesis.cluster.members.len() / 2);
        let mut early = Vec::from_iter(lost.drain(..count - 1).chain([self.target]));
        let late = early.split_off(self.random.random_range(0..=count));
        let signal = if self.random.random() { Signal::TERM } else { Signal::KILL };

        let mut survivors = self.survivors(&early)?;
        self.nemesis.stop(&early, signal, self.duration);
        // A login needs the quorum.
        survivors.extend(self.survivors(&late)?);
        self.lose(&lost);
        self.nemesis.hold(self.duration.mul_f64(self.random.random()));
        self.nemesis.stop(&late, signal, Duration::ZERO);

        let choice = self.compare(&survivors, snapshot.as_ref())?;
        // A member that is killed may have applied an entry before its own log had it.
        if signal == Signal::TERM {
            survivors.iter().try_for_each(|survivor| choice.require(survivor.revision))?;
        }
        Ok(choice)
    }

    fn lose_disks(&mut self) -> Result<Choice, Violation> {
        let has_snapshot = self.backup.is_none() || self.random.random_ratio(1, 4);
        let snapshot = has_snapshot.then(|| self.save_snapshot()).transpose()?;
        self.nemesis.hold(self.duration);
        self.lose(&self.nemesis.all());
        Rare::AllDisksLost.reach();
        self.compare(&[], snapshot.as_ref())
    }

    fn stop_for_rollback(&mut self) -> Result<Choice, Violation> {
        let has_snapshot = self.backup.is_none() || self.random.random_ratio(1, 4);
        let snapshot = has_snapshot.then(|| self.save_snapshot()).transpose()?;
        self.nemesis.hold(self.duration);
        let leader = self.nemesis.leader()?;
        self.nemesis.stop(&[leader], Signal::TERM, Duration::ZERO);
        self.nemesis.stop(&self.nemesis.others(leader), Signal::TERM, Duration::ZERO);
        self.backup.iter_mut().for_each(|backup| backup.end_outage());
        let (arguments, revisions) = match (snapshot, &mut self.backup) {
            (Some(Snapshot { path, revision }), _) => (path, revision..=i64::MAX),
            (None, backup) => {
                backup.as_mut().expect("there is a copy").draw_target(self.nemesis)?
            }
        };
        let remedy = Remedy::Restore(arguments);
        Ok(Choice { host: self.target, remedy, revisions, committed: i64::MAX })
    }

    fn save_snapshot(&self) -> Result<Snapshot, Violation> {
        let revision = self.revision_of(self.target)?;
        let client = sampler::client(&self.nemesis.cluster.members[self.target]);
        let file = self.nemesis.cluster.home.path().join("backup.db");
        self.nemesis.wait(Property::Recovery, "a snapshot", || client.save_snapshot(&file).ok())?;
        Ok(Snapshot { path: file.display().to_string(), revision })
    }

    fn survivors(&self, members: &[usize]) -> Result<Vec<Survivor>, Violation> {
        let survivor = |&member| Ok(Survivor { member, revision: self.revision_of(member)? });
        members.iter().map(survivor).collect()
    }

    fn revision_of(&self, member: usize) -> Result<i64, Violation> {
        let client = sampler::client(&self.nemesis.cluster.members[member]);
        self.nemesis.wait(Property::Recovery, "a status", || {
            client.status().ok()?.header.map(|header| header.revision)
        })
    }

    /// The hosts of these members get new disks.
    fn lose(&mut self, members: &[usize]) {
        self.nemesis.stop(members, Signal::KILL, Duration::ZERO);
        members.iter().for_each(|&at| data_directory::wipe(&self.nemesis.cluster.members[at]));
    }

    /// Runs `etcdutl compare` on each host that has data, and chooses the highest revision.
    fn compare(
        &mut self,
        survivors: &[Survivor],
        snapshot: Option<&Snapshot>,
    ) -> Result<Choice, Violation> {
        self.backup.iter_mut().for_each(|backup| backup.end_outage());
        let members = &self.nemesis.cluster.members;
        let url = self.backup.is_some().then(|| members[0].flag("--backup-url").to_owned());
        let shared = Vec::from_iter(url.into_iter().chain(snapshot.map(|it| it.path.clone())));
        let mut choices = Vec::new();
        for &Survivor { member: host, revision: applied } in survivors {
            let copies = [vec![members[host].data_dir.display().to_string()], shared.clone()];
            let advice = self.etcdutl(host).compare(&copies.concat())?;
            choices.push(Choice::advised(host, advice, applied));
        }
        let best = match choices.into_iter().max_by_key(|choice| *choice.revisions.start()) {
            Some(best) => best,
            None => Choice::advised(self.target, self.etcdutl(self.target).compare(&shared)?, 0),
        };
        snapshot.map_or(Ok(()), |snapshot| best.require(snapshot.revision))?;
        Ok(best)
    }

    fn force(&mut self, choice: &Choice) -> Result<Recovered, Violation> {
        let recovered = self.etcdutl(choice.host).force(*choice.revisions.start())?;
        if recovered.kept < self.highest_seen() {
            Rare::ForcedWhileBehind.reach();
        }
        self.start_first(choice, recovered).map(|()| recovered)
    }

    /// Restores the chosen host, and runs the command that it prints on the others.
    fn restore(&mut self, choice: &Choice, arguments: &str) -> Result<Recovered, Violation> {
        let mut arguments = arguments.to_owned();
        if self.random.random_ratio(1, 4) {
            let alone = growth::initial_cluster([&self.nemesis.cluster.members[choice.host]]);
            arguments += &format!(" --initial-cluster={alone}");
        }
        let first = self.etcdutl(choice.host).restore(&arguments)?;
        self.start_first(choice, first.recovered)?;
        for member in self.nemesis.others(choice.host) {
            if first.others.contains(&self.nemesis.cluster.members[member].name) {
                let other = self.etcdutl(member).restore(&first.arguments_for_others)?;
                let evidence = || format!("one host has restored {first:?}, and another {other:?}");
                Property::Agreement.require(other.recovered == first.recovered, evidence)?;
                self.start(member);
            }
        }
        let is_of_archive = arguments.contains("--timeline");
        if is_of_archive {
            Rare::ArchiveRestored.reach()
        } else {
            Rare::SnapshotRestored.reach()
        }
        Ok(first.recovered)
    }

    /// Tells the checkers of the recovery, and starts the first member of the new cluster.
    fn start_first(&mut self, choice: &Choice, recovered: Recovered) -> Result<(), Violation> {
        let evidence = || format!("{choice:?} has given {recovered:?}");
        Property::Restorable.require(choice.revisions.contains(&recovered.kept), evidence)?;
        recovered.check_revisions(self.highest_seen())?;
        if recovered.is_bumped() {
            let mut history = self.nemesis.history.lock();
            history.events.begin_epoch(recovered.revision);
            history.compacted = recovered.revision;
        }
        self.start(choice.host);
        Ok(())
    }

    /// The clients hurry, so that they meet the member as soon as it serves.
    fn start(&mut self, member: usize) {
        let now = Instant::now();
        self.nemesis.history.pace.burst(now..now + BURST_AFTER_START);
        self.nemesis.cluster.members[member].start();
    }

    fn highest_seen(&self) -> i64 {
        let history = self.nemesis.history.lock();
        let responses = history.operations.iter().flat_map(|operation| &operation.response);
        responses.map(|response| response.revision).fold(history.events.last(), i64::max)
    }

    /// Reads the state at the bump. The new epoch of the event log begins with it.
    fn check_keys(&self, choice: &Choice, recovered: Recovered) -> Result<(), Violation> {
        let client = sampler::client(&self.nemesis.cluster.members[choice.host]);
        let condition = format!("the keys of {recovered:?}");
        let read = || sampler::read_keys(&client, recovered.revision).ok();
        let found = self.nemesis.wait(Property::Recovery, &condition, read)?;
        let events = &mut self.nemesis.history.lock().events;
        recovered.check_keys(choice.committed, &found, events)?;
        events.set_restored(found);
        Ok(())
    }

    /// Adds a stopped member as a learner through the member `via`, and waits until it votes.
    fn add(&mut self, new: usize, via: usize) -> Result<(), Violation> {
        let members = &self.nemesis.cluster.members;
        let url = members[new].advertised_peer_url().to_owned();
        let client = sampler::client(&members[via]);
        let listed =
            || client.members().ok()?.members.into_iter().find(|it| it.peer_urls == [&*url]);
        let etcdctl = Etcdctl::ours().with_default_timeouts().with_login(&members[via].login);
        let etcdctl = etcdctl.with_endpoints(&[&members[via].client_url]);
        let name = &members[new].name;
        let arguments = ["member", "add", name, "--learner", "--auto-promote", "--peer-urls", &url];
        self.nemesis.wait(Property::Recovery, "the addition of a learner", || {
            if !etcdctl.run(&arguments, "").status.success() {
                sleep(ADDITION_PAUSE);
            }
            listed()
        })?;
        self.etcdutl(new).empty(members[via].advertised_peer_url())?;
        self.start(new);
        let votes = || listed().filter(|member| !member.is_learner);
        self.nemesis.wait(Property::Recovery, "the promotion of a learner", votes).map(drop)
    }

    fn etcdutl(&self, host: usize) -> Etcdutl<'_> {
        Etcdutl { cluster: &self.nemesis.cluster, host }
    }
}

impl Choice {
    /// `applied` is what the host's member is known to have applied.
    fn advised(host: usize, Advice { revision, remedy }: Advice, applied: i64) -> Choice {
        let committed = if remedy == Remedy::Force { applied } else { i64::MAX };
        // An upload of a lost member may still arrive.
        Choice { host, remedy, revisions: revision..=i64::MAX, committed }
    }

    /// Checks that the copy is no worse than one which had this revision.
    fn require(&self, revision: i64) -> Result<(), Violation> {
        let evidence = || format!("{self:?} is advised, and another copy had revision {revision}");
        Property::Restorable.require(*self.revisions.start() >= revision, evidence)
    }
}

/// The last step of each recovery.
fn delete_replaced_data(member: &Member) {
    for entry in fs::read_dir(&member.data_dir).expect("the member runs").flatten() {
        if entry.file_name().to_string_lossy().starts_with("replaced-") {
            fs::remove_dir_all(entry.path()).expect("nothing uses the replaced data");
        }
    }
}
