//! Finds the leases that the puts of a log need. Without them a replay would refuse these puts.

use std::collections::BTreeSet;

use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{InternalRaftRequest, TxnRequest};
use etcd_raft::Payload;
use etcd_storage::Log;
use prost::Message as _;

use crate::Error;

/// The leases that a put names before the log grants or revokes them.
pub(super) fn used_before_grant(log: &Log) -> Result<BTreeSet<i64>, Error> {
    let (mut used, mut seen) = (BTreeSet::new(), BTreeSet::from([0]));
    for entry in etcd_raft::read_entries(log)? {
        let Payload::Commands(proposals) = entry.payload else { continue };
        for request in proposals.into_iter().flat_map(|it| InternalRaftRequest::decode(it.command))
        {
            seen.extend(request.lease_grant.map(|it| it.id));
            seen.extend(request.lease_revoke.map(|it| it.id));
            let mut leases = Vec::from_iter(request.put.map(|put| put.lease));
            request.txn.inspect(|txn| add_leases(txn, &mut leases));
            used.extend(leases.into_iter().filter(|id| seen.insert(*id)));
        }
    }
    Ok(used)
}

fn add_leases(txn: &TxnRequest, leases: &mut Vec<i64>) {
    for request in txn.success.iter().chain(&txn.failure).flat_map(|op| &op.request) {
        match request {
            Request::RequestPut(put) => leases.push(put.lease),
            Request::RequestTxn(nested) => add_leases(nested, leases),
            _ => {}
        }
    }
}
