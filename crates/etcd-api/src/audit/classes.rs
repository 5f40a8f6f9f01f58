//! The kind of each method, for the policy of the audit log.

use etcd_audit::Class;
use etcd_grpc::methods::GrpcService;

/// A method that is not listed counts as administration, and so is logged by default.
pub(crate) fn class_of(service: GrpcService, method: &str) -> Class {
    match (service, method) {
        (GrpcService::Health | GrpcService::History | GrpcService::Watch, _)
        | (GrpcService::Kv, "Range" | "RangeStream")
        | (GrpcService::Lease, "LeaseKeepAlive" | "LeaseLeases" | "LeaseTimeToLive")
        | (GrpcService::Election, "Leader" | "Observe")
        | (_, "ClientList" | "MemberList" | "Status" | "AuthStatus" | "TenantList") => Class::Read,
        (GrpcService::Lease | GrpcService::Lock | GrpcService::Election, _)
        | (GrpcService::Kv, "Put" | "DeleteRange" | "Txn") => Class::Write,
        (GrpcService::Auth, "Authenticate") => Class::Login,
        _ => Class::Admin,
    }
}
