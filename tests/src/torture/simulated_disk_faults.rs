//! The faults that only a simulated disk can have. A member then serves right data, repairs itself from its peers, or
//! stops and says why. The clients' checkers see whether the data are right, and whether a write was lost.

use std::fs;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::damage::{Damage, KINDS, Victim};
use super::disk::{Disk, Failures, Trouble};
use super::machines::Link;
use super::nemesis::Nemesis;
use super::rare::Rare;
use super::supervisor::{Fate, Supervisor, damaged_copy};
use super::violation::{Property, Violation};
use crate::Signal;

/// The most that a full disk has left: nothing, less than a flush, or enough for any of the levels of free space.
const FREE_BYTES: [u64; 4] = [0, 0, 1 << 20, 64 << 20];
const FAILURES_PER_MILLE: [u32; 3] = [20, 300, Failures::ALL];
const MAX_POWER_CUTS: usize = 4;
/// A flush changes a few names, and a start or the install of a Raft snapshot some dozens.
const CHANGES_BEFORE_HANGING: [u32; 2] = [8, 64];
/// A member looks each second whether a read has found damage, and a leader then hands over before it exits.
const TIME_TO_NOTICE: Duration = Duration::from_millis(1500);
const TIME_TO_MEET_DAMAGE: Duration = Duration::from_millis(300);
const FILES_ARE_THERE: &str = "the driver can read and write the member's files";

/// A fault of one member's disk. Each ends once that member serves again.
pub(super) struct DiskFault<'f> {
    supervisor: Supervisor<'f>,
    duration: Duration,
    random: &'f mut StdRng,
}

impl<'f> DiskFault<'f> {
    pub(super) fn new(
        nemesis: &'f mut Nemesis,
        target: usize,
        duration: Duration,
        random: &'f mut StdRng,
    ) -> DiskFault<'f> {
        DiskFault { supervisor: Supervisor::new(nemesis, target), duration, random }
    }

    /// Another program takes the free space. In half of the cases the member has to start on the full disk.
    pub(super) fn fill(mut self) -> Result<(), Violation> {
        let most = *FREE_BYTES.choose(self.random).expect("there are amounts");
        let free_bytes = self.random.random_range(0..=most);
        self.disk().begin(Trouble::Full { free_bytes });
        if self.random.random_ratio(1, 2) {
            self.supervisor.stop(Signal::KILL)?;
        }
        self.supervisor.keep_busy_for(self.duration)?;
        self.disk().repair();
        self.supervisor.keep_running_for(TIME_TO_NOTICE)?;
        self.supervisor.wait_until_serving()
    }

    /// Some calls fail. A later power cut shows whether the member has relied on a failed sync.
    pub(super) fn fail_calls(mut self) -> Result<(), Violation> {
        let failures = self.draw_failures();
        self.disk().begin(Trouble::Failing(failures));
        self.supervisor.keep_busy_for(self.duration)?;
        self.disk().repair();
        self.supervisor.wait_until_serving()?;
        let uptime = self.draw_part_of_duration();
        self.supervisor.keep_running_for(uptime)?;
        self.cut_power_silently()?;
        self.supervisor.wait_until_serving()?;
        // A read that fails twice counts as damage.
        if failures.reads > 0 {
            self.supervisor.delete_damaged_copy();
        }
        Ok(())
    }

    /// Cuts the power several times, also while the member starts or catches up. Its syncs hang before each cut, from
    /// some change of a name on. A cut at a random time would hardly ever fall between a rename and its sync.
    pub(super) fn cut_power_repeatedly(mut self) -> Result<(), Violation> {
        if self.supervisor.has_peers() && self.random.random_ratio(1, 2) {
            self.supervisor.stop(Signal::KILL)?;
            let nemesis = &self.supervisor.nemesis;
            nemesis.wait_for_revisions(i64::from(nemesis.plan.snapshot_count) * 2)?;
        }
        for _ in 0..self.random.random_range(1..=MAX_POWER_CUTS) {
            let most = *CHANGES_BEFORE_HANGING.choose(self.random).expect("there are counts");
            let after_changes = self.random.random_range(0..most);
            self.disk().begin(Trouble::Hanging { after_changes });
            let uptime = self.draw_part_of_duration();
            let nemesis = &mut *self.supervisor.nemesis;
            nemesis.cluster.members[self.supervisor.target].keep_running();
            nemesis.hold(uptime);
            // Nothing has failed, so the member must not exit.
            nemesis.check_all_but(&[])?;
            self.cut_power_silently()?;
        }
        Ok(())
    }

    /// Damages one file. If the member cannot repair that, the file gets its contents back, and nothing may be lost
    /// then: a member that refuses to start must have changed nothing.
    pub(super) fn damage(mut self) -> Result<(), Violation> {
        let Some(damage) = self.draw_damage()? else { return Ok(()) };
        self.outlast(&damage).map_err(|mut violation| {
            violation.evidence.insert_str(0, &format!("after {}: ", damage.description));
            violation
        })
    }

    fn disk(&self) -> &dyn Disk {
        &*self.supervisor.nemesis.disks[self.supervisor.target]
    }

    fn draw_part_of_duration(&mut self) -> Duration {
        self.duration.mul_f64(self.random.random())
    }

    /// Reads fail only beside peers, since a lone member that takes that for damage needs an operator.
    fn draw_failures(&mut self) -> Failures {
        let share = *FAILURES_PER_MILLE.choose(self.random).expect("there are shares");
        let error = if self.random.random_ratio(1, 3) { "ENOSPC" } else { "EIO" };
        // If all files failed each time, the log would nearly always be the first.
        let files = KINDS.get(self.random.random_range(0..=KINDS.len())).copied();
        let none =
            Failures { error, files: files.unwrap_or(Failures::NONE.files), ..Failures::NONE };
        let mut kinds = vec![Failures { writes: share, ..none }, Failures { syncs: share, ..none }];
        if self.supervisor.has_peers() {
            kinds.push(Failures { reads: share, ..none });
            kinds.push(Failures { reads: share, writes: share, syncs: share, ..none });
        }
        *kinds.choose(self.random).expect("there are kinds")
    }

    /// A host without power does not reset its connections.
    fn cut_power_silently(&mut self) -> Result<(), Violation> {
        let target = self.supervisor.target;
        let others = self.supervisor.nemesis.others(target);
        let links = Vec::from_iter(others.into_iter().flat_map(|it| [(it, target), (target, it)]));
        self.supervisor.nemesis.set_links(&links, Link::Cut);
        self.supervisor.stop(Signal::KILL)?;
        self.disk().restore_power();
        let downtime = self.draw_part_of_duration() / 2;
        self.supervisor.nemesis.hold(downtime);
        self.supervisor.nemesis.set_links(&links, Link::Open);
        Ok(())
    }

    /// The member runs on only after damage to a sector. Before that damage it is never killed, because a bad sector in
    /// the very last write then looks like an interrupted write.
    fn draw_damage(&mut self) -> Result<Option<Damage>, Violation> {
        // After a kill, only the log has the last writes.
        let signal = if self.random.random() { Signal::KILL } else { Signal::TERM };
        let damage = match self.random.random_range(0..6) {
            0 => {
                let older = self.while_paused(DiskFault::draw_victim);
                self.supervisor.keep_busy_for(self.duration)?;
                self.supervisor.stop(signal)?;
                return Ok(older.put_back().expect(FILES_ARE_THERE));
            }
            1 => {
                self.supervisor.stop(signal)?;
                self.draw_victim().damage_file(self.random).expect(FILES_ARE_THERE)
            }
            2 | 3 => {
                self.supervisor.stop(Signal::TERM)?;
                self.damage_sector()
            }
            _ => self.while_paused(DiskFault::damage_sector),
        };
        Ok(Some(damage))
    }

    fn while_paused<T>(&mut self, work: fn(&mut Self) -> T) -> T {
        self.supervisor.member().process().signal(Signal::STOP);
        let done = work(self);
        self.supervisor.member().process().signal(Signal::CONT);
        done
    }

    fn draw_victim(&mut self) -> Victim {
        let directory = self.supervisor.member().data_dir.join("member");
        Victim::draw(&directory, self.random).expect(FILES_ARE_THERE)
    }

    fn damage_sector(&mut self) -> Damage {
        let victim = self.draw_victim();
        let disk = &*self.supervisor.nemesis.disks[self.supervisor.target];
        victim.damage_sector(disk, self.random).expect(FILES_ARE_THERE)
    }

    fn outlast(&mut self, damage: &Damage) -> Result<(), Violation> {
        if self.supervisor.member().is_started() {
            self.supervisor.keep_busy_for(self.duration)?;
            self.supervisor.stop(Signal::TERM)?;
        }
        let mut fate = self.supervisor.wait_for_fate()?;
        if fate == Fate::Serves {
            self.supervisor.keep_busy_for(TIME_TO_MEET_DAMAGE)?;
            self.compare_hashes()?;
            self.supervisor.keep_running_for(TIME_TO_NOTICE)?;
            fate = self.supervisor.wait_for_fate()?;
        }
        // Damage that stayed would add up with that of other members, until no quorum is intact.
        let may_be_latent =
            damage.may_be_latent() && !damaged_copy(self.supervisor.member()).exists();
        if fate != Fate::Serves || may_be_latent {
            self.supervisor.stop(Signal::TERM)?;
            damage.undo().expect(FILES_ARE_THERE);
            if fate != Fate::Serves {
                Rare::RefusalToStart.reach();
                // The member need not have marked its data.
                let _ = fs::remove_file(self.supervisor.member().data_dir.join("member/damaged"));
            }
            self.supervisor.wait_until_serving()?;
        }
        self.supervisor.delete_damaged_copy();
        Ok(())
    }

    /// Lets the member read all its revisions. It may fail to, but must not get other ones than a peer.
    fn compare_hashes(&self) -> Result<(), Violation> {
        let Supervisor { nemesis, target, .. } = &self.supervisor;
        let revision = nemesis.history.lock().events.last();
        let hash = |member: usize| nemesis.cluster.members[member].client().hash_kv(revision).ok();
        let own = hash(*target);
        let peers = nemesis.others(*target).first().copied().and_then(hash);
        let Some((own, peers)) = own.zip(peers) else { return Ok(()) };
        let is_comparable = own.compact_revision == peers.compact_revision;
        Property::Agreement.require(!is_comparable || own.hash == peers.hash, || {
            format!("the hashes at revision {revision} are {own:?} and {peers:?}")
        })
    }
}
