//! Wraps the state machine to give it a clock, and to record when traced commands are applied.

use std::time::SystemTime;

use etcd_apply::{Applier, Reply};
use etcd_budget::Budget;
use etcd_membership::Members;
use etcd_raft::{Applied, Entry, Payload, RunningChecksum, StateMachine, StateMachineError};
use etcd_spans::{ApplyTimes, Spans};
use etcd_storage::Storage;

/// An [`Applier`] that records when it has applied the commands of traced requests.
pub(crate) struct TracedApplier {
    applier: Applier,
    /// Passes the times on to the traces; `None` if tracing is disabled.
    applies: Option<ApplyTimes>,
}

impl TracedApplier {
    pub(crate) fn new(applier: Applier, spans: Option<&Spans>) -> TracedApplier {
        TracedApplier { applier, applies: spans.map(|spans| spans.applies().clone()) }
    }
}

#[warn(clippy::missing_trait_methods, reason = "a default would hide the method of the applier")]
impl StateMachine for TracedApplier {
    type Reply = Reply;

    fn storage(&self) -> &Storage {
        self.applier.storage()
    }

    fn budget(&self) -> Budget {
        self.applier.budget()
    }

    fn apply(
        &mut self,
        entries: &[Entry],
        applied: &Applied,
    ) -> Result<Vec<Reply>, StateMachineError> {
        self.apply_timed(entries, &[], applied)
    }

    fn now_micros() -> i64 {
        SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_micros() as i64)
    }

    fn apply_timed(
        &mut self,
        entries: &[Entry],
        times_micros: &[i64],
        applied: &Applied,
    ) -> Result<Vec<Reply>, StateMachineError> {
        let mut apply = || self.applier.apply_timed(entries, times_micros, applied);
        let Some(applies) = &self.applies else { return apply() };
        let started = SystemTime::now();
        let replies = apply();
        // Must come before the replies are sent, as their receivers read the times.
        applies.note(entries.iter().flat_map(awaited), started, SystemTime::now());
        replies
    }

    fn checksum(&self) -> Option<RunningChecksum> {
        self.applier.checksum()
    }

    fn is_brief(&self, command: &[u8]) -> bool {
        self.applier.is_brief(command)
    }

    fn needs_disk_space(command: &[u8]) -> bool {
        Applier::needs_disk_space(command)
    }

    fn may_overtake(command: &[u8]) -> bool {
        Applier::may_overtake(command)
    }

    fn members(&self) -> Members {
        self.applier.members()
    }

    fn hold(&mut self) {
        self.applier.hold();
    }

    fn reload(&mut self) -> Result<(), StateMachineError> {
        self.applier.reload()
    }
}

/// The ids of the commands in an entry for which a caller on this member waits.
fn awaited(entry: &Entry) -> impl Iterator<Item = u64> {
    let proposals = match &entry.payload {
        Payload::Commands(proposals) => &proposals[..],
        Payload::Blank | Payload::Membership(_) => &[],
    };
    proposals.iter().filter(|proposal| proposal.awaited).map(|proposal| proposal.id)
}
