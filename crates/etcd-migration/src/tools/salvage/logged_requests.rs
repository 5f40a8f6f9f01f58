//! Looks into the entries of a damaged log before they are applied.

use std::collections::BTreeSet;
use std::path::Path;

use bytes::Bytes;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{InternalRaftRequest, TxnRequest};
use etcd_raft::Payload;
use etcd_storage::{Log, LogOperation, LogOptions};
use prost::Message as _;

use crate::Error;

/// Makes a new log of some entries.
pub(super) fn write_log(
    first_index: u64,
    records: Vec<Bytes>,
    directory: &Path,
) -> Result<Log, Error> {
    let log = Log::open(directory, &LogOptions { sync: false })?;
    log.write(vec![LogOperation::Append { first_index, records }])?;
    Ok(log)
}

/// The leases that a put names before the log grants or revokes them. Without them a replay would refuse these puts.
pub(super) fn leases_used_before_grant(log: &Log) -> Result<BTreeSet<i64>, Error> {
    let (mut used, mut seen) = (BTreeSet::new(), BTreeSet::from([0]));
    for request in requests(log)? {
        seen.extend(request.lease_grant.map(|it| it.id));
        seen.extend(request.lease_revoke.map(|it| it.id));
        let mut leases = Vec::from_iter(request.put.map(|put| put.lease));
        request.txn.inspect(|txn| add_leases(txn, &mut leases));
        used.extend(leases.into_iter().filter(|id| seen.insert(*id)));
    }
    Ok(used)
}

/// Whether one of these entries, which may have gaps, asks to turn authentication on.
pub(super) fn has_auth_enable(records: Vec<Bytes>, scratch: &Path) -> Result<bool, Error> {
    let log = write_log(0, records, &scratch.join("unapplied-log"))?;
    Ok(requests(&log)?.any(|request| request.auth_enable.is_some()))
}

fn requests(log: &Log) -> Result<impl Iterator<Item = InternalRaftRequest> + use<>, Error> {
    let proposals =
        etcd_raft::read_entries(log)?.into_iter().flat_map(|entry| match entry.payload {
            Payload::Commands(proposals) => proposals,
            _ => Vec::new(),
        });
    Ok(proposals.flat_map(|it| InternalRaftRequest::decode(it.command)))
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
