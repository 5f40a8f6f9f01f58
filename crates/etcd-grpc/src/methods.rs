//! The table of gRPC methods: their names, their RPC types, and from when etcd exports their
//! metrics.

/// The path of Range.
pub const RANGE: &str = "/etcdserverpb.KV/Range";
/// The path of Put.
pub const PUT: &str = "/etcdserverpb.KV/Put";
/// The path of DeleteRange.
pub const DELETE_RANGE: &str = "/etcdserverpb.KV/DeleteRange";
/// The path of Txn.
pub const TXN: &str = "/etcdserverpb.KV/Txn";
/// The path of ClientList.
pub const CLIENT_LIST: &str = "/clientspb.Clients/ClientList";
const STATUS: &str = "/etcdserverpb.Maintenance/Status";
const SNAPSHOT: &str = "/etcdserverpb.Maintenance/Snapshot";

/// The methods that a learner serves. It serves a range only if that is serializable, which the
/// service checks.
pub const LEARNER_METHODS: &[&str] = &[STATUS, SNAPSHOT, RANGE, CLIENT_LIST];

/// How many messages a method takes and returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum RpcType {
    /// One request, one response.
    Unary,
    /// One request, a stream of responses.
    ServerStream,
    /// A stream each way.
    BidiStream,
}

impl RpcType {
    /// The value of the label `grpc_type`.
    pub(crate) fn label(self) -> &'static str {
        match self {
            RpcType::Unary => "unary",
            RpcType::ServerStream => "server_stream",
            RpcType::BidiStream => "bidi_stream",
        }
    }
}

/// The gRPC services of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names are those of the services")]
pub enum GrpcService {
    Kv,
    Watch,
    Lease,
    Cluster,
    Maintenance,
    Auth,
    Tenants,
    Health,
    Clients,
    Lock,
    Election,
    History,
    Learners,
}

impl GrpcService {
    const ALL: [GrpcService; 13] = [
        GrpcService::Kv,
        GrpcService::Watch,
        GrpcService::Lease,
        GrpcService::Cluster,
        GrpcService::Learners,
        GrpcService::Maintenance,
        GrpcService::Auth,
        GrpcService::Tenants,
        GrpcService::Health,
        GrpcService::Clients,
        GrpcService::Lock,
        GrpcService::Election,
        GrpcService::History,
    ];

    /// The full name, which paths begin with.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            GrpcService::Kv => "etcdserverpb.KV",
            GrpcService::Watch => "etcdserverpb.Watch",
            GrpcService::Lease => "etcdserverpb.Lease",
            GrpcService::Cluster => "etcdserverpb.Cluster",
            GrpcService::Learners => "etcdserverpb.Learners",
            GrpcService::Maintenance => "etcdserverpb.Maintenance",
            GrpcService::Auth => "etcdserverpb.Auth",
            GrpcService::Health => "grpc.health.v1.Health",
            GrpcService::Tenants => "etcdserverpb.Tenants",
            GrpcService::Clients => "clientspb.Clients",
            GrpcService::Lock => "v3lockpb.Lock",
            GrpcService::Election => "v3electionpb.Election",
            GrpcService::History => "historypb.History",
        }
    }

    /// The service with this full name.
    pub(crate) fn named(name: &str) -> Option<GrpcService> {
        GrpcService::ALL.into_iter().find(|service| service.name() == name)
    }
}

/// Methods of one service that have the same type.
pub(crate) struct Methods {
    pub(crate) service: GrpcService,
    pub(crate) rpc_type: RpcType,
    pub(crate) names: &'static [&'static str],
    pub(crate) exported: Exported,
}

/// From when the metrics of a method are exported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Exported {
    /// From the start, with the value zero.
    FromStart,
    /// From the first call: etcd registers these services after it has initialized the counters.
    FromFirstCall,
}

/// All methods that etcd 3.7.5 counts, and this server's own.
pub(crate) const ALL: &[Methods] = &[
    from_start(GrpcService::Kv, RpcType::Unary, &["Compact", "DeleteRange", "Put", "Range", "Txn"]),
    from_start(GrpcService::Kv, RpcType::ServerStream, &["RangeStream"]),
    from_start(GrpcService::Watch, RpcType::BidiStream, &["Watch"]),
    from_start(
        GrpcService::Lease,
        RpcType::Unary,
        &["LeaseGrant", "LeaseLeases", "LeaseRevoke", "LeaseTimeToLive"],
    ),
    from_start(GrpcService::Lease, RpcType::BidiStream, &["LeaseKeepAlive"]),
    from_start(
        GrpcService::Cluster,
        RpcType::Unary,
        &["MemberAdd", "MemberList", "MemberPromote", "MemberRemove", "MemberUpdate"],
    ),
    from_start(
        GrpcService::Maintenance,
        RpcType::Unary,
        &["Alarm", "Defragment", "Downgrade", "Hash", "HashKV", "MoveLeader", "Status"],
    ),
    from_start(GrpcService::Maintenance, RpcType::ServerStream, &["Snapshot"]),
    from_start(
        GrpcService::Auth,
        RpcType::Unary,
        &[
            "AuthDisable",
            "AuthEnable",
            "AuthStatus",
            "Authenticate",
            "RoleAdd",
            "RoleDelete",
            "RoleGet",
            "RoleGrantPermission",
            "RoleList",
            "RoleRevokePermission",
            "UserAdd",
            "UserChangePassword",
            "UserDelete",
            "UserGet",
            "UserGrantRole",
            "UserList",
            "UserRevokeRole",
        ],
    ),
    from_start(GrpcService::Health, RpcType::Unary, &["Check", "List"]),
    from_start(GrpcService::Health, RpcType::ServerStream, &["Watch"]),
    from_first_call(GrpcService::Learners, RpcType::Unary, &["MemberAddAutoPromote"]),
    from_first_call(
        GrpcService::Tenants,
        RpcType::Unary,
        &["TenantKeyspace", "TenantLimit", "TenantList", "TenantUpgrade"],
    ),
    from_first_call(GrpcService::Clients, RpcType::Unary, &["ClientList"]),
    from_first_call(GrpcService::Lock, RpcType::Unary, &["Lock", "Unlock"]),
    from_first_call(
        GrpcService::Election,
        RpcType::Unary,
        &["Campaign", "Leader", "Proclaim", "Resign"],
    ),
    from_first_call(GrpcService::Election, RpcType::ServerStream, &["Observe"]),
    from_first_call(
        GrpcService::History,
        RpcType::Unary,
        &["ArchivedRange", "Changes", "RevisionAt", "Usage"],
    ),
];

const fn from_start(
    service: GrpcService,
    rpc_type: RpcType,
    names: &'static [&'static str],
) -> Methods {
    Methods { service, rpc_type, names, exported: Exported::FromStart }
}

const fn from_first_call(
    service: GrpcService,
    rpc_type: RpcType,
    names: &'static [&'static str],
) -> Methods {
    Methods { service, rpc_type, names, exported: Exported::FromFirstCall }
}

/// The type of the method at a path; `None` if there is no such method.
pub(crate) fn rpc_type(path: &str) -> Option<RpcType> {
    let (service, name) = path.strip_prefix('/')?.split_once('/')?;
    let has_method =
        |methods: &&Methods| methods.service.name() == service && methods.names.contains(&name);
    ALL.iter().find(has_method).map(|methods| methods.rpc_type)
}

#[cfg(test)]
mod tests {
    use prost_reflect::DescriptorPool;

    use super::*;

    #[test]
    fn services_have_the_names_that_clients_call() {
        let pool = DescriptorPool::decode(etcd_proto::DESCRIPTORS).unwrap();
        for service in GrpcService::ALL {
            let name = service.name();
            let declared = pool.get_service_by_name(name).expect(name);
            assert!(declared.name().eq_ignore_ascii_case(&format!("{service:?}")), "{name}");
        }
    }

    #[test]
    fn each_path_is_that_of_a_method() {
        for path in [RANGE, PUT, DELETE_RANGE, TXN, STATUS] {
            assert_eq!(rpc_type(path), Some(RpcType::Unary), "{path}");
        }
        for path in ["/etcdserverpb.KV/RangeStream", SNAPSHOT] {
            assert_eq!(rpc_type(path), Some(RpcType::ServerStream), "{path}");
        }
        assert_eq!(rpc_type("/etcdserverpb.Watch/Watch"), Some(RpcType::BidiStream));
        assert_eq!(rpc_type("/etcdserverpb.KV/Get"), None);
    }
}
