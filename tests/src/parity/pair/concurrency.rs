//! Compares lock and election calls, which may block.
//!
//! A call blocks if the store has an older key under the same name. It then runs in the background
//! until no older key is left, and its result is compared at that point. A second call with a lease
//! that is already waiting is skipped.

use super::{Caller, Operation, Pair, Target};
use crate::parity::call::Call;
use crate::parity::call_result::{CallResult, DEADLINE};
use crate::parity::difference::{Difference, show_result};
use crate::parity::placeholders::{PICKED, candidate_key};
use crate::parity::print;
use crate::parity::service_response::ServiceResponse;
use crate::parity::side::Side;
use crate::parity::tokens::TokenType;
use crate::parity::watch_compare::Implementation;
use bytes::Bytes;
use etcd_proto::etcdserverpb::RangeRequest;
use etcd_proto::mvccpb::KeyValue;
use etcd_proto::v3electionpb::{LeaderKey, LeaderRequest};
use std::collections::{BTreeMap, BTreeSet};
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// `WON + n` stands for the revision in a campaign's leader key plus `n`.
pub(crate) const WON: i64 = 1 << 43;

/// A number within this distance of [`WON`] is relative to it.
const MAX_OFFSET: i64 = 1 << 20;

/// The state of locks and elections.
#[derive(Default)]
pub(super) struct Concurrency {
    waiting: Vec<BlockedCall>,
    /// The revisions of candidates' keys.
    won: BTreeMap<Bytes, i64>,
    /// The leader key of the latest successful campaign.
    last: LeaderKey,
    /// The leases that were used in a lock or campaign request.
    leases: BTreeSet<i64>,
    /// The counter for unique lock names.
    unique_names: usize,
}

/// A call that is blocked on both servers.
struct BlockedCall {
    member: usize,
    operation: Operation,
    prefix: Bytes,
    /// The create revision of the call's key.
    created: i64,
    reference: JoinHandle<CallResult>,
    subject: JoinHandle<CallResult>,
}

impl Drop for BlockedCall {
    fn drop(&mut self) {
        self.reference.abort();
        self.subject.abort();
    }
}

impl Concurrency {
    /// Fills in the values that depend on earlier responses.
    pub(super) fn resolve(&mut self, mut operation: Operation) -> Operation {
        let Operation::Call(call) = &mut operation else { return operation };
        match call {
            Call::Lock(lock) => self.resolve_name(&mut lock.name, lock.lease),
            Call::Campaign(campaign) => self.resolve_name(&mut campaign.name, campaign.lease),
            Call::Proclaim(proclaim) => self.resolve_leader(proclaim.leader.as_mut()),
            Call::Resign(resign) => self.resolve_leader(resign.leader.as_mut()),
            _ => {}
        }
        operation
    }

    /// Gives a call without a lease a unique name, so that it never blocks: the server picks the
    /// lease, so the call's key is not known in advance.
    fn resolve_name(&mut self, name: &mut Bytes, lease: i64) {
        self.leases.insert(lease);
        if lease == 0 {
            self.unique_names += 1;
            *name = format!("p{:04}", self.unique_names).into();
        }
    }

    /// Resolves a generated leader key. An empty key stands for the latest successful campaign.
    fn resolve_leader(&self, leader: Option<&mut LeaderKey>) {
        let Some(leader) = leader else { return };
        if leader.key.is_empty() {
            *leader = self.last.clone();
            // Without a lease the server would grant one for a minute, and not return its id.
            if leader.lease == 0 {
                leader.lease = 1;
            }
        } else if (WON - MAX_OFFSET..WON + MAX_OFFSET).contains(&leader.rev) {
            leader.rev += self.won.get(&leader.key).copied().unwrap_or(1) - WON;
        }
    }

    /// Records the leader key of a successful campaign.
    pub(super) fn record_result(&mut self, result: &CallResult) {
        if let CallResult::ServiceResponse(ServiceResponse::Campaign(response)) = result
            && let Some(leader) = &response.leader
        {
            self.won.insert(leader.key.clone(), leader.rev);
            // Placeholders in leader keys are not translated, so such a key cannot be sent.
            if leader.lease < PICKED {
                self.last.clone_from(leader);
            }
        }
    }

    /// The leases that etcd may have renewed as a side effect.
    pub(super) fn leases(&self) -> &BTreeSet<i64> {
        &self.leases
    }

    /// Whether any call is blocked.
    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// The key prefixes on which calls are blocked.
    pub(super) fn prefixes(&self) -> BTreeSet<Bytes> {
        self.waiting.iter().map(|waiting| waiting.prefix.clone()).collect()
    }
}

/// The state of a call that was expected to block.
enum CallState {
    Returned(CallResult),
    /// Holds the create revision of the call's key.
    Blocked(i64),
}

impl Pair {
    pub(super) async fn lock_or_campaign(
        &mut self,
        call: &Call,
        target: Target,
    ) -> Result<(), Difference> {
        let operation = Operation::Call(call.clone());
        let (name, lease) = match call {
            Call::Lock(lock) => (&lock.name, lock.lease),
            Call::Campaign(campaign) => (&campaign.name, campaign.lease),
            _ => unreachable!("only locks and campaigns wait"),
        };
        let prefix: Bytes = [name, &b"/"[..]].concat().into();
        let key = candidate_key(name, lease);
        // A caller who may not read the prefix does not block: the call fails at that read or
        // earlier.
        let seen = self.reference.send(0, target.1, &Operation::Range(prefix_range(&prefix))).await;
        if seen.error().is_some() {
            return self.call(&operation, target).await;
        }
        let contenders = self.contenders(&prefix).await;
        let own = contenders.iter().find(|kv| kv.key == key).map(|kv| kv.create_revision);
        let is_older = |kv: &KeyValue| own.is_none_or(|own| kv.create_revision < own);
        if !contenders.iter().any(is_older) {
            return self.call(&operation, target).await;
        }
        // etcd watches for all waiters with the credentials of the first one. Once that token is
        // outdated, it rejects every waiter, even those with a current token.
        let may_be_rejected = self.tokens == TokenType::Signed;
        if own.is_some() || may_be_rejected {
            self.counts.skipped(call.kind());
            return Ok(());
        }
        self.wait(operation, target, prefix, key).await
    }

    /// Compares the first response of Observe. Skips the call if it would block, which it does when
    /// there is no leader and the caller may read the election.
    pub(super) async fn observe(
        &mut self,
        election: &LeaderRequest,
        target: Target,
    ) -> Result<(), Difference> {
        let operation = Operation::Call(Call::Observe(election.clone()));
        let prefix: Bytes = [&election.name, &b"/"[..]].concat().into();
        let seen = self.reference.send(0, target.1, &Operation::Range(prefix_range(&prefix))).await;
        if seen.error().is_none() && self.contenders(&prefix).await.is_empty() {
            self.counts.skipped(operation.kind());
            return Ok(());
        }
        self.call(&operation, target).await
    }

    /// Returns the keys of the holder and the waiters.
    async fn contenders(&mut self, prefix: &Bytes) -> Vec<KeyValue> {
        let range = Operation::Range(prefix_range(prefix));
        match self.reference.send(0, Caller::Admin, &range).await {
            CallResult::Range(response) => response.kvs,
            // The next compared call reports a server that does not respond.
            _ => Vec::new(),
        }
    }

    /// Starts a call that blocks unless it is rejected.
    async fn wait(
        &mut self,
        operation: Operation,
        target: Target,
        prefix: Bytes,
        key: Bytes,
    ) -> Result<(), Difference> {
        self.script.push_str(&print::operation(target.1, &operation));
        let mut reference = spawn_call(&mut self.reference, (0, target.1), &operation).await;
        let mut subject = spawn_call(&mut self.subject, target, &operation).await;
        let state = (
            wait_until_blocked(&mut self.reference, (0, &operation), &mut reference, &key).await,
            wait_until_blocked(&mut self.subject, (target.0, &operation), &mut subject, &key).await,
        );
        match state {
            (CallState::Returned(reference), CallState::Returned(subject)) => {
                self.compare(&operation, reference, subject)
            }
            (CallState::Blocked(created), CallState::Blocked(other)) if created == other => {
                self.counts.happened("(waits)");
                self.store.position.newest = self.store.position.newest.max(created);
                self.subject.mark_all_behind();
                let member = target.0;
                let waiting =
                    BlockedCall { member, operation, prefix, created, reference, subject };
                self.concurrency.waiting.push(waiting);
                Ok(())
            }
            (expected, actual) => Err(Difference {
                title: format!("{}: the servers block differently", operation.kind()),
                expected: show_state(&expected),
                actual: show_state(&actual),
            }),
        }
    }

    /// Reads the newest revision, since a call may have written before it failed.
    pub(super) async fn learn_revision(&mut self, member: usize) -> Result<(), Difference> {
        let read = RangeRequest { key: "a".into(), count_only: true, ..Default::default() };
        self.call(&Operation::Range(read), (member, Caller::Admin)).await
    }

    /// Compares the results of the calls that are no longer blocked.
    pub(super) async fn compare_unblocked(&mut self) -> Result<(), Difference> {
        let mut at = 0;
        while at < self.concurrency.waiting.len() {
            let BlockedCall { prefix, created, .. } = &self.concurrency.waiting[at];
            let (prefix, created) = (prefix.clone(), *created);
            let contenders = self.contenders(&prefix).await;
            if contenders.iter().any(|kv| kv.create_revision < created) {
                at += 1;
                continue;
            }
            let has_key = contenders.iter().any(|kv| kv.create_revision == created);
            let mut waiting = self.concurrency.waiting.remove(at);
            self.script.push_str(&format!("# returned: {}", show_waiting(&waiting.operation)));
            let deadline = Instant::now() + DEADLINE;
            let (operation, member) = (waiting.operation.clone(), waiting.member);
            let reference = join_call(&mut waiting.reference, deadline).await;
            let reference = self.reference.record_result(0, &operation, reference);
            let subject = join_call(&mut waiting.subject, deadline).await;
            let subject = self.subject.record_result(member, &operation, subject);
            let has_subject_error = self.subject.implementation == Implementation::Etcd
                && is_shared_watch_error(&subject);
            // etcd reports a candidate as leader even if its key was deleted while it waited.
            let leads_without_key = operation.kind() == "campaign" && !has_key;
            match has_subject_error || is_shared_watch_error(&reference) || leads_without_key {
                true => self.counts.skipped(operation.kind()),
                false => self.compare(&operation, reference, subject)?,
            }
            // A failed call may have deleted its key.
            self.learn_revision(member).await?;
            // That may unblock other calls.
            at = 0;
        }
        Ok(())
    }
}

async fn spawn_call(
    side: &mut Side,
    target: Target,
    operation: &Operation,
) -> JoinHandle<CallResult> {
    let (member, caller) = target;
    let (request, token) = side.prepare(member, caller, operation).await;
    let channel = side.channel(member).clone();
    tokio::spawn(async move {
        CallResult::fetch_without_timeout(&request, &channel, token.as_deref()).await
    })
}

/// Polls until the call's key exists or the call returns.
async fn wait_until_blocked(
    side: &mut Side,
    request: (usize, &Operation),
    call: &mut JoinHandle<CallResult>,
    key: &Bytes,
) -> CallState {
    let (member, operation) = request;
    let range = RangeRequest { key: key.clone(), ..RangeRequest::default() };
    let range = Operation::Range(range);
    let deadline = Instant::now() + DEADLINE;
    while Instant::now() < deadline {
        if let CallResult::Range(response) = side.send(member, Caller::Admin, &range).await
            && let [kv] = &response.kvs[..]
        {
            return CallState::Blocked(kv.create_revision);
        }
        if call.is_finished() {
            break;
        }
    }
    let result = join_call(call, deadline).await;
    CallState::Returned(side.record_result(member, operation, result))
}

async fn join_call(call: &mut JoinHandle<CallResult>, deadline: Instant) -> CallResult {
    match tokio::time::timeout_at(deadline, call).await {
        Ok(result) => result.expect("a call does not panic"),
        Err(_) => CallResult::timeout(),
    }
}

/// Whether etcd rejected a waiter because of another waiter's credentials. All their watches share
/// one stream with the token of its opener. Only these errors have gRPC's prefix in their message.
fn is_shared_watch_error(result: &CallResult) -> bool {
    result.error().is_some_and(|error| error.message.starts_with("rpc error: code = "))
}

fn prefix_range(prefix: &Bytes) -> RangeRequest {
    let mut end = prefix.to_vec();
    // A prefix ends in a slash.
    *end.last_mut().expect("it is not empty") += 1;
    RangeRequest { key: prefix.clone(), range_end: end.into(), ..RangeRequest::default() }
}

fn show_state(state: &CallState) -> String {
    match state {
        CallState::Returned(result) => show_result(result),
        CallState::Blocked(created) => format!("it waits with a key of revision {created}\n"),
    }
}

fn show_waiting(operation: &Operation) -> String {
    print::operation(Caller::Anonymous, operation)
}
