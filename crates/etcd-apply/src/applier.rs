//! The state machine, which executes committed commands in batches.

mod slow_log;
mod keyspaces;
mod clock;
mod state_machine;
#[cfg(test)]
mod lease_tests;
#[cfg(test)]
mod auth_tests;
#[cfg(test)]
mod owner_tests;
#[cfg(test)]
mod keyspace_tests;
#[cfg(test)]
mod quota_tests;
#[cfg(test)]
mod txn_tests;
#[cfg(test)]
mod watch_tests;
#[cfg(test)]
mod nesting_tests;
#[cfg(test)]
mod author_tests;
#[cfg(test)]
mod checksum_tests;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use etcd_auth::{Auth, Identity, Store};
use etcd_budget::Budget;
use etcd_journal::{Journal, JournalWriter};
use etcd_lease::{Clock, Lessor};
use etcd_metrics::Stopwatch;
use etcd_mvcc::{Mvcc, Writer};
use etcd_nesting::with_stack;
use etcd_proto::backuppb::Point;
use etcd_proto::etcdserverpb::{
    AlarmResponse, AlarmType, CompactionResponse, DeleteRangeRequest, LeaseGrantRequest,
    LeaseRevokeResponse, TxnRequest,
};
use etcd_proto::historypb::Author;
use etcd_raft::{Applied, Entry, Membership, Payload, Position, Proposal, RunningChecksum};
use etcd_storage::{Batch, Storage};
use etcd_watch::EventBatch;
use prost::Message as _;

use crate::auth::AuthCommand;
use crate::auth::log::AuthLog;
use crate::authors::field::take_author;
use crate::authors::log_clock::LogClock;
use crate::authors::row::Authorship;
use crate::authors::writer::AuthorWriter;
use crate::command::Command;
use crate::command::alarm_checks::check_alarms;
use crate::command::permission_checks::PermissionChecks;
use crate::kv::caller_keyspace::CallerKeyspace;
use crate::kv::execute::{self, ResponseUse};
use crate::kv::leased_txn::{LeasedTxn, QuotaCheck};
use crate::kv::range;
use crate::kv::result_pages::{Delivery, PagedResults, Selections};
use crate::tenants::tracker::QuotaTracker;
use crate::{
    Cluster, CommandResponse, Error, Kind, Outcome, Refusal, Reply, Views, leases, outcome,
};

/// About how many bytes a put takes in a batch beside its command.
const RECORD_OVERHEAD_BYTES: usize = 64;

/// Executes commands in the order of the log.
#[derive(Debug)]
pub struct Applier {
    storage: Storage,
    writer: Writer,
    leases: etcd_lease::LeaseWriter,
    quotas: Arc<QuotaTracker>,
    journal: JournalWriter,
    checksum: RunningChecksum,
    /// Users and roles. The views share them, so the first change of a batch copies them.
    auth: Arc<Store>,
    /// The position of the entry that is executed.
    position: Position,
    /// The id of the proposal that is executed.
    proposal_id: u64,
    /// Whether the proposal that is executed comes from the log of a migrated etcd.
    is_from_etcd: bool,
    /// The keyspace for which the proposal that is executed was translated.
    keyspace: Option<CallerKeyspace>,
    /// The Unix time of the entry that is executed; zero if it has none.
    time_micros: i64,
    /// The encoded `historypb.Author` of the batch's latest proposal; empty if it has none. It shares the
    /// buffer of the entry.
    author: Bytes,
    clock: LogClock,
    authors: AuthorWriter,
    /// The views share the cluster, so the first change of a batch copies it.
    cluster: Arc<Cluster>,
    /// The events of the current batch, for watchers.
    events: EventBatch,
    /// The paged results of the current batch.
    paged: Vec<(PagedResults, Selections)>,
    views: Views,
}

impl Applier {
    /// Loads the state in `storage`, with a budget of its own.
    ///
    /// # Errors
    /// Fails if the storage fails, or with `Damaged` if a row cannot be decoded.
    pub fn open(storage: Storage) -> Result<(Applier, Views), Error> {
        Applier::with_budget(storage, Budget::default())
    }

    /// Like [`Applier::open`]. Reads, watchers and replication count against `budget`.
    ///
    /// # Errors
    /// As [`Applier::open`].
    pub fn with_budget(storage: Storage, budget: Budget) -> Result<(Applier, Views), Error> {
        storage.skip_flush_at_drop();
        let (mvcc, writer) = Mvcc::open(storage.clone())?;
        let cluster = Arc::new(Cluster::load(&storage)?);
        let applied = Applied::load(&storage)?.position;
        let (lessor, leases) =
            leases::with_keys(&mvcc, |it| Lessor::open(&storage, it, Clock::machine()))?;
        let auth = keyspaces::load_auth(&storage)?;
        let published_auth = Auth::new(Arc::clone(&auth));
        let views = Views::new(
            mvcc,
            budget,
            lessor,
            published_auth,
            storage.clone(),
            Arc::clone(&cluster),
            applied,
        );
        let events = views.hub.event_batch();
        let position = Position::default();
        let quotas = QuotaTracker::load(&storage, &writer.reader())?;
        views.tenants().publish(&quotas);
        let applier = Applier {
            journal: JournalWriter::new(storage.clone()),
            checksum: RunningChecksum::load(&storage)?,
            clock: LogClock::load(&storage)?,
            storage,
            writer,
            leases,
            quotas,
            auth,
            position,
            proposal_id: 0,
            is_from_etcd: false,
            keyspace: None,
            time_micros: 0,
            author: Bytes::new(),
            authors: AuthorWriter::default(),
            cluster,
            events,
            paged: Vec::new(),
            views: views.clone(),
        };
        applier.record_version();
        Ok((applier, views))
    }

    /// Keeps a journal of the changes from the next batch on.
    pub fn keep_journal(&mut self) -> Journal {
        self.journal.enable()
    }

    /// Makes the checksum cover the current state, unless it covers entries already. Members that were restored each by
    /// itself then find out whether they have got the same state. Reads the index files.
    ///
    /// # Errors
    /// Fails if the storage fails.
    pub fn checksum_state(&self) -> Result<(), Error> {
        self.checksum.cover_state(|| outcome::of_state(&self.views.mvcc, &self.storage))
    }

    /// Executes all commands and commits their changes, which are not visible to readers yet.
    pub(crate) fn execute_and_commit(
        &mut self,
        entries: &[Entry],
        times_micros: &[i64],
        applied: &Applied,
        stopwatch: &mut Stopwatch,
    ) -> Result<Vec<Reply>, Error> {
        self.events = self.views.hub.event_batch();
        let mut batch = Batch::with_capacity(entries.iter().map(batch_bytes).sum());
        let mut replies = Vec::new();
        let compacted = self.writer.compact_revision();
        self.journal.begin_batch(&mut batch, || {
            let Position { term, index } = self.views.applied();
            Point { index, term, revision: self.writer.revision(), ..Point::default() }
        });
        for (at, entry) in entries.iter().enumerate() {
            let time = times_micros.get(at).copied().unwrap_or(0);
            self.advance_clock(entry, time, &mut batch)?;
            if self.position.term != entry.position.term {
                self.leases.enter_term(entry.position.term);
            }
            self.position = entry.position;
            let start = batch.position();
            match &entry.payload {
                Payload::Blank => {}
                Payload::Membership(membership) => self.reconcile(membership, &mut batch)?,
                Payload::Commands(proposals) => {
                    replies.reserve(proposals.len());
                    for proposal in proposals {
                        let (kind, reply) = self.apply_proposal(proposal, &mut batch)?;
                        self.journal
                            .end_command(&batch, self.writer.revision(), || self.author.clone());
                        let took = stopwatch.lap();
                        if self.views.metrics().record_command(kind, outcome(&reply), took) {
                            self.log_slow(took, std::iter::once(proposal));
                        }
                        replies.push(reply);
                    }
                }
            }
            self.checksum.add(entry, outcome::of_changes(&batch, start));
            self.journal.set_checksum_digest(|| self.checksum.digest());
            let (Position { term, index }, revision) = (entry.position, self.writer.revision());
            let (tag, time_micros) = (self.proposal_id, self.time_micros);
            self.journal.end_entry(&mut batch, Point { index, term, tag, revision, time_micros });
        }
        self.author = Bytes::new();
        self.authors.save(&mut batch);
        self.clock.save(&mut batch);
        self.journal.end_batch(&mut batch);
        self.checksum.save(&mut batch);
        applied.save(&mut batch);
        let batch_bytes = batch.byte_size();
        self.storage.commit(batch)?;
        // Only now: a measurement before the commit lacks the batch, and would take it out of the count again.
        self.views.quota.count(batch_bytes);
        // The storage has the records of this batch now, and its compactions have not begun.
        self.journal.pin(compacted + 1..=self.writer.compact_revision());
        for (results, selections) in self.paged.drain(..) {
            results.deliver(selections, self.storage.internals().freeze_revisions());
        }
        Ok(replies)
    }

    /// Makes the committed keys visible to readers. The committed users and roles are announced
    /// first, so that a read that older permissions allowed fails its second check
    /// ([`Views::check_unchanged`]).
    pub(crate) fn publish_keys(&mut self) {
        self.views.auth.announce(&self.auth);
        self.writer.publish();
    }

    /// Makes all other changes visible, and publishes the events to watchers.
    pub(crate) fn publish_rest(&mut self, applied: Position) {
        self.views.auth.publish(&self.auth);
        self.views.tenants().publish(&self.quotas);
        self.views.advance(&self.cluster, applied);
        // The keys are visible already, so a client can read what it gets an event for. Callers get their
        // replies only after this.
        let events = std::mem::take(&mut self.events);
        self.views.hub.publish(events, self.writer.revision());
    }

    fn log_slow<'c>(&self, took: Duration, proposals: impl Iterator<Item = &'c Proposal> + Clone) {
        slow_log::log(took, self.views.metrics().slow_threshold(), proposals);
    }

    fn reconcile(&mut self, membership: &Membership, batch: &mut Batch) -> Result<(), Error> {
        Arc::make_mut(&mut self.cluster).reconcile(membership, batch)
    }

    fn apply_proposal(
        &mut self,
        proposal: &Proposal,
        batch: &mut Batch,
    ) -> Result<(Kind, Reply), Error> {
        let response_use = match proposal.awaited {
            true => ResponseUse::Needed,
            false => ResponseUse::Skipped,
        };
        self.proposal_id = proposal.id;
        let mut kind = Kind::Unknown;
        let (mut command, before) = (proposal.command.clone(), self.writer.revision());
        self.author = take_author(&mut command);
        let answer = Command::decode(command).map_err(Error::from).and_then(|(origin, command)| {
            kind = command.kind();
            self.is_from_etcd = origin.is_etcd;
            // Transactions may be nested deeper than the stack of this thread allows, and the result must
            // be the same on every member.
            with_stack(command.levels(), || {
                self.execute(&origin.caller, command, response_use, batch)
            })
        });
        let revision = self.writer.revision();
        if revision != before {
            let (time_micros, author) = (self.time_micros, self.author.clone());
            self.authors.add(Authorship { revision, time_micros, author }, batch);
        }
        match answer {
            Ok(answer) => Ok((kind, Ok(answer))),
            Err(Error::Refused(refusal)) => {
                if refusal == Refusal::Malformed {
                    let bytes = proposal.command.len();
                    tracing::error!(id = proposal.id, bytes, "a malformed command was refused");
                }
                Ok((kind, Err(refusal)))
            }
            Err(error) => Err(error),
        }
    }

    fn execute(
        &mut self,
        caller: &Identity,
        command: Command,
        response_use: ResponseUse,
        batch: &mut Batch,
    ) -> Result<CommandResponse, Error> {
        check_alarms(&self.cluster, &command)?;
        let has_owners = self.has_owners();
        PermissionChecks { store: &self.auth, lessor: &self.views.lessor, caller, has_owners }
            .command(&command)?;
        self.keyspace = CallerKeyspace::of(caller, &self.auth, &self.views.lessor);
        let has_room = self.views.quota.has_room(command.cost());
        let answer = self.execute_checked(caller, command, response_use, batch)?;
        // Other members may have enough space, so the command succeeds. The alarm that follows refuses later
        // commands on all members.
        if !has_room && !self.cluster.alarms.has(AlarmType::Nospace) {
            self.views.quota.report_overrun();
        }
        Ok(if response_use == ResponseUse::Needed { answer } else { CommandResponse::Done })
    }

    /// Executes a command that has passed all checks.
    fn execute_checked(
        &mut self,
        caller: &Identity,
        command: Command,
        response_use: ResponseUse,
        batch: &mut Batch,
    ) -> Result<CommandResponse, Error> {
        Ok(match command {
            Command::Put(request) => CommandResponse::Put(
                self.write(batch, |txn| execute::put(txn, &request, response_use))?,
            ),
            Command::DeleteRange(request) => self.delete(&request, response_use, batch)?,
            Command::Txn(mut request) => {
                // Without these rules a member may run release 0.2.0, for which a fence is a comparison that fails.
                if self.quotas.is_upgraded() {
                    self.pass_fences(&mut request)?;
                }
                self.txn(&request, response_use, batch)?
            }
            Command::Compaction(request) => self.compact(caller, request.revision, batch)?,
            Command::LeaseGrant(request) => self.grant(caller, &request, batch)?,
            Command::LeaseRevoke(request) => {
                self.extend_author(&Author { revoked_lease: request.id, ..Author::default() });
                CommandResponse::LeaseRevoke(self.revoke(request.id, batch)?)
            }
            Command::LeaseExpire(request) => {
                leases::check_term(&request, self.position.term)?;
                self.extend_author(&Author { expired_lease: request.id, ..Author::default() });
                CommandResponse::LeaseRevoke(self.revoke(request.id, batch)?)
            }
            Command::LeaseCheckpoint(request) => {
                if !self.quotas.is_upgraded() {
                    // Release 0.2.0 may have restored leases with owners, and drops those here.
                    request.checkpoints.iter().for_each(|it| self.leases.forget_owner(it.id));
                }
                leases::checkpoint(&mut self.leases, &request, batch);
                CommandResponse::Done
            }
            Command::Auth(command) => self.auth_command(caller, command, response_use, batch)?,
            Command::Alarm(request) => {
                let alarms = Arc::make_mut(&mut self.cluster).alarms.execute(&request, batch);
                let header = range::header(self.writer.revision());
                CommandResponse::Alarm(AlarmResponse { header, alarms })
            }
            Command::PublishMember(request) => {
                Arc::make_mut(&mut self.cluster).publish(request, batch)?;
                CommandResponse::Done
            }
            Command::SetVersion(request) => {
                Arc::make_mut(&mut self.cluster).set_version(request.ver, batch);
                self.record_version();
                CommandResponse::Done
            }
            Command::SetDowngrade(request) => {
                Arc::make_mut(&mut self.cluster).set_downgrade(&request, batch)?;
                CommandResponse::Done
            }
            Command::Limits(command) => {
                self.quotas = self.quotas.execute(*command, &self.writer.reader(), batch)?;
                if self.quotas.is_upgraded() {
                    self.auth_mut().resume_keyspaces();
                }
                CommandResponse::Done
            }
            Command::Keyspace(request) => {
                CommandResponse::Keyspace(Box::new(self.change_keyspace(request, batch)?))
            }
            Command::Unsupported(field) => return Err(Refusal::Unsupported(field).into()),
        })
    }

    /// Whether the owners of leases count for the command that is executed.
    fn has_owners(&self) -> bool {
        self.quotas.is_upgraded() && self.auth.is_enabled() && !self.is_from_etcd
    }

    fn auth_command(
        &mut self,
        caller: &Identity,
        command: AuthCommand,
        response_use: ResponseUse,
        batch: &mut Batch,
    ) -> Result<CommandResponse, Error> {
        let deleted_user = match &command {
            AuthCommand::UserDelete(request) => Some(request.name.clone()),
            _ => None,
        };
        let (tokens, index) = (self.views.auth.tokens(), self.position.index);
        let log = AuthLog::before(&command, &self.auth);
        let answer = command.execute(&mut self.auth, tokens, index, response_use, batch)?;
        log.write(&self.auth, &caller.user, index);
        // A later user of the same name must not inherit the leases.
        if let Some(user) = deleted_user
            && self.quotas.is_upgraded()
            && !self.is_from_etcd
        {
            self.leases.disown_all(&user, batch);
        }
        Ok(CommandResponse::Auth(answer, self.writer.revision()))
    }

    fn compact(
        &mut self,
        caller: &Identity,
        revision: i64,
        batch: &mut Batch,
    ) -> Result<CommandResponse, Error> {
        if self.keyspace.is_some() {
            self.raise_floor(caller, revision, batch)?;
        } else {
            self.writer.compact(revision, batch)?;
            self.authors.compact(revision, &self.storage, batch)?;
            tracing::info!(revision, "compact tree index");
        }
        // etcd reads the revision for its response with a range, which its metrics count.
        self.views.mvcc.metrics().ranges.increment();
        let header = range::header(self.writer.revision());
        Ok(CommandResponse::Compaction(CompactionResponse { header }))
    }

    fn grant(
        &mut self,
        caller: &Identity,
        request: &LeaseGrantRequest,
        batch: &mut Batch,
    ) -> Result<CommandResponse, Error> {
        let owner = match self.has_owners() {
            true => {
                leases::next_owner(&self.views.lessor, &self.quotas.stored, &self.auth, caller)?
            }
            false => None,
        };
        let revision = self.writer.revision();
        leases::grant(&mut self.leases, owner.as_deref(), request, revision, batch)
            .map(CommandResponse::LeaseGrant)
    }

    fn delete(
        &mut self,
        request: &DeleteRangeRequest,
        response_use: ResponseUse,
        batch: &mut Batch,
    ) -> Result<CommandResponse, Error> {
        let response = self.write_paged(batch, response_use, |txn, response_use, selections| {
            execute::delete_range(txn, request, response_use, selections)
        })?;
        Ok(CommandResponse::DeleteRange(response))
    }

    fn txn(
        &mut self,
        request: &TxnRequest,
        response_use: ResponseUse,
        batch: &mut Batch,
    ) -> Result<CommandResponse, Error> {
        let response = self.write_paged(batch, response_use, |txn, response_use, selections| {
            execute::txn(txn, request, response_use, selections)
        })?;
        Ok(CommandResponse::Txn(response.into()))
    }

    /// Executes a write whose caller may have asked for its key-values in pages.
    fn write_paged<T>(
        &mut self,
        batch: &mut Batch,
        response_use: ResponseUse,
        execute: impl FnOnce(
            &mut LeasedTxn<'_>,
            ResponseUse,
            Option<&mut Selections>,
        ) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let is_awaited = response_use == ResponseUse::Needed;
        let (response_use, mut paged) = match is_awaited
            .then(|| self.views.take_delivery(self.proposal_id))
        {
            Some(Delivery::InReply) => (ResponseUse::Needed, None),
            Some(Delivery::Paged(results)) => (ResponseUse::Skipped, Some((results, Vec::new()))),
            Some(Delivery::Abandoned) | None => (ResponseUse::Skipped, None),
        };
        let selections = paged.as_mut().map(|(_, selections)| selections);
        let response = self.write(batch, |txn| execute(txn, response_use, selections))?;
        self.paged.extend(paged);
        Ok(response)
    }

    /// Adds fields to the author: protobuf merges messages that follow each other.
    fn extend_author(&mut self, more: &Author) {
        self.author = [&self.author[..], &more.encode_to_vec()].concat().into();
    }

    /// Adds the cluster version to the metrics.
    fn record_version(&self) {
        if let Some(version) = self.cluster.version_number() {
            self.views.metrics().record_version(version);
        }
    }

    /// Revokes a lease, and deletes its keys in one revision. Without keys there is no new revision.
    fn revoke(&mut self, id: i64, batch: &mut Batch) -> Result<LeaseRevokeResponse, Error> {
        if self.keyspace.as_ref().is_some_and(|keyspace| !keyspace.has_lease(id)) {
            return Err(Refusal::LeaseNotFound.into());
        }
        let keys = self.leases.revoke(id, batch)?;
        self.write(batch, |txn| txn.delete_keys(keys))?;
        Ok(LeaseRevokeResponse { header: range::header(self.writer.revision()) })
    }

    /// Changes keys in one transaction, and collects its events for watchers.
    fn write<T>(
        &mut self,
        batch: &mut Batch,
        change: impl FnOnce(&mut LeasedTxn<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut keys = self.writer.begin(batch);
        keys.omit_lost_results();
        if !self.events.is_wanted() {
            keys.skip_events();
        }
        let check = match self.is_from_etcd && self.quotas.is_upgraded() {
            true => QuotaCheck::Skipped,
            false => QuotaCheck::Applied { time_micros: self.time_micros },
        };
        let mut txn =
            LeasedTxn::new(keys, &mut self.leases, &self.quotas, check, self.keyspace.as_ref());
        let mut result = change(&mut txn);
        if let (Ok(_), Some(error)) = (&result, txn.lost_result()) {
            tracing::error!(%error, "a write was applied, but its response is lost");
            result = Err(Refusal::LostResult.into());
        }
        self.events.add(txn.finish().events);
        result
    }
}

/// The outcome for the metrics. As in etcd, a compaction of a compacted revision counts as successful.
fn outcome(reply: &Reply) -> Outcome {
    match reply {
        Ok(_) | Err(Refusal::Compacted) => Outcome::Done,
        Err(_) => Outcome::Refused,
    }
}

/// About how many bytes the changes of an entry take in a batch. The record of a put is a little larger
/// than its command, and a txn may have many.
fn batch_bytes(entry: &Entry) -> usize {
    match &entry.payload {
        Payload::Commands(proposals) => {
            let lengths = proposals.iter().map(|proposal| proposal.command.len());
            lengths.map(|len| len + RECORD_OVERHEAD_BYTES.max(len / 4)).sum()
        }
        Payload::Blank | Payload::Membership(_) => 0,
    }
}

#[cfg(test)]
#[path = "applier_tests.rs"]
mod tests;
