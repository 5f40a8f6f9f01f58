//! The result of a command.

use etcd_nesting::Deep;
use etcd_proto::etcdserverpb::{
    AlarmResponse, CompactionResponse, DeleteRangeResponse, LeaseGrantResponse,
    LeaseRevokeResponse, PutResponse, TenantKeyspaceResponse, TxnResponse,
};

use crate::{AuthResponse, Refusal};

/// The result of a command, which raft returns to its caller.
pub type Reply = Result<CommandResponse, Refusal>;

/// The response of a command that was executed. Headers have only the revision; the API layer adds the
/// other fields.
#[derive(Debug, Clone, PartialEq)]
pub enum CommandResponse {
    /// The response to a put.
    Put(PutResponse),
    /// The response to a delete.
    DeleteRange(DeleteRangeResponse),
    /// The response to a transaction.
    Txn(Deep<TxnResponse>),
    /// The response to a compaction.
    Compaction(CompactionResponse),
    /// The response to the grant of a lease.
    LeaseGrant(LeaseGrantResponse),
    /// The response to the revocation of a lease.
    LeaseRevoke(LeaseRevokeResponse),
    /// The response to a request on alarms.
    Alarm(AlarmResponse),
    /// The result of a command on users, roles or tokens, and the revision of the keys.
    Auth(AuthResponse, i64),
    /// The response to a change of a keyspace.
    Keyspace(Box<TenantKeyspaceResponse>),
    /// The command has no response, or no caller on this member waits for it.
    Done,
}
