//! Finds the txns that an earlier etcd may have executed, and that this server would refuse.
//!
//! Releases up to 3.6 do not check nested txns, nor the lease and the previous value of a put in a txn. Their last patch
//! releases do, and the data do not tell the patch release. So only that etcd can apply such a txn correctly.

use std::path::Path;

use bytes::Bytes;
use etcd_apply::{Applier, Version, Views};
use etcd_auth::Identity;
use etcd_nesting::{Deep, decode_parts};
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{
    InternalRaftRequest, PutRequest, RequestHeader, RequestOp, TxnRequest,
};
use etcd_raft::{Applied, Entry, Payload, Position, Proposal, StateMachine as _};
use etcd_storage::{Storage, StorageOptions};
use prost::Message as _;
use tempfile::TempDir;

use crate::Error;
use crate::auth_tables::ROOT;
use crate::database::Database;
use crate::import::cluster::IMPORTED;
use crate::import::entry::EtcdEntry;
use crate::import::state::FIRST_GENERATION;

/// The first version all of whose releases check what this server does.
const ALL_CHECKS: Version = Version { major: 3, minor: 7 };
/// The auth revision of a cluster that has never had a user, and so never had authentication.
const FIRST_AUTH_REVISION: u64 = 1;

/// Whether the etcd that wrote this database may check fewer permissions than this server.
pub(super) fn may_check_fewer(database: &Database) -> Result<bool, Error> {
    let version = database.cluster_version()?;
    Ok(version.as_deref().and_then(Version::parse).is_none_or(|it| it < ALL_CHECKS))
}

/// A txn with a part that earlier releases do not check, from a user who may lack a permission.
pub(super) struct PartlyCheckedTxn {
    caller: Identity,
    txn: Deep<TxnRequest>,
}

impl PartlyCheckedTxn {
    pub(super) fn of(entry: &EtcdEntry) -> Option<PartlyCheckedTxn> {
        let EtcdEntry::Request(request) = entry else { return None };
        let parts = decode_parts(request.clone()).ok()?;
        let header = parts.header?;
        let txn = parts.txn?;
        let caller = Identity {
            user: header.username,
            revision: header.auth_revision,
            keyspace: header.keyspace,
        };
        let may_be_denied = caller.revision > FIRST_AUTH_REVISION && caller.user != ROOT;
        let has_unchecked_part =
            txn.success.iter().chain(&txn.failure).any(|it| checked_part(it).as_ref() != Some(it));
        (may_be_denied && has_unchecked_part).then_some(PartlyCheckedTxn { caller, txn })
    }

    fn is_denied_only_by_newer_checks(&self, views: &Views) -> bool {
        let checked = TxnRequest {
            compare: self.txn.compare.clone(),
            success: self.txn.success.iter().filter_map(checked_part).collect(),
            failure: self.txn.failure.iter().filter_map(checked_part).collect(),
        };
        views.check_txn(&self.caller, &checked).is_ok()
            && self.txn.visit(|txn| views.check_txn(&self.caller, txn)).is_err()
    }
}

/// What every release checks of an operation.
fn checked_part(operation: &RequestOp) -> Option<RequestOp> {
    match &operation.request {
        Some(Request::RequestTxn(_)) => None,
        Some(Request::RequestPut(put)) => {
            let put = PutRequest { lease: 0, prev_kv: false, ..put.clone() };
            Some(RequestOp { request: Some(Request::RequestPut(put)) })
        }
        _ => Some(operation.clone()),
    }
}

/// Applies etcd's entries to a temporary checkpoint of an imported state.
pub(super) struct Trial {
    applier: Applier,
    views: Views,
    applied: Applied,
    // Dropped last, when the files are closed.
    directory: TempDir,
}

impl Trial {
    /// Makes the checkpoint inside `state`, whose storage must be closed.
    pub(super) fn begin(state: &Path) -> Result<Trial, Error> {
        let original = Storage::open(state, StorageOptions::default())?;
        let directory = TempDir::with_prefix_in("trial.", state).map_err(Error::io(state))?;
        original.checkpoint(&directory.path().join(FIRST_GENERATION))?;
        drop(original);
        let storage = Storage::open(directory.path(), StorageOptions::default())?;
        let applied = Applied::load(&storage)?;
        let (applier, views) = Applier::open(storage).map_err(Error::state(state))?;
        Ok(Trial { applier, views, applied, directory })
    }

    /// Applies the next entry as an earlier release would. Returns its user if this server would drop its write.
    ///
    /// A txn that writes nothing does not count: etcd 3.4 never records it as applied.
    pub(super) fn apply(
        &mut self,
        position: Position,
        entry: &EtcdEntry,
    ) -> Result<Option<String>, Error> {
        let denied = PartlyCheckedTxn::of(entry)
            .filter(|txn| txn.is_denied_only_by_newer_checks(&self.views));
        let payload = match entry {
            EtcdEntry::Request(request) => {
                let command = if denied.is_some() { as_root(request) } else { request.clone() };
                Payload::Commands(vec![Proposal { id: IMPORTED, command, awaited: false }])
            }
            // The members do not affect keys or permissions.
            EtcdEntry::Blank | EtcdEntry::Change(_) => Payload::Blank,
        };
        let revision = self.views.mvcc.revision();
        self.applied.position = position;
        self.applier
            .apply(&[Entry { position, payload }], &self.applied)
            .map_err(|error| Error::data(self.directory.path(), error.to_string()))?;
        let has_written = self.views.mvcc.revision() > revision;
        Ok(denied.filter(|_| has_written).map(|txn| txn.caller.user))
    }
}

/// Replaces the user of an encoded request. Protobuf merges messages that follow each other.
fn as_root(request: &Bytes) -> Bytes {
    let header = Some(RequestHeader { username: ROOT.to_owned(), ..RequestHeader::default() });
    let suffix = InternalRaftRequest { header, ..InternalRaftRequest::default() }.encode_to_vec();
    [&request[..], &suffix].concat().into()
}
