//! How an older reference differs from etcd 3.7, and what is therefore skipped or masked.
//!
//! | etcd 3.4 | workaround |
//! |---|---|
//! | accepts unknown sort orders and targets | they are skipped |
//! | in a transaction checks `ignore_value` before the lease | no put has both |
//! | has no RangeStream | it is not called |
//! | lacks many rules for users, leases, locks and alarms | these calls are skipped |
//! | rejects HashKV at the revision of the last compaction | it is skipped |
//! | keeps no hashes of earlier compactions | they are skipped, as is a compaction at 0 |
//! | has no `hash_revision` in a HashKV response | it is cleared on both sides |
//! | creates a watcher with a negative start revision, then cancels it as compacted | skipped |
//! | responds to a progress request with unsynced watchers, or without any | skipped |
//! | drops a delete at the compacted revision (before 3.4.34) | no watcher starts there |
//! | does so at the newest revision too | that revision is not compacted |

use super::call_result::CallResult;
use super::operation::{Operation, WatchAction};
use super::relative_revision::Position;
use etcd_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{RangeRequest, StatusRequest, TxnRequest};
use tonic::transport::Channel;

/// The quirks of the reference's version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Quirks {
    /// etcd 3.7, which this project matches.
    None,
    /// etcd 3.4: see the table above.
    Etcd34,
}

impl Quirks {
    /// Determines the quirks from the version that the server reports.
    pub(crate) async fn of(channel: &Channel) -> Quirks {
        let mut client = MaintenanceClient::new(channel.clone());
        let status = client.status(StatusRequest {}).await.expect("the reference responds");
        let version = status.into_inner().version;
        match version.as_str() {
            version if version.starts_with("3.7.") => Quirks::None,
            version if version.starts_with("3.4.") => Quirks::Etcd34,
            version => panic!("unsupported reference: etcd {version}"),
        }
    }

    /// Returns the part of an operation that both servers handle alike, if any.
    pub(crate) fn allowed(self, operation: Operation, position: Position) -> Option<Operation> {
        if self == Quirks::None {
            return Some(operation);
        }
        match operation {
            Operation::RangeStream(_) | Operation::Call(_) | Operation::Expire => None,
            Operation::Range(range) if !is_sort_known(&range) => None,
            Operation::Txn(txn) if !is_alike(&txn) => None,
            Operation::HashKv(revision) if (1..=position.compacted).contains(&revision) => None,
            Operation::HashKv(0) if position.newest == position.compacted => None,
            Operation::Compact(compact) if [0, position.newest].contains(&compact.revision) => None,
            Operation::Watch { stream, mut actions } => {
                actions.retain(|action| match action {
                    WatchAction::Progress => false,
                    WatchAction::Create(create) => {
                        create.start_revision >= 0
                            && create.start_revision != position.compacted.max(1)
                    }
                    _ => true,
                });
                Some(Operation::Watch { stream, actions })
            }
            operation => Some(operation),
        }
    }

    /// Clears the response fields that only one of the servers sets.
    pub(crate) fn mask(self, result: &mut CallResult) {
        if let (Quirks::Etcd34, CallResult::HashKv(response)) = (self, result) {
            response.hash_revision = 0;
        }
    }
}

pub(super) fn is_sort_known(range: &RangeRequest) -> bool {
    SortOrder::try_from(range.sort_order).is_ok() && SortTarget::try_from(range.sort_target).is_ok()
}

fn is_alike(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).all(|operation| match &operation.request {
        Some(Request::RequestRange(range)) => is_sort_known(range),
        Some(Request::RequestTxn(nested)) => is_alike(nested),
        Some(Request::RequestPut(put)) => put.lease == 0 || !put.ignore_value,
        _ => true,
    })
}
