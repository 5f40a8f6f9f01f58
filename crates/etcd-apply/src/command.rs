//! A decoded command, which holds exactly one request.

pub(crate) mod cost;
pub(crate) mod brevity;
pub(crate) mod overtaking;
pub(crate) mod alarm_checks;
pub(crate) mod permission_checks;

use bytes::Bytes;
use etcd_auth::Identity;
use etcd_nesting::{CommandParts, Deep, decode_parts};
use etcd_proto::etcdserverpb::tenant_keyspace_request::Action;
use etcd_proto::etcdserverpb::{
    AlarmRequest, CommandAdditions, CompactionRequest, DeleteRangeRequest, InternalRaftRequest,
    LeaseCheckpointRequest, LeaseExpireRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest,
    TenantKeyspaceRequest, TxnRequest,
};
use etcd_proto::membershippb::{
    ClusterMemberAttrSetRequest, ClusterVersionSetRequest, DowngradeInfoSetRequest,
};
use prost::Message as _;
use prost::encoding::decode_key;

use crate::auth::AuthCommand;
use crate::command::cost::{LEASE_COST, put_cost, txn_cost};
use crate::{Kind, LimitsCommand, Refusal};

/// The lowest number of a field of [`CommandAdditions`].
const FIRST_ADDITION: u32 = 10_100;

/// The request that a replicated `InternalRaftRequest` holds.
#[derive(Debug)]
pub(crate) enum Command {
    Put(PutRequest),
    DeleteRange(DeleteRangeRequest),
    Txn(Deep<TxnRequest>),
    Compaction(CompactionRequest),
    Alarm(AlarmRequest),
    LeaseGrant(LeaseGrantRequest),
    LeaseRevoke(LeaseRevokeRequest),
    LeaseExpire(LeaseExpireRequest),
    LeaseCheckpoint(LeaseCheckpointRequest),
    Auth(AuthCommand),
    PublishMember(ClusterMemberAttrSetRequest),
    SetVersion(ClusterVersionSetRequest),
    SetDowngrade(DowngradeInfoSetRequest),
    Limits(Box<LimitsCommand>),
    Keyspace(TenantKeyspaceRequest),
    /// A request that this server does not support, by the name of its field.
    Unsupported(&'static str),
}

/// Who has proposed a command.
#[derive(Debug)]
pub(crate) struct Origin {
    pub(crate) caller: Identity,
    /// Whether the command comes from the log of a migrated etcd, which has applied it without any rule of tenants.
    pub(crate) is_etcd: bool,
}

impl Command {
    /// Decodes a command and its origin. All members decode the same bytes, so they all
    /// refuse the same commands.
    pub(crate) fn decode(bytes: Bytes) -> Result<(Origin, Command), Refusal> {
        if let Some(command) = Command::of_additions(&bytes) {
            let origin = Origin { caller: Identity::anonymous(), is_etcd: false };
            return Ok((origin, command));
        }
        let mut parts = decode_parts(bytes).map_err(|_| Refusal::Malformed)?;
        let header = parts.header.take().unwrap_or_default();
        let caller = Identity {
            user: header.username,
            revision: header.auth_revision,
            keyspace: header.keyspace,
        };
        // Only etcd gives its requests an id.
        let origin = Origin { caller, is_etcd: header.id != 0 };
        Ok((origin, Command::of(parts).ok_or(Refusal::Malformed)?))
    }

    /// The kind, for the metrics.
    pub(crate) fn kind(&self) -> Kind {
        match self {
            Command::Put(_) => Kind::Put,
            Command::DeleteRange(_) => Kind::DeleteRange,
            Command::Txn(_) => Kind::Txn,
            Command::Compaction(_) => Kind::Compaction,
            Command::Alarm(_) => Kind::Alarm,
            Command::LeaseGrant(_) => Kind::LeaseGrant,
            Command::LeaseRevoke(_) | Command::LeaseExpire(_) => Kind::LeaseRevoke,
            Command::LeaseCheckpoint(_) => Kind::LeaseCheckpoint,
            Command::Auth(command) => command.kind(),
            Command::PublishMember(_) => Kind::ClusterMemberAttrSet,
            Command::SetVersion(_) => Kind::ClusterVersionSet,
            Command::SetDowngrade(_) => Kind::DowngradeInfoSet,
            Command::Limits(_) | Command::Keyspace(_) | Command::Unsupported(_) => Kind::Unknown,
        }
    }

    /// The cost for the quota, in bytes.
    pub(crate) fn cost(&self) -> u64 {
        match self {
            Command::Put(request) => put_cost(request),
            Command::Txn(request) => txn_cost(request),
            Command::LeaseGrant(_) => LEASE_COST,
            Command::Keyspace(TenantKeyspaceRequest {
                action: Some(Action::Grant(grant)), ..
            }) => LEASE_COST * grant.leases.len() as u64,
            _ => 0,
        }
    }

    /// Whether it has another meaning for a caller with a keyspace.
    pub(crate) fn is_translated(&self) -> bool {
        matches!(
            self,
            Command::Put(_)
                | Command::DeleteRange(_)
                | Command::Txn(_)
                | Command::Compaction(_)
                | Command::LeaseGrant(_)
                | Command::LeaseRevoke(_)
        )
    }

    /// The nesting depth of a transaction; zero for other commands.
    pub(crate) fn levels(&self) -> usize {
        match self {
            Command::Txn(txn) => txn.levels(),
            _ => 0,
        }
    }

    /// Decodes a command that etcd lacks.
    fn of_additions(command: &[u8]) -> Option<Command> {
        // Each command passes here, and its first field tells.
        if decode_key(&mut &*command).ok()?.0 < FIRST_ADDITION {
            return None;
        }
        let mut additions = CommandAdditions::decode(command).ok()?;
        let keyspace = additions.keyspace_change.take().map(Command::Keyspace);
        keyspace.or_else(|| Some(Command::Limits(Box::new(LimitsCommand::of(additions)?))))
    }

    /// Takes the request that is set.
    fn of(parts: CommandParts) -> Option<Command> {
        match parts {
            CommandParts { put: Some(put), .. } => Some(Command::Put(put)),
            CommandParts { txn: Some(txn), .. } => Some(Command::Txn(txn)),
            CommandParts { rest, .. } => Command::of_rest(*rest?),
        }
    }

    fn of_rest(mut request: InternalRaftRequest) -> Option<Command> {
        let version = request.cluster_version_set.take().map(Command::SetVersion);
        let publish = request.cluster_member_attr_set.take().map(Command::PublishMember);
        let delete = request.delete_range.take().map(Command::DeleteRange);
        version
            .or(publish)
            .or(delete)
            .or_else(|| request.compaction.take().map(Command::Compaction))
            .or_else(|| request.downgrade_info_set.take().map(Command::SetDowngrade))
            .or_else(|| request.alarm.take().map(Command::Alarm))
            .or_else(|| request.lease_grant.take().map(Command::LeaseGrant))
            .or_else(|| request.lease_revoke.take().map(Command::LeaseRevoke))
            .or_else(|| request.lease_expire.take().map(Command::LeaseExpire))
            .or_else(|| request.lease_checkpoint.take().map(Command::LeaseCheckpoint))
            .or_else(|| AuthCommand::take(&mut request).map(Command::Auth))
            .or_else(|| unsupported(&request).map(Command::Unsupported))
    }
}

macro_rules! first_set {
    ($request:expr, $($field:ident),* $(,)?) => {
        match $request {
            $(request if request.$field.is_some() => Some(stringify!($field)),)*
            _ => None,
        }
    };
}

fn unsupported(request: &InternalRaftRequest) -> Option<&'static str> {
    first_set!(request, range, downgrade_version_test,)
}
