//! Erases the type of the state machine, so that the consensus is compiled once, and not in each program.

use std::any::Any;

use etcd_budget::Budget;
use etcd_membership::Members;
use etcd_storage::Storage;

use crate::types::entry::proposals;
use crate::{
    Applied, Entry, RunningChecksum, StateHasher, StateMachine, StateMachineError, UsedFeatures,
};

/// A [`StateMachine::Reply`], or `()` if nobody awaits it.
pub(crate) struct AnyReply(pub(crate) Box<dyn Any + Send>);

pub(crate) type AnyMachine = Box<dyn StateMachine<Reply = AnyReply>>;

/// The functions of [`StateMachine`] that a trait object lacks.
#[derive(Clone, Copy)]
pub(crate) struct MachineFunctions {
    pub(crate) now_micros: fn() -> i64,
    pub(crate) needs_disk_space: fn(&[u8]) -> bool,
    pub(crate) may_overtake: fn(&[u8]) -> bool,
}

pub(crate) fn erase<M: StateMachine>(machine: M) -> (AnyMachine, MachineFunctions) {
    let functions = MachineFunctions {
        now_micros: M::now_micros,
        needs_disk_space: M::needs_disk_space,
        may_overtake: M::may_overtake,
    };
    (Box::new(Erased(machine)), functions)
}

/// Invariant: it passes on every method, also those with a default.
struct Erased<M>(M);

type Replies = Result<Vec<AnyReply>, StateMachineError>;

/// Allocates only for the replies that a caller on this member awaits.
fn boxed<R: Any + Send>(replies: Vec<R>, entries: &[Entry]) -> Vec<AnyReply> {
    let mut proposals = proposals(entries);
    let boxed = replies.into_iter().map(|reply| match proposals.next() {
        Some(proposal) if proposal.awaited => AnyReply(Box::new(reply)),
        _ => AnyReply(Box::new(())),
    });
    boxed.collect()
}

impl<M: StateMachine> StateMachine for Erased<M> {
    type Reply = AnyReply;

    fn storage(&self) -> &Storage {
        self.0.storage()
    }

    fn apply(&mut self, entries: &[Entry], applied: &Applied) -> Replies {
        Ok(boxed(self.0.apply(entries, applied)?, entries))
    }

    fn apply_timed(&mut self, entries: &[Entry], times: &[i64], applied: &Applied) -> Replies {
        Ok(boxed(self.0.apply_timed(entries, times, applied)?, entries))
    }

    fn used_features(&self) -> UsedFeatures {
        self.0.used_features()
    }

    fn budget(&self) -> Budget {
        self.0.budget()
    }

    fn checksum(&self) -> Option<RunningChecksum> {
        self.0.checksum()
    }

    fn hash_state(&self) -> Result<StateHasher, StateMachineError> {
        self.0.hash_state()
    }

    fn is_brief(&self, command: &[u8]) -> bool {
        self.0.is_brief(command)
    }

    fn members(&self) -> Members {
        self.0.members()
    }

    fn tracks_members(&self) -> bool {
        self.0.tracks_members()
    }

    fn hold(&mut self) {
        self.0.hold();
    }

    fn reload(&mut self) -> Result<(), StateMachineError> {
        self.0.reload()
    }
}
