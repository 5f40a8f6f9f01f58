//! The kinds of commands, with the names that etcd's metrics have for them.

use prost::encoding::decode_key;

/// The kind of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is named like the request that it is for")]
pub enum Kind {
    Put,
    DeleteRange,
    Txn,
    /// A read. It is never proposed as a command.
    Range,
    Compaction,
    LeaseGrant,
    /// A revocation by a client, or by the leader after the lease has expired.
    LeaseRevoke,
    LeaseCheckpoint,
    Alarm,
    ClusterVersionSet,
    ClusterMemberAttrSet,
    DowngradeInfoSet,
    Authenticate,
    AuthEnable,
    AuthDisable,
    AuthStatus,
    AuthUserAdd,
    AuthUserDelete,
    AuthUserGet,
    AuthUserChangePassword,
    AuthUserGrantRole,
    AuthUserRevokeRole,
    AuthUserList,
    AuthRoleList,
    AuthRoleAdd,
    AuthRoleDelete,
    AuthRoleGet,
    AuthRoleGrantPermission,
    AuthRoleRevokePermission,
    /// A command that cannot be decoded, or is not supported.
    Unknown,
}

impl Kind {
    /// All kinds, in the order of their numbers.
    pub const ALL: &[Kind] = &[
        Kind::Put,
        Kind::DeleteRange,
        Kind::Txn,
        Kind::Range,
        Kind::Compaction,
        Kind::LeaseGrant,
        Kind::LeaseRevoke,
        Kind::LeaseCheckpoint,
        Kind::Alarm,
        Kind::ClusterVersionSet,
        Kind::ClusterMemberAttrSet,
        Kind::DowngradeInfoSet,
        Kind::Authenticate,
        Kind::AuthEnable,
        Kind::AuthDisable,
        Kind::AuthStatus,
        Kind::AuthUserAdd,
        Kind::AuthUserDelete,
        Kind::AuthUserGet,
        Kind::AuthUserChangePassword,
        Kind::AuthUserGrantRole,
        Kind::AuthUserRevokeRole,
        Kind::AuthUserList,
        Kind::AuthRoleList,
        Kind::AuthRoleAdd,
        Kind::AuthRoleDelete,
        Kind::AuthRoleGet,
        Kind::AuthRoleGrantPermission,
        Kind::AuthRoleRevokePermission,
        Kind::Unknown,
    ];

    /// The kind of an encoded `InternalRaftRequest`, by its first field.
    pub fn of_encoded(mut command: &[u8]) -> Kind {
        decode_key(&mut command).map_or(Kind::Unknown, |(field, _)| Kind::of_field(field.into()))
    }

    /// The kind of a command by the number of its field in `InternalRaftRequest`.
    pub fn of_field(number: u64) -> Kind {
        match number {
            3 => Kind::Range,
            4 => Kind::Put,
            5 => Kind::DeleteRange,
            6 => Kind::Txn,
            7 => Kind::Compaction,
            8 => Kind::LeaseGrant,
            9 | 10_000 => Kind::LeaseRevoke,
            10 => Kind::Alarm,
            11 => Kind::LeaseCheckpoint,
            1_000 => Kind::AuthEnable,
            1_011 => Kind::AuthDisable,
            1_012 => Kind::Authenticate,
            1_013 => Kind::AuthStatus,
            1_100 => Kind::AuthUserAdd,
            1_101 => Kind::AuthUserDelete,
            1_102 => Kind::AuthUserGet,
            1_103 => Kind::AuthUserChangePassword,
            1_104 => Kind::AuthUserGrantRole,
            1_105 => Kind::AuthUserRevokeRole,
            1_106 => Kind::AuthUserList,
            1_107 => Kind::AuthRoleList,
            1_200 => Kind::AuthRoleAdd,
            1_201 => Kind::AuthRoleDelete,
            1_202 => Kind::AuthRoleGet,
            1_203 => Kind::AuthRoleGrantPermission,
            1_204 => Kind::AuthRoleRevokePermission,
            1_300 => Kind::ClusterVersionSet,
            1_301 => Kind::ClusterMemberAttrSet,
            1_302 => Kind::DowngradeInfoSet,
            _ => Kind::Unknown,
        }
    }

    /// The name in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Put => "Put",
            Kind::DeleteRange => "DeleteRange",
            Kind::Txn => "Txn",
            Kind::Range => "Range",
            Kind::Compaction => "Compaction",
            Kind::LeaseGrant => "LeaseGrant",
            Kind::LeaseRevoke => "LeaseRevoke",
            Kind::LeaseCheckpoint => "LeaseCheckpoint",
            Kind::Alarm => "Alarm",
            Kind::ClusterVersionSet => "ClusterVersionSet",
            Kind::ClusterMemberAttrSet => "ClusterMemberAttrSet",
            Kind::DowngradeInfoSet => "DowngradeInfoSet",
            Kind::Authenticate => "Authenticate",
            Kind::AuthEnable => "AuthEnable",
            Kind::AuthDisable => "AuthDisable",
            Kind::AuthStatus => "AuthStatus",
            Kind::AuthUserAdd => "AuthUserAdd",
            Kind::AuthUserDelete => "AuthUserDelete",
            Kind::AuthUserGet => "AuthUserGet",
            Kind::AuthUserChangePassword => "AuthUserChangePassword",
            Kind::AuthUserGrantRole => "AuthUserGrantRole",
            Kind::AuthUserRevokeRole => "AuthUserRevokeRole",
            Kind::AuthUserList => "AuthUserList",
            Kind::AuthRoleList => "AuthRoleList",
            Kind::AuthRoleAdd => "AuthRoleAdd",
            Kind::AuthRoleDelete => "AuthRoleDelete",
            Kind::AuthRoleGet => "AuthRoleGet",
            Kind::AuthRoleGrantPermission => "AuthRoleGrantPermission",
            Kind::AuthRoleRevokePermission => "AuthRoleRevokePermission",
            Kind::Unknown => "unknown",
        }
    }
}
