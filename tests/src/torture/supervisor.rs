//! Restarts a member whose disk has a fault, and checks each of its exits.

use std::fs;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::nemesis::{Nemesis, TIMEOUT};
use super::rare::Rare;
use super::violation::{Property, Violation};
use crate::client::Consistency;
use crate::{Member, Signal};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const RESTART_DELAY: Duration = Duration::from_millis(600);
/// The clients work at full speed for this long, so that the member uses its disk in many ways.
const LONGEST_BURST: Duration = Duration::from_secs(2);
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// The first start may only mark the data as damaged, so one refusal is not final.
const FINAL_REFUSALS: usize = 2;

/// Parts of the line with which a member exits.
const FATAL: &str = "the member cannot run";
const DAMAGED: &str = "is damaged";
const HAS_NO_PEERS: &str = "nothing was changed";
const WAS_DAMAGED_BEFORE: &str = "found damaged before";

/// Where a member moves its damaged data when it repairs itself.
pub(super) fn damaged_copy(member: &Member) -> PathBuf {
    member.data_dir.join("member.damaged")
}

/// What has become of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Fate {
    Serves,
    /// It exits at each start, with this line.
    Refuses(String),
}

/// The supervisor and the operator of one member. The exit of any other member is a violation.
pub(super) struct Supervisor<'n> {
    pub(super) nemesis: &'n mut Nemesis,
    pub(super) target: usize,
    /// The lines of the last starts that have failed in a row.
    refusals: Vec<String>,
    restart_at: Instant,
}

impl<'n> Supervisor<'n> {
    pub(super) fn new(nemesis: &'n mut Nemesis, target: usize) -> Supervisor<'n> {
        Supervisor { nemesis, target, refusals: Vec::new(), restart_at: Instant::now() }
    }

    pub(super) fn member(&self) -> &Member {
        &self.nemesis.cluster.members[self.target]
    }

    /// Whether the others have a quorum without this member, so that it can copy their data.
    pub(super) fn has_peers(&self) -> bool {
        self.nemesis.plan.members >= 3
    }

    /// Keeps the member running for `duration`, while the clients work at full speed at first.
    pub(super) fn keep_busy_for(&mut self, duration: Duration) -> Result<(), Violation> {
        let start = Instant::now();
        self.nemesis.history.pace.burst(start..start + duration.min(LONGEST_BURST));
        self.keep_running_for(duration)
    }

    /// Keeps the member running for `duration`.
    pub(super) fn keep_running_for(&mut self, duration: Duration) -> Result<(), Violation> {
        let start = Instant::now();
        loop {
            self.restart_if_due();
            sleep(POLL_INTERVAL.min(duration.saturating_sub(start.elapsed())));
            self.nemesis.check_all_but(&[self.target])?;
            self.check_exit()?;
            if start.elapsed() >= duration {
                return Ok(());
            }
        }
    }

    /// Keeps the member running until it serves a linearizable read, or its refusal to start is final.
    pub(super) fn wait_for_fate(&mut self) -> Result<Fate, Violation> {
        self.refusals.clear();
        let deadline = Instant::now() + TIMEOUT;
        loop {
            self.keep_running_for(POLL_INTERVAL)?;
            if let Some(line) = self.final_refusal() {
                return Ok(Fate::Refuses(line.clone()));
            }
            if self.serves() {
                return Ok(Fate::Serves);
            }
            Property::Recovery.require(Instant::now() < deadline, || {
                let name = &self.member().name;
                format!(
                    "waited {TIMEOUT:?} for {name}; its last refusal: {:?}",
                    self.refusals.last()
                )
            })?;
        }
    }

    /// For a disk that works, and has all that the member has synced.
    pub(super) fn wait_until_serving(&mut self) -> Result<(), Violation> {
        match self.wait_for_fate()? {
            Fate::Serves => Ok(()),
            Fate::Refuses(line) => {
                let evidence =
                    format!("{} does not start on an intact disk: {line}", self.member().name);
                Err(Property::Durability.violated(evidence))
            }
        }
    }

    /// Stops the member if it runs. The next wait starts it.
    pub(super) fn stop(&mut self, signal: Signal) -> Result<(), Violation> {
        self.check_exit()?;
        if self.member().is_started() {
            self.nemesis.stop(&[self.target], signal, Duration::ZERO);
        }
        self.restart_at = Instant::now();
        Ok(())
    }

    /// Deletes the data that the member has set aside, as the manual says. Until then it does not repair itself again.
    pub(super) fn delete_damaged_copy(&self) {
        let copy = damaged_copy(self.member());
        if copy.exists() {
            Rare::RepairFromPeers.reach();
            fs::remove_dir_all(copy).expect("the copy can be deleted");
        }
    }

    fn restart_if_due(&mut self) {
        if !self.member().is_started() && Instant::now() >= self.restart_at {
            self.nemesis.cluster.members[self.target].start();
        }
    }

    fn serves(&self) -> bool {
        let member = self.member();
        let read =
            || member.client().with_deadline(READ_TIMEOUT).get("any", Consistency::Linearizable);
        member.is_started() && member.is_ready() && read().is_ok()
    }

    /// A member with peers must repair all that it reports as damage, once it reaches them.
    fn final_refusal(&self) -> Option<&String> {
        let line = self.refusals.last().filter(|_| self.refusals.len() >= FINAL_REFUSALS)?;
        let must_repair =
            self.has_peers() && line.contains(DAMAGED) && !line.contains(HAS_NO_PEERS);
        (!must_repair).then_some(line)
    }

    /// If the member has exited, it must have failed in order, with a line that names a path on its disk.
    fn check_exit(&mut self) -> Result<(), Violation> {
        let member = &mut self.nemesis.cluster.members[self.target];
        if !member.is_started() || !member.process().has_exited() {
            return Ok(());
        }
        let has_served = member.is_ready();
        let mut process = member.take_process();
        let status = process.wait_for_exit();
        let lines = process.lines();
        let directory = member.data_dir.display().to_string();
        let line = lines.iter().rfind(|line| line.contains(FATAL)).or(lines.last());
        let line = line.cloned().unwrap_or_default();
        let says_why =
            status.code() == Some(1) && line.contains(FATAL) && line.contains(&directory);
        Property::ExplainedExit
            .require(says_why, || format!("{}: {status}: {line}", member.name))?;
        if line.contains(WAS_DAMAGED_BEFORE) {
            self.delete_damaged_copy();
        }
        if has_served {
            self.refusals.clear();
        } else {
            self.refusals.push(line);
        }
        self.restart_at = Instant::now() + RESTART_DELAY;
        Ok(())
    }
}
