//! The interface of the replicated state.

pub(crate) mod hooks;
pub(crate) mod checksum;
pub(crate) mod erased;
pub(crate) mod state_hash;
pub(crate) mod pending_reads;
pub(crate) mod waiters;
pub(crate) mod adapter;
pub(crate) mod replay;

use etcd_budget::Budget;
use etcd_membership::Members;
use etcd_storage::{Batch, Storage};

use self::checksum::RunningChecksum;
use crate::{Applied, Entry, UsedFeatures};

/// An error of a state machine. The process must end, or members would diverge.
pub type StateMachineError = Box<dyn std::error::Error + Send + Sync>;

/// Hashes a state in steps, each of which may block for a moment. Returns the hash at the last step.
pub type StateHasher = Box<dyn FnMut() -> Result<Option<u32>, StateMachineError> + Send>;

/// The replicated state. The same entries must lead to the same state on every member, so it must not depend on
/// clocks, random numbers or the iteration order of hash maps.
pub trait StateMachine: Send + Sync + 'static {
    /// The result of a command, for its caller.
    type Reply: Send + 'static;

    /// The storage of the state. Raft flushes, copies and replaces the state through it.
    fn storage(&self) -> &Storage;

    /// Applies committed entries in order, and returns one reply for each [`Proposal`], in order. Must commit all their
    /// changes to [`storage`] in one batch. The storage adds the applied position to that batch if this thread commits
    /// it. Another thread must call [`Applied::save`] itself.
    ///
    /// [`storage`]: StateMachine::storage
    /// [`Proposal`]: crate::Proposal
    fn apply(
        &mut self,
        entries: &[Entry],
        applied: &Applied,
    ) -> Result<Vec<Self::Reply>, StateMachineError>;

    /// Like [`apply`](StateMachine::apply), with the [time](StateMachine::now_micros) of each entry; zero if it has
    /// none. The times are the same on every member, but they step back with the leaders' clocks. A leader that
    /// sees a jump appends two entries without commands, which date one instant by the clock before and after it.
    fn apply_timed(
        &mut self,
        entries: &[Entry],
        times_micros: &[i64],
        applied: &Applied,
    ) -> Result<Vec<Self::Reply>, StateMachineError> {
        let _ = times_micros;
        self.apply(entries, applied)
    }

    /// The Unix time that a leader writes into an entry of commands. By default zero, for none.
    fn now_micros() -> i64
    where
        Self: Sized,
    {
        0
    }

    /// The memory budget that counts what a leader holds for other members. By default one without limits.
    fn budget(&self) -> Budget {
        Budget::default()
    }

    /// For the server: the features of its state that an earlier release lacks. Members of such a release are refused.
    #[doc(hidden)]
    fn used_features(&self) -> UsedFeatures {
        UsedFeatures::default()
    }

    /// The checksum to which the state machine adds each entry, and which it saves in each batch. By default it keeps
    /// none, and members compare nothing.
    fn checksum(&self) -> Option<RunningChecksum> {
        None
    }

    /// Begins to hash the state as it is now, for the [checksum](StateMachine::checksum) of members that started theirs
    /// at different entries. Later entries are applied between the steps, and must not change the result. By default
    /// the hash is zero, so only those entries are compared.
    fn hash_state(&self) -> Result<StateHasher, StateMachineError> {
        Ok(Box::new(|| Ok(Some(0))))
    }

    /// Whether a command is always applied within microseconds. A few such commands are applied on the thread of the
    /// consensus, which saves two switches between threads. Others would delay heartbeats there.
    fn is_brief(&self, command: &[u8]) -> bool {
        let _ = command;
        false
    }

    /// Whether a command may make the state larger. A leader whose disk is nearly full refuses such commands.
    fn needs_disk_space(command: &[u8]) -> bool
    where
        Self: Sized,
    {
        let _ = command;
        true
    }

    /// Whether a small command may enter the log before earlier proposals that wait in a long queue. By default none may.
    fn may_overtake(command: &[u8]) -> bool
    where
        Self: Sized,
    {
        let _ = command;
        false
    }

    /// The members after the applied entries, for [`Raft::members`](crate::Raft::members), which adds the removed ones.
    /// Called at the start, and after entries that change the members. By default the members of the log.
    fn members(&self) -> Members {
        let applied = Applied::load(self.storage()).unwrap_or_default();
        applied.membership.to_members()
    }

    /// Whether [`members`](StateMachine::members) has all removed ids, and client URLs for each member that has run.
    /// By default it need not, and this crate records both. Lost data are detected only with that knowledge.
    fn tracks_members(&self) -> bool {
        false
    }

    /// Called before the storage gets the state of a snapshot. Readers must see the old state until
    /// [`reload`](StateMachine::reload) has loaded the new one.
    fn hold(&mut self) {}

    /// Called when the storage has the state of a snapshot. Must replace everything that was loaded from the old one.
    fn reload(&mut self) -> Result<(), StateMachineError>;
}

/// Applies entries, and has `applied` committed together with their changes.
pub(crate) fn apply_and_save<M: StateMachine + ?Sized>(
    machine: &mut M,
    entries: &[Entry],
    times_micros: &[i64],
    applied: &Applied,
) -> Result<Vec<M::Reply>, StateMachineError> {
    let mut position = Batch::new();
    applied.save(&mut position);
    let storage = machine.storage().clone();
    storage
        .internals()
        .commit_with(position, || machine.apply_timed(entries, times_micros, applied))
}
