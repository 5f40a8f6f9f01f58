//! The format `protobuf`.

use etcd_cli::Failure;
use etcd_proto::etcdserverpb as pb;
use prost::Message as _;

use super::unsupported;
use crate::Result;

/// A response that can be printed in the format `protobuf`.
pub trait Protobuf {
    /// The encoded message. Fails where etcd's program does.
    fn protobuf(&self) -> Result<Vec<u8>>;
}

macro_rules! encode {
    (|$response:ident| $message:expr; $($type:ident)*) => {$(
        impl Protobuf for pb::$type {
            fn protobuf(&self) -> Result<Vec<u8>> {
                let $response = self;
                Ok($message.encode_to_vec())
            }
        }
    )*};
}

encode! {
    |response| response;
    RangeResponse PutResponse DeleteRangeResponse TxnResponse WatchResponse MemberAddResponse
    MemberRemoveResponse MemberUpdateResponse MemberPromoteResponse MemberListResponse AlarmResponse
    MoveLeaderResponse DowngradeResponse AuthStatusResponse AuthUserAddResponse AuthUserGetResponse
    AuthUserListResponse AuthUserDeleteResponse AuthUserChangePasswordResponse
    AuthUserGrantRoleResponse AuthUserRevokeRoleResponse AuthRoleAddResponse AuthRoleGetResponse
    AuthRoleListResponse AuthRoleDeleteResponse AuthRoleGrantPermissionResponse
    AuthRoleRevokePermissionResponse
}

// etcd's program prints only the header of these.
encode! {
    |response| response.header.unwrap_or_default();
    LeaseGrantResponse LeaseKeepAliveResponse LeaseTimeToLiveResponse LeaseLeasesResponse
}

impl Protobuf for pb::LeaseRevokeResponse {
    fn protobuf(&self) -> Result<Vec<u8>> {
        Err(Failure::unsupported("marshal unsupported for type *clientv3.LeaseRevokeResponse"))
    }
}

impl<T> Protobuf for Vec<T> {
    fn protobuf(&self) -> Result<Vec<u8>> {
        Err(unsupported("protobuf"))
    }
}
