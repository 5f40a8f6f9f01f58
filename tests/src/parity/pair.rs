//! A reference and a subject that get the same operations, one after the other.

mod expiry;
pub(crate) mod concurrency;
mod finish;
mod migrate;

use super::call::Call;
use super::call_result::CallResult;
use super::caller::Caller;
use super::counts::Counts;
use super::difference::{Difference, show_result};
use super::event_history::EventHistory;
use super::operation::{Close, Operation, STREAMS, Step, WatchAction};
use super::print;
use super::recorder::Recorder;
use super::reference::Program;
use super::relative_revision::Position;
use super::servers::{Servers, Subject};
use super::side::Side;
use super::sort_ties;
use super::tokens::TokenType;
use super::ttl_tolerance;
use super::version_quirks::Quirks;
use super::watch_compare::Implementation;
use super::watch_pair::{Store, WatchPair};
use concurrency::Concurrency;
use etcd_proto::etcdserverpb::{CompactionRequest, PutRequest};
use expiry::ShortLease;
use std::time::Duration;

pub(super) use finish::create_admin;

/// Watch responses are read and compared after this many revisions. A backlog tests more than
/// single events do, but a larger one would fill a watch stream's queue.
const MAX_UNSETTLED_REVISIONS: i64 = 8;

/// A difference, and the script that causes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Counterexample {
    /// All operations that were sent.
    pub script: String,
    /// The difference at the last operation.
    pub difference: Difference,
}

/// The index of the subject's member that gets a request, and the credentials.
type Target = (usize, Caller);

/// The two servers, and the state that is needed to compare them.
pub(crate) struct Pair {
    reference: Side,
    subject: Side,
    store: Store,
    quirks: Quirks,
    tokens: TokenType,
    recorder: Recorder,
    streams: [Option<WatchPair>; STREAMS],
    settled: i64,
    /// The lease that expires unless the harness renews it.
    short_lease: Option<ShortLease>,
    concurrency: Concurrency,
    /// Whether keys hold server-picked ids, which makes the hashes differ.
    has_picked_keys: bool,
    /// The number of server-picked leases that earlier sequences revoked at their end.
    revoked_picked_leases: usize,
    timeout: Duration,
    script: String,
    pub(crate) counts: Counts,
    /// Killed on drop.
    servers: Servers,
}

impl Pair {
    /// Starts both servers with an empty store. `timeout` limits the wait for watch responses.
    pub(crate) async fn start(
        program: &Program,
        subject: &Subject,
        tokens: TokenType,
        timeout: Duration,
    ) -> Pair {
        let has_keyspace = matches!(subject, Subject::Keyspace(_));
        let servers = Servers::start(program, subject, tokens);
        let mut reference = Side::new(&[servers.reference_url()], Implementation::Etcd).await;
        let mut subject =
            Side::new(&servers.subject_urls(), servers.subject_implementation()).await;
        if has_keyspace {
            subject.enter_keyspace(&servers.subject_urls()[0]).await;
        }
        let quirks = Quirks::of(reference.channel(0)).await;
        let next = Position::EMPTY.newest + 1;
        let recorder = Recorder::open(&mut reference, &mut subject, next, timeout).await;
        let mut pair = Pair {
            reference,
            subject,
            store: Store { position: Position::EMPTY, events: EventHistory::default() },
            quirks,
            tokens,
            recorder,
            streams: [const { None }; STREAMS],
            settled: Position::EMPTY.newest,
            short_lease: None,
            concurrency: Concurrency::default(),
            has_picked_keys: false,
            revoked_picked_leases: 0,
            timeout,
            script: String::new(),
            counts: Counts::default(),
            servers,
        };
        // The put ensures that there is always an event for `Recorder::probe` to replay.
        for operation in [initial_put()].into_iter().chain(create_admin()) {
            let step = Step { member: 0, caller: Caller::Anonymous, operation };
            pair.run(&step).await.expect("new servers are alike");
        }
        pair
    }

    /// Sends a step to both servers and compares the results.
    pub(crate) async fn run(&mut self, step: &Step) -> Result<(), Box<Counterexample>> {
        let operation = self.concurrency.resolve(step.operation.clone().at(self.store.position));
        let Some(operation) = self.comparable(operation) else {
            self.counts.skipped(step.operation.kind());
            return Ok(());
        };
        // The reference of a keyspace has no users, so its admin sends no token.
        let caller = if self.subject.is_in_keyspace() { Caller::Admin } else { step.caller };
        let target = (step.member % self.subject.members(), caller);
        let result = self.dispatch(&operation, target).await;
        result.map_err(|difference| self.counterexample(difference))
    }

    /// Returns the part of an operation that both servers must handle alike, if any.
    fn comparable(&self, operation: Operation) -> Option<Operation> {
        let is_for_whole_cluster = match &operation {
            Operation::HashKv(_) => true,
            Operation::Call(call) => !call.is_served_in_keyspace(),
            _ => false,
        };
        if is_for_whole_cluster && self.subject.is_in_keyspace() {
            return None;
        }
        self.quirks.allowed(operation, self.store.position)
    }

    async fn dispatch(&mut self, operation: &Operation, target: Target) -> Result<(), Difference> {
        self.renew_short_lease().await;
        match operation {
            Operation::Watch { stream, actions } => self.watch(*stream, actions, target).await,
            Operation::Close { stream, close } => self.close(*stream, *close).await,
            Operation::Compact(compact) => self.compact(compact, target).await,
            Operation::HashKv(_) => self.hash_all(operation, target.1).await,
            Operation::Expire => self.expire().await,
            Operation::Call(call @ (Call::Lock(_) | Call::Campaign(_))) => {
                self.lock_or_campaign(call, target).await?;
                self.learn_revision(target.0).await
            }
            Operation::Call(Call::Observe(election)) => self.observe(election, target).await,
            Operation::Call(Call::LeaseGrant(grant)) => self.grant(grant, target).await,
            Operation::Call(call) if call.changes_permissions() => {
                self.change_permissions(operation, target).await
            }
            _ => self.call(operation, target).await,
        }?;
        self.compare_unblocked().await
    }

    fn counterexample(&mut self, difference: Difference) -> Box<Counterexample> {
        Box::new(Counterexample { script: std::mem::take(&mut self.script), difference })
    }

    async fn call(&mut self, operation: &Operation, target: Target) -> Result<(), Difference> {
        let (member, caller) = target;
        self.script.push_str(&print::operation(caller, operation));
        let (reference, subject) = tokio::join!(
            self.reference.send(0, caller, operation),
            self.subject.send(member, caller, operation)
        );
        self.compare(operation, reference, subject)?;
        if self.store.position.newest - self.settled >= MAX_UNSETTLED_REVISIONS {
            self.settle().await?;
        }
        Ok(())
    }

    /// Runs an operation that changes permissions. This server cancels watchers that lose their
    /// permission and etcd does not, so the streams are closed first. The recorder's streams stay
    /// open, since they use the admin's token while authentication is enabled.
    async fn change_permissions(
        &mut self,
        operation: &Operation,
        target: Target,
    ) -> Result<(), Difference> {
        for number in 0..STREAMS {
            self.close(number, Close::Reset).await?;
        }
        self.settle().await?;
        self.call(operation, target).await?;
        if matches!(operation, Operation::Call(Call::AuthEnable)) {
            self.reopen_recorder(self.store.position.newest + 1).await;
        }
        Ok(())
    }

    /// Restarts the recorder at the revision `next`.
    async fn reopen_recorder(&mut self, next: i64) {
        let (reference, subject) = (&mut self.reference, &mut self.subject);
        self.recorder = Recorder::open(reference, subject, next, self.timeout).await;
    }

    fn compare(
        &mut self,
        operation: &Operation,
        mut reference: CallResult,
        mut subject: CallResult,
    ) -> Result<(), Difference> {
        self.counts.record_result(operation.kind(), &reference);
        for result in [&mut reference, &mut subject] {
            self.quirks.mask(result);
            sort_ties::normalise(operation, result);
            if let (CallResult::HashKv(response), true) = (result, self.has_picked_keys) {
                response.hash = 0;
            }
        }
        ttl_tolerance::normalise(self.concurrency.leases(), &reference, &mut subject);
        if let Some(revision) = reference.revision() {
            self.store.position.newest = self.store.position.newest.max(revision);
        }
        if let Some(difference) =
            Difference::of(operation.kind(), &reference, &subject, show_result)
        {
            return Err(difference);
        }
        if reference.is_timeout() {
            let title = format!("{}: both servers timed out", operation.kind());
            let (expected, actual) = (String::new(), show_result(&subject));
            return Err(Difference { title, expected, actual });
        }
        self.track_short_lease(operation, &reference);
        self.concurrency.record_result(&reference);
        self.has_picked_keys |= operation.puts_picked();
        Ok(())
    }

    /// Every member must have the same hash.
    async fn hash_all(&mut self, operation: &Operation, caller: Caller) -> Result<(), Difference> {
        if self.comparable(operation.clone()).is_none() {
            return Ok(());
        }
        self.script.push_str(&print::operation(caller, operation));
        let reference = self.reference.send(0, caller, operation).await;
        for member in 0..self.subject.members() {
            let subject = self.subject.send(member, caller, operation).await;
            self.compare(operation, reference.clone(), subject)?;
        }
        Ok(())
    }

    /// Compacts, and waits until both servers have finished.
    async fn compact(
        &mut self,
        compact: &CompactionRequest,
        target: Target,
    ) -> Result<(), Difference> {
        // The compaction removes history that watchers may still need.
        self.settle().await?;
        // While a lock call is blocked, it is unknown whether etcd has started its watch yet.
        if self.store.events.puts_again(compact.revision) || self.concurrency.has_waiting() {
            self.counts.skipped("compact");
            return Ok(());
        }
        let before = self.counts.succeeded("compact");
        self.call(&Operation::Compact(*compact), target).await?;
        if self.counts.succeeded("compact") == before {
            return Ok(());
        }
        self.store.position.compacted = compact.revision;
        // A second compaction at the same revision fails, but only once the first has finished.
        let again = CompactionRequest { revision: compact.revision, physical: true };
        let again = Operation::Compact(again);
        self.reference.send(0, Caller::Admin, &again).await;
        for member in 0..self.subject.members() {
            self.subject.send(member, Caller::Admin, &again).await;
        }
        Ok(())
    }

    async fn close(&mut self, number: usize, close: Close) -> Result<(), Difference> {
        if self.streams[number].is_none() {
            return Ok(());
        }
        self.settle().await?;
        let operation = Operation::Close { stream: number, close };
        self.script.push_str(&print::operation(Caller::Anonymous, &operation));
        self.counts.happened("close");
        match (&mut self.streams[number], close) {
            (Some(stream), Close::Half) => stream.half_close(),
            (slot, _) => *slot = None,
        }
        Ok(())
    }

    async fn watch(
        &mut self,
        number: usize,
        actions: &[WatchAction],
        target: Target,
    ) -> Result<(), Difference> {
        self.settle().await?;
        if self.streams[number].as_ref().is_some_and(|stream| stream.is_half_closed) {
            self.close(number, Close::Reset).await?;
        }
        if self.streams[number].is_none() {
            self.open(number, target).await;
        }
        let stream = self.stream(number);
        let member = stream.member;
        self.subject.catch_up(member).await;
        for action in actions {
            if self.stream(number).must_settle_before(action) {
                self.settle_stream(number).await?;
            }
            let position = self.store.position;
            let stream = self.streams[number].as_mut().expect("the stream is open");
            let request = action.message(&stream.ids());
            self.script.push_str(&print::watch(number, &request));
            self.counts.happened(action.kind());
            stream.send(request, position);
        }
        self.settle_stream(number).await
    }

    async fn open(&mut self, number: usize, target: Target) {
        let (member, caller) = target;
        self.script.push_str(&print::caller(caller));
        let (reference, subject) = (&mut self.reference, &mut self.subject);
        let tokens = (reference.token(caller).await, subject.token(caller).await);
        let reference = (reference.channel(0), tokens.0, reference.implementation);
        let subject = (subject.channel(member), tokens.1, subject.implementation);
        let stream = WatchPair::open(member, reference, subject, self.timeout);
        self.streams[number] = Some(stream);
    }

    fn stream(&self, number: usize) -> &WatchPair {
        self.streams[number].as_ref().expect("the stream is open")
    }

    /// Waits for all expected watch responses and compares them.
    async fn settle(&mut self) -> Result<(), Difference> {
        let id_maps = [&self.reference.id_map, &self.subject.id_map];
        self.recorder.catch_up(&mut self.store, id_maps).await?;
        self.settled = self.store.position.newest;
        for number in 0..STREAMS {
            self.settle_stream(number).await?;
        }
        Ok(())
    }

    async fn settle_stream(&mut self, number: usize) -> Result<(), Difference> {
        let Some(stream) = &mut self.streams[number] else { return Ok(()) };
        let id_maps = [&self.reference.id_map, &self.subject.id_map];
        let responses = stream.settle(&self.store, id_maps).await?;
        if !responses.is_empty() {
            responses.iter().for_each(|response| self.counts.received(response));
            let count = responses.len();
            self.script.push_str(&format!("watch s{number} expect {count}\n"));
        }
        if stream.take_unsynced() {
            let newest = self.store.position.newest;
            let member = stream.member;
            let (reference, subject) = (&mut self.reference, &mut self.subject);
            self.recorder.probe(reference, subject, member, newest).await?;
            self.counts.happened("watch: probe");
        }
        Ok(())
    }
}

fn initial_put() -> Operation {
    Operation::Put(PutRequest { key: "a".into(), ..PutRequest::default() })
}
