//! Adapts a state machine to openraft.

use etcd_proto::raftpb::ProposalBatch;
use std::sync::Arc;
use std::time::SystemTime;
use std::{io, vec};

use etcd_membership::{Member, Members};
use futures_util::{Stream, StreamExt};
use openraft::storage::{ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use prost::Message as _;
use tokio::sync::watch;

use crate::log::retention_pins::RetentionPins;
use crate::log::store::LogStore;
use crate::peers::snapshot::{ScratchDirectory, Snapshot, SnapshotFiles};
use crate::runtime::first_error::FirstError;
use crate::runtime::tasks::{TaskGuard, Tasks};
use crate::state_machine::apply_and_save;
use crate::state_machine::checksum::restarts_checksum;
use crate::state_machine::erased::AnyMachine;
use crate::state_machine::state_hash;
use crate::state_machine::waiters::{ReplySender, Waiters};
use crate::types::entry::proposals;
use crate::types::openraft_types::{
    LogId, RaftEntry, RaftPayload, SnapshotMeta, StoredMembership, TypeConfig,
};
use crate::{Applied, Entry, Membership, Metrics, OnApplied, Payload, Position, Proposal};

/// The most entries of a batch.
const APPLY_ENTRIES: usize = 64;
/// The most brief commands that are applied on the thread of the consensus.
const INLINE_APPLY_COMMANDS: usize = 16;
/// The most bytes of these commands.
const INLINE_APPLY_BYTES: usize = 64 << 10;

/// Openraft with this adapter.
pub(crate) type OpenRaft = openraft::Raft<TypeConfig, StateMachineAdapter>;

/// Applies openraft's entries to a state machine, and sends the replies to their callers.
pub(crate) struct StateMachineAdapter {
    /// Invariant: `None` only while a batch is applied or a snapshot installed on another thread, or if that
    /// panicked.
    runner: Option<Box<MachineRunner>>,
    log: LogStore,
    tasks: Tasks,
    /// Whether openraft has asked for the current snapshot before.
    was_snapshot_requested: bool,
}

/// The state machine with what it takes to apply entries. It moves to other threads as a whole.
pub(crate) struct MachineRunner {
    pub(crate) machine: AnyMachine,
    pub(crate) applied: Applied,
    pub(crate) waiters: Arc<Waiters>,
    pub(crate) published: PublishedState,
    pub(crate) first_error: FirstError,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) on_applied: Option<OnApplied>,
    pub(crate) guard: TaskGuard,
}

/// The applied position and members, for the other tasks.
pub(crate) struct PublishedState {
    position: watch::Sender<Position>,
    /// Sent before the position of the entry that changes them.
    members: watch::Sender<Arc<Members>>,
}

impl PublishedState {
    /// Publishes the state at the start. Returns the receivers of what follows.
    pub(crate) fn new(
        applied: &Applied,
        machine: &AnyMachine,
    ) -> (PublishedState, watch::Receiver<Position>, watch::Receiver<Arc<Members>>) {
        let (position, position_receiver) = watch::channel(applied.position);
        let (members, members_receiver) = watch::channel(Arc::new(members_of(machine, applied)));
        (PublishedState { position, members }, position_receiver, members_receiver)
    }
}

/// The members of a state machine, with the removed ones that this crate has recorded.
fn members_of(machine: &AnyMachine, applied: &Applied) -> Members {
    let mut members = machine.members();
    for id in &applied.removed {
        // Both fail only if the state machine has recorded the removal too.
        let _ = members.add(Member::unstarted(*id, Vec::new()), 0);
        let _ = members.remove(*id);
    }
    members
}

impl StateMachineAdapter {
    pub(crate) fn new(runner: MachineRunner, log: LogStore, tasks: Tasks) -> StateMachineAdapter {
        StateMachineAdapter {
            runner: Some(Box::new(runner)),
            log,
            tasks,
            was_snapshot_requested: false,
        }
    }

    fn runner(&mut self) -> &mut MachineRunner {
        self.runner
            .as_mut()
            .expect("openraft makes one call after the other, and none after an error")
    }

    /// Applies a few brief commands on this thread, which sends heartbeats, and many on the runtime of the callers
    /// that they wake. What may take long or wait for the disk runs on a thread of its own, so no request waits for
    /// it.
    async fn apply_batch(&mut self, batch: ApplyBatch) -> io::Result<()> {
        let runner = self.runner();
        let is_brief =
            batch.is_brief(&runner.machine) && !runner.machine.storage().internals().is_flushing();
        if is_brief && batch.is_small() {
            return runner.apply(batch).map_err(|error| runner.first_error.record(error));
        }
        let mut runner = self.take_runner();
        let work = move || {
            let result = runner.apply(batch);
            if !is_brief {
                runner.publish_started_members();
            }
            (runner, result)
        };
        let (runner, result) = match is_brief {
            true => self.tasks.run_on_callers(work).await?,
            false => self.tasks.run_blocking(work).await?,
        };
        self.put_runner_back(runner, result)
    }

    /// Starts the hash of the state after the last applied entry. Only its first step delays further entries.
    async fn begin_state_hash(&mut self) -> io::Result<()> {
        let Some(checksum) = self.runner().machine.checksum() else { return Ok(()) };
        let runner = self.take_runner();
        let start = runner.applied.position.index;
        let begun = self.tasks.run_blocking(move || (runner.machine.hash_state(), runner));
        let (hasher, runner) = begun.await?;
        self.tasks.spawn(state_hash::run(checksum, start, hasher, self.tasks.clone()));
        self.put_runner_back(runner, Ok(()))
    }

    fn take_runner(&mut self) -> Box<MachineRunner> {
        self.runner.take().expect("openraft makes one call after the other")
    }

    /// Takes the runner back from another thread, with the result of its work there.
    fn put_runner_back(
        &mut self,
        runner: Box<MachineRunner>,
        result: io::Result<()>,
    ) -> io::Result<()> {
        let runner = self.runner.insert(runner);
        result.map_err(|error| runner.first_error.record(error))
    }
}

impl MachineRunner {
    fn meta(&self) -> SnapshotMeta {
        SnapshotMeta {
            last_log_id: self.applied.position.log_id(),
            last_membership: self.applied.membership.to_stored(),
        }
    }

    /// Publishes the applied position, and completes the reads that waited for it.
    fn publish_position(&self) {
        self.published.position.send_replace(self.applied.position);
        self.waiters.reads.complete(self.applied.position.index);
    }

    fn publish_members(&self) {
        self.published.members.send_replace(Arc::new(members_of(&self.machine, &self.applied)));
    }

    /// Publishes the members if one has published its client URLs for the first time, which shows that it has run.
    fn publish_started_members(&self) {
        let unstarted =
            |members: &Members| members.iter().filter(|it| it.client_urls.is_empty()).count();
        let before = unstarted(&self.published.members.borrow());
        if before > 0
            && let members = members_of(&self.machine, &self.applied)
            && unstarted(&members) < before
        {
            self.published.members.send_replace(Arc::new(members));
        }
    }

    fn apply(&mut self, batch: ApplyBatch) -> io::Result<()> {
        let ApplyBatch { mut entries, times_micros, responders } = batch;
        if !self.machine.tracks_members() {
            self.applied.record_removals(&entries);
        }
        self.applied.advance(&entries);
        let callers = self.waiters.take(proposals(&entries).map(|proposal| proposal.id));
        mark_awaited(&mut entries, &callers);
        let observer = self.on_applied.as_ref().map(|observer| (observer, SystemTime::now()));
        let replies = apply_and_save(&mut *self.machine, &entries, &times_micros, &self.applied);
        if let Some((observer, started)) = observer {
            observer(&entries, started);
        }
        let replies = replies.map_err(io::Error::other)?;
        let expected = callers.len();
        if replies.len() != expected {
            let message = format!("{} replies to {expected} commands", replies.len());
            return Err(io::Error::other(message));
        }
        if self.applied.membership.position.index > self.applied.previous.index {
            self.publish_members();
        }
        self.publish_position();
        for (caller, reply) in callers.into_iter().zip(replies) {
            // The caller may be gone.
            caller.map(|caller| caller.send(Ok(reply)));
        }
        for responder in responders {
            responder.send(());
        }
        Ok(())
    }

    fn install(&mut self, meta: &SnapshotMeta, directory: &ScratchDirectory) -> io::Result<()> {
        let metrics = self.metrics.clone();
        let _installing = metrics.installing.hold();
        tracing::info!(
            current_applied_index = self.applied.position.index,
            incoming_leader_snapshot_index = Position::of(meta.last_log_id).index,
            "applying snapshot"
        );
        self.machine.hold();
        self.machine.storage().install(directory.path())?;
        self.machine.reload().map_err(io::Error::other)?;
        self.applied = Applied::load(self.machine.storage()).map_err(io::Error::other)?;
        if self.applied.position.log_id() != meta.last_log_id {
            let message = format!("a snapshot of {:?} holds {}", meta, self.applied.position);
            return Err(io::Error::other(message));
        }
        self.publish_members();
        let index = self.applied.position.index;
        self.waiters.snapshot_installed(index);
        self.publish_position();
        tracing::info!(index, term = self.applied.position.term, "applied snapshot");
        Ok(())
    }
}

/// Entries that are applied together, with openraft's responders for some of them.
struct ApplyBatch {
    entries: Vec<Entry>,
    times_micros: Vec<i64>,
    responders: Vec<ApplyResponder<TypeConfig>>,
}

impl ApplyBatch {
    /// Takes the entries up to the first one at which the checksums start again, and their responders from `queued`.
    fn new(
        entries: Vec<RaftEntry>,
        queued: &mut vec::IntoIter<EntryResponder<TypeConfig>>,
    ) -> io::Result<ApplyBatch> {
        let mut batch = ApplyBatch {
            entries: Vec::with_capacity(entries.len()),
            times_micros: Vec::with_capacity(entries.len()),
            responders: Vec::new(),
        };
        for (entry, (_, responder)) in entries.into_iter().zip(queued) {
            batch.responders.extend(responder);
            let (entry, time_micros) = entry_from_openraft(entry)?;
            batch.entries.push(entry);
            batch.times_micros.push(time_micros);
            if batch.ends_with_restart() {
                break;
            }
        }
        Ok(batch)
    }

    fn ends_with_restart(&self) -> bool {
        self.entries.last().is_some_and(restarts_checksum)
    }

    /// Whether it has only commands that are applied within microseconds.
    fn is_brief(&self, machine: &AnyMachine) -> bool {
        let is_commands = |entry: &Entry| matches!(entry.payload, Payload::Commands(_));
        self.entries.iter().all(is_commands)
            && proposals(&self.entries).all(|proposal| machine.is_brief(&proposal.command))
    }

    /// Whether it has few commands of few bytes.
    fn is_small(&self) -> bool {
        let bytes = proposals(&self.entries).map(|proposal| proposal.command.len());
        proposals(&self.entries).nth(INLINE_APPLY_COMMANDS).is_none()
            && bytes.sum::<usize>() <= INLINE_APPLY_BYTES
    }
}

fn mark_awaited<R>(entries: &mut [Entry], callers: &[Option<ReplySender<R>>]) {
    let mut callers = callers.iter();
    for entry in entries {
        if let Payload::Commands(proposals) = &mut entry.payload {
            for (proposal, caller) in proposals.iter_mut().zip(&mut callers) {
                proposal.awaited = caller.is_some();
            }
        }
    }
}

/// Converts an entry for the state machine, and returns its time.
pub(crate) fn entry_from_openraft(entry: RaftEntry) -> io::Result<(Entry, i64)> {
    let mut time_micros = 0;
    let position = Position::of(Some(entry.log_id));
    let payload = match entry.payload {
        RaftPayload::Blank => Payload::Blank,
        RaftPayload::Membership(membership) => {
            Payload::Membership(Membership::from_openraft(position, &membership))
        }
        RaftPayload::Normal(commands) => {
            let batch = ProposalBatch::decode(commands.0).map_err(io::Error::other)?;
            time_micros = batch.time_micros;
            let proposals = batch.proposals.into_iter().map(|proposal| Proposal {
                id: proposal.id,
                command: proposal.command,
                awaited: false,
            });
            Payload::Commands(proposals.collect())
        }
    };
    Ok((Entry { position, payload }, time_micros))
}

impl RaftStateMachine<TypeConfig> for StateMachineAdapter {
    type SnapshotData = SnapshotFiles;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let applied = &self.runner().applied;
        Ok((applied.position.log_id(), applied.membership.to_stored()))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + Send,
    {
        let mut batches = entries.ready_chunks(APPLY_ENTRIES);
        while let Some(batch) = batches.next().await {
            let mut queued = batch.into_iter().collect::<Result<Vec<_>, _>>()?.into_iter();
            while let Some(first) = queued.as_slice().first().map(|(it, _)| it.log_id.index) {
                // The queued entries lack their commands: see `LogStore::entries_stream`.
                let read =
                    self.log.read_committed_entries(first..first + queued.len() as u64).await;
                let batch = read.and_then(|entries| ApplyBatch::new(entries, &mut queued));
                let batch = batch.map_err(|error| self.runner().first_error.record(error))?;
                let restarts_checksum = batch.ends_with_restart();
                self.apply_batch(batch).await?;
                if restarts_checksum {
                    self.begin_state_hash().await?;
                }
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let retention_pins = self.log.retention_pins().clone();
        let runner = self.runner();
        Builder {
            storage: runner.machine.storage().clone(),
            meta: runner.meta(),
            retention_pins,
            first_error: runner.first_error.clone(),
            _guard: runner.guard.clone(),
            tasks: self.tasks.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotFiles,
    ) -> Result<(), io::Error> {
        // At the start openraft installs this member's own snapshot: its state is in place already.
        let SnapshotFiles::Received(directory) = snapshot else { return Ok(()) };
        let mut runner = self.take_runner();
        let meta = meta.clone();
        // Loading a large state takes seconds. Meanwhile this member must respond to heartbeats.
        let working = self.tasks.run_blocking(move || {
            let result = runner.install(&meta, &directory);
            (runner, result)
        });
        let (runner, result) = working.await?;
        self.put_runner_back(runner, result)
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        // At a start openraft first looks for a snapshot that is newer than the state. There is none,
        // and a flush would delay the start by several syncs.
        let is_first = !std::mem::replace(&mut self.was_snapshot_requested, true);
        if is_first || self.runner().applied.position.index == 0 {
            return Ok(None);
        }
        // Openraft may purge the log up to this snapshot, so the state must be flushed first: after a start it has
        // replayed entries that are in no file yet.
        self.get_snapshot_builder().await.build_snapshot().await.map(Some)
    }
}

/// Takes a snapshot: it flushes the state as it was when the builder was created. The state itself is the snapshot,
/// so the log before it may be purged.
pub(crate) struct Builder {
    storage: etcd_storage::Storage,
    meta: SnapshotMeta,
    retention_pins: RetentionPins,
    first_error: FirstError,
    tasks: Tasks,
    _guard: TaskGuard,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotFiles;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        // Pin the log before the flush, which may take long.
        let last = self.meta.last_log_id.map_or(0, |log_id| log_id.index);
        let pin = self.retention_pins.pin(last);
        tracing::info!(local_member_applied_index = last, "triggering snapshot");
        let storage = self.storage.clone();
        // The flush goes on if openraft's task is cancelled.
        let flushed =
            self.tasks.run_blocking(move || storage.flush().map(|()| storage.sizes())).await?;
        let sizes = flushed.map_err(|error| self.first_error.record(error))?;
        self.retention_pins.set_state_bytes(sizes.total);
        let position = Position::of(self.meta.last_log_id);
        let (index, term) = (position.index, position.term);
        tracing::info!(snapshot_index = index, index, term, "saved snapshot to disk");
        Ok(Snapshot { meta: self.meta.clone(), snapshot: SnapshotFiles::Deferred(pin) })
    }
}
