//! The operations that are sent to both servers.

use super::call::Call;
use super::caller::Caller;
use super::placeholders::PICKED;
use super::relative_revision::Position;
use etcd_proto::etcdserverpb::request_op::Request as Nested;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest,
    WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest,
};
use prost::Message as _;

/// Watch streams that are open at the same time.
pub const STREAMS: usize = 3;

/// An operation with its target member and credentials.
#[derive(Debug, Clone)]
pub struct Step {
    /// The index of the target member, modulo the cluster size.
    pub member: usize,
    /// The credentials. A watch stream keeps those of the step that opened it.
    pub caller: Caller,
    /// The operation to send.
    pub operation: Operation,
}

/// One request, or several on a stream. Revisions may be relative, see [`Position`], and ids may be
/// placeholders.
#[derive(Debug, Clone)]
pub enum Operation {
    /// A call of Range.
    Range(RangeRequest),
    /// A call of RangeStream.
    RangeStream(RangeRequest),
    /// A call of Put.
    Put(PutRequest),
    /// A call of DeleteRange.
    DeleteRange(DeleteRangeRequest),
    /// A call of Txn.
    Txn(TxnRequest),
    /// A call of Compact.
    Compact(CompactionRequest),
    /// A call of HashKV at a revision, to every member.
    HashKv(i64),
    /// A call of another service.
    Call(Call),
    /// Stops renewing the short lease and waits until it expires.
    Expire,
    /// Requests on a watch stream, one after the other without waiting.
    Watch {
        /// The index of the stream, which is opened if necessary.
        stream: usize,
        /// The requests.
        actions: Vec<WatchAction>,
    },
    /// The client closes a watch stream.
    Close {
        /// The index of the stream.
        stream: usize,
        /// How the stream is closed.
        close: Close,
    },
}

/// One request on a watch stream.
#[derive(Debug, Clone)]
pub enum WatchAction {
    /// Creates a watcher.
    Create(WatchCreateRequest),
    /// Cancels the n-th watcher of the stream, modulo the number of watchers.
    CancelOne(usize),
    /// Cancels the watcher with this id, if there is one.
    Cancel(i64),
    /// Requests a progress response.
    Progress,
    /// Sends an empty request, which is valid.
    Nothing,
}

/// How a client closes a watch stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Close {
    /// It half-closes the stream and keeps reading.
    Half,
    /// It resets the stream.
    Reset,
}

impl Operation {
    /// The operation's name in statistics.
    pub fn kind(&self) -> &'static str {
        match self {
            Operation::Range(_) => "range",
            Operation::RangeStream(_) => "range-stream",
            Operation::Put(_) => "put",
            Operation::DeleteRange(_) => "delete-range",
            Operation::Txn(_) => "txn",
            Operation::Compact(_) => "compact",
            Operation::HashKv(_) => "hash-kv",
            Operation::Call(call) => call.kind(),
            Operation::Expire => "expire",
            Operation::Watch { .. } => "watch",
            Operation::Close { .. } => "close",
        }
    }

    /// The encoded size of a put, delete or transaction; 0 for other operations.
    pub(crate) fn command_bytes(&self) -> usize {
        match self {
            Operation::Put(put) => put.encoded_len(),
            Operation::DeleteRange(delete) => delete.encoded_len(),
            Operation::Txn(txn) => txn.encoded_len(),
            _ => 0,
        }
    }

    /// Converts all relative revisions to absolute ones.
    pub(crate) fn at(mut self, position: Position) -> Operation {
        match &mut self {
            Operation::Range(range) | Operation::RangeStream(range) => {
                position.resolve_range(range);
            }
            Operation::Txn(txn) => position.resolve_txn(txn),
            Operation::Compact(compact) => compact.revision = position.resolve(compact.revision),
            Operation::HashKv(revision) => *revision = position.resolve(*revision),
            Operation::Watch { actions, .. } => {
                for action in actions {
                    if let WatchAction::Create(create) = action {
                        create.start_revision = position.resolve(create.start_revision);
                    }
                }
            }
            Operation::Put(_)
            | Operation::DeleteRange(_)
            | Operation::Call(_)
            | Operation::Expire
            | Operation::Close { .. } => {}
        }
        self
    }

    /// Whether the operation stores a server-picked lease id in a key-value pair.
    pub(crate) fn puts_picked(&self) -> bool {
        match self {
            Operation::Put(put) => put.lease >= PICKED,
            Operation::Txn(txn) => txn_puts_picked(txn),
            Operation::Call(Call::Lock(lock)) => lock.lease == 0,
            Operation::Call(Call::Campaign(campaign)) => campaign.lease == 0,
            _ => false,
        }
    }

    /// Whether the operation is served from the member's local state, which may be stale.
    pub(crate) fn is_local(&self) -> bool {
        match self {
            Operation::Range(range) | Operation::RangeStream(range) => range.serializable,
            Operation::Txn(txn) => {
                let mut all = txn.success.iter().chain(&txn.failure);
                all.all(|operation| match &operation.request {
                    Some(Nested::RequestRange(range)) => range.serializable,
                    _ => false,
                })
            }
            Operation::HashKv(_) | Operation::Watch { .. } | Operation::Close { .. } => true,
            Operation::Call(call) => call.is_local(),
            Operation::Put(_)
            | Operation::DeleteRange(_)
            | Operation::Compact(_)
            | Operation::Expire => false,
        }
    }

    /// Whether the operation may change the replicated state.
    pub(crate) fn is_write(&self) -> bool {
        match self {
            Operation::Put(_) | Operation::DeleteRange(_) | Operation::Compact(_) => true,
            Operation::Txn(txn) => {
                let mut all = txn.success.iter().chain(&txn.failure);
                !all.all(|operation| matches!(operation.request, Some(Nested::RequestRange(_))))
            }
            Operation::Call(call) => call.is_write(),
            _ => false,
        }
    }
}

fn txn_puts_picked(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).any(|operation| match &operation.request {
        Some(Nested::RequestPut(put)) => put.lease >= PICKED,
        Some(Nested::RequestTxn(txn)) => txn_puts_picked(txn),
        _ => false,
    })
}

impl WatchAction {
    /// The action's name in statistics.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            WatchAction::Create(_) => "watch: create",
            WatchAction::CancelOne(_) | WatchAction::Cancel(_) => "watch: cancel",
            WatchAction::Progress => "watch: progress",
            WatchAction::Nothing => "watch: nothing",
        }
    }

    /// Builds the request. `in_use` holds the ids of the stream's watchers.
    pub(crate) fn message(&self, in_use: &[i64]) -> WatchRequest {
        let cancel = |watch_id| RequestUnion::CancelRequest(WatchCancelRequest { watch_id });
        let request_union = match self {
            WatchAction::Create(create) => Some(RequestUnion::CreateRequest(create.clone())),
            WatchAction::CancelOne(number) => Some(match in_use {
                [] => cancel(0),
                ids => cancel(ids[number % ids.len()]),
            }),
            WatchAction::Cancel(id) => Some(cancel(*id)),
            WatchAction::Progress => Some(RequestUnion::ProgressRequest(WatchProgressRequest {})),
            WatchAction::Nothing => None,
        };
        WatchRequest { request_union }
    }
}
