//! A test harness that drives an applier on a temporary directory, as raft would.

use bytes::Bytes;
use etcd_membership::MemberId;
use etcd_metrics::Stopwatch;
use etcd_mvcc::KeyRange;
use etcd_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, InternalRaftRequest, LimitsChange, PutRequest, RangeRequest,
    RequestOp, TenantLimitRequest, TenantRules, TxnRequest,
};
use etcd_raft::{
    Applied, Entry, Membership, Payload, Position, Proposal, RaftMember, StateMachine as _,
};
use etcd_storage::{Batch, Storage, StorageOptions, Table};
use prost::Message as _;
use std::ops::ControlFlow;
use tempfile::TempDir;

use crate::{Applier, CommandResponse, LimitsCommand, NEWEST_RULES, Reply, Views};

pub(crate) struct Harness {
    pub(crate) storage: Storage,
    pub(crate) applier: Applier,
    pub(crate) views: Views,
    applied: Applied,
    /// The leader's time in the next entries.
    pub(crate) time_micros: i64,
    /// Declared last, so that the storage is closed before its files are removed. Otherwise closing
    /// it takes seconds.
    _directory: TempDir,
}

/// Whether a command was proposed on this member, where a caller then waits for the reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProposedBy {
    Here,
    Elsewhere,
}

impl Harness {
    pub(crate) fn new() -> Harness {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let storage = Storage::open(&directory.path().join("state"), StorageOptions::default())
            .expect("an empty storage");
        let (applier, views) = Applier::open(storage.clone()).expect("an empty state");
        let applied = Applied::default();
        let mut harness =
            Harness { _directory: directory, storage, applier, views, applied, time_micros: 0 };
        // Raft's log begins with the members.
        harness.apply_membership(&[(1, "http://a:1", false)]);
        harness
    }

    /// Empties the state. This is faster than opening a new storage.
    pub(crate) fn clear(&mut self) {
        let mut batch = Batch::new();
        for table in Table::ALL {
            batch.delete_range(table, &[]..&[]);
        }
        self.storage.commit(batch).expect("the storage works");
        self.applied = Applied::default();
        self.reopen();
        self.apply_membership(&[(1, "http://a:1", false)]);
    }

    /// Loads the state from storage again, as after a restart.
    pub(crate) fn reopen(&mut self) {
        let (applier, views) = Applier::open(self.storage.clone()).expect("the state");
        self.applier = applier;
        self.views = views;
    }

    pub(crate) fn apply(&mut self, request: InternalRaftRequest) -> Reply {
        self.apply_bytes(&[(request.encode_to_vec().into(), ProposedBy::Here)]).remove(0)
    }

    /// Applies commands as one entry in one batch.
    pub(crate) fn apply_bytes(&mut self, commands: &[(Bytes, ProposedBy)]) -> Vec<Reply> {
        let proposals = commands.iter().enumerate().map(|(id, (command, proposer))| Proposal {
            id: id as u64,
            command: command.clone(),
            awaited: *proposer == ProposedBy::Here,
        });
        self.apply_payload(Payload::Commands(proposals.collect()))
    }

    /// Applies a membership, given as `(id, peer URL, is_learner)` for each member.
    pub(crate) fn apply_membership(&mut self, members: &[(u64, &str, bool)]) {
        let member = |&(id, url, is_learner): &(u64, &str, bool)| {
            let peer_urls = vec![url.to_owned()];
            (MemberId(id), RaftMember { peer_urls, is_learner, ..RaftMember::default() })
        };
        let members = members.iter().map(member).collect();
        let membership = Membership { position: self.next_position(), members };
        self.applied.membership = membership.clone();
        self.apply_payload(Payload::Membership(membership));
    }

    /// Applies commands in one batch. Calls `inspect` when the batch's keys are published and its
    /// other changes are not.
    pub(crate) fn apply_and_inspect(
        &mut self,
        commands: &[InternalRaftRequest],
        inspect: impl FnOnce(&Views),
    ) -> Vec<Reply> {
        self.applied.position = self.next_position();
        let proposals = commands.iter().map(|command| Proposal {
            id: 0,
            command: command.encode_to_vec().into(),
            awaited: true,
        });
        let payload = Payload::Commands(proposals.collect());
        let entries = [Entry { position: self.applied.position, payload }];
        let committed =
            self.applier.execute_and_commit(&entries, &[], &self.applied, &mut Stopwatch::start());
        let replies = committed.expect("the storage works");
        self.applier.publish_keys();
        inspect(&self.views);
        self.applier.publish_rest(self.applied.position);
        replies
    }

    pub(crate) fn next_position(&self) -> Position {
        Position { term: 2, index: self.applied.position.index + 1 }
    }

    pub(crate) fn apply_payload(&mut self, payload: Payload) -> Vec<Reply> {
        self.applied.position = self.next_position();
        let entry = Entry { position: self.applied.position, payload };
        self.applier
            .apply_timed(&[entry], &[self.time_micros], &self.applied)
            .expect("the storage works")
    }

    pub(crate) fn put(&mut self, key: &'static str, value: &'static str) -> i64 {
        let put = put_request(key, value);
        match self.apply(InternalRaftRequest { put: Some(put), ..Default::default() }) {
            Ok(CommandResponse::Put(response)) => response.header.expect("a header").revision,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn limit(&mut self, request: TenantLimitRequest) {
        let change = LimitsChange { request: Some(request), files: None };
        self.apply_limits(&LimitsCommand::Change(change));
    }

    pub(crate) fn upgrade_rules(&mut self) {
        self.apply_limits(&LimitsCommand::Upgrade(TenantRules { rules: NEWEST_RULES }));
    }

    fn apply_limits(&mut self, command: &LimitsCommand) {
        let replies = self.apply_bytes(&[(command.encode(), ProposedBy::Here)]);
        assert_eq!(replies, [Ok(CommandResponse::Done)]);
    }

    pub(crate) fn txn(&mut self, txn: TxnRequest) -> Reply {
        self.apply(InternalRaftRequest { txn: Some(txn), ..Default::default() })
    }

    /// The current keys and values, as "key=value" text.
    pub(crate) fn contents(&self) -> String {
        let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
        let response = self.views.range(&all).expect("a range");
        let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
        let pair =
            |kv: &etcd_proto::mvccpb::KeyValue| format!("{}={}", text(&kv.key), text(&kv.value));
        response.kvs.iter().map(pair).collect::<Vec<_>>().join(" ")
    }

    /// The rows of all tables except raft's. They must be equal on all members.
    pub(crate) fn rows(&self) -> Vec<(Table, Vec<u8>, Vec<u8>)> {
        let mut rows = Vec::new();
        for table in Table::ALL.into_iter().filter(|table| *table != Table::Raft) {
            let scanned = self.storage.scan(table, &[]..&[], |key, value| {
                rows.push((table, key.to_vec(), value.to_vec()));
                ControlFlow::Continue(())
            });
            scanned.expect("the storage works");
        }
        rows
    }

    /// Deletes the rows of all leases, as installing a snapshot may do.
    pub(crate) fn delete_lease_rows(&self) {
        let mut batch = Batch::new();
        batch.delete_range(Table::Lease, &[]..&[]);
        self.storage.commit(batch).expect("the storage works");
    }

    pub(crate) fn has(&self, key: &'static str) -> bool {
        let keys = KeyRange::new(key.into(), Bytes::new());
        self.views.mvcc.reader().states(keys).next().is_some()
    }
}

pub(crate) fn put_request(key: &'static str, value: &'static str) -> PutRequest {
    PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() }
}

pub(crate) fn operation(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}

pub(crate) fn put(key: &'static str, value: &'static str) -> RequestOp {
    operation(Request::RequestPut(put_request(key, value)))
}

pub(crate) fn delete(key: &'static str, range_end: &'static str) -> RequestOp {
    let (key, range_end) = (key.into(), range_end.into());
    operation(Request::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv: true }))
}

pub(crate) fn range(key: &'static str, revision: i64) -> RequestOp {
    let range = RangeRequest { key: key.into(), revision, ..RangeRequest::default() };
    operation(Request::RequestRange(range))
}

pub(crate) fn nested(txn: TxnRequest) -> RequestOp {
    operation(Request::RequestTxn(txn))
}

pub(crate) fn compare(
    key: &'static str,
    target: CompareTarget,
    result: CompareResult,
    with: TargetUnion,
) -> Compare {
    Compare {
        result: result as i32,
        target: target as i32,
        key: key.into(),
        range_end: Bytes::new(),
        target_union: Some(with),
    }
}

pub(crate) fn value_is(key: &'static str, value: &'static str) -> Compare {
    compare(key, CompareTarget::Value, CompareResult::Equal, TargetUnion::Value(value.into()))
}
