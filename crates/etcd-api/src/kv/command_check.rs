//! Checks the request in a command, as its service does.

use etcd_proto::etcdserverpb::InternalRaftRequest;

use crate::kv::request_checks::{check_delete_range, check_put, check_range, check_txn};
use crate::kv::txn_duplicate_keys::check_overlaps;
use crate::{Error, Limits};

/// Checks whether a client could have made this command. A deeply nested txn needs a large stack.
///
/// # Errors
/// The error that the service would return for the request.
pub fn check_request(command: &InternalRaftRequest, limits: &Limits) -> Result<(), Error> {
    if let Some(range) = &command.range {
        check_range(range)?;
    }
    if let Some(put) = &command.put {
        check_put(put)?;
    }
    if let Some(delete) = &command.delete_range {
        check_delete_range(delete)?;
    }
    if let Some(txn) = &command.txn {
        check_txn(txn, limits.max_txn_ops)?;
        check_overlaps(txn)?;
    }
    Ok(())
}
