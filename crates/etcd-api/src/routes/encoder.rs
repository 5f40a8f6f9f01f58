//! Encodes what a handler returns as an HTTP response.

use std::sync::Arc;
use std::task::Poll;

use axum::http::Response;
use bytes::BytesMut;
use etcd_grpc::unary_fast_path;
use etcd_grpc::unary_fast_path::{check_len, respond_in_frames};
use etcd_namespace::Keyed as _;
use etcd_nesting::Deep;
use etcd_proto::grpc_framing::{PREFIX_BYTES, put_prefix};
use etcd_proto::healthpb::{HealthCheckResponse, HealthListResponse};
use etcd_proto::{clientspb, etcdserverpb, historypb, v3electionpb, v3lockpb};
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _};
use prost::Message as _;
use tonic::Status;
use tonic::body::Body;

use crate::call::response_header::{Header, ResponseHeaders};
use crate::call::scope::Scope;
use crate::kv::range_encoder::EncodedRangeResponse;
use crate::kv::range_stream;
use crate::kv::response_stream::ReadResponse;

/// The messages of a stream that are ready share a buffer until it has this length.
const FRAME_BYTES: usize = 32 << 10;

/// The keyspace whose prefix a response loses.
type Cut<'c> = Option<&'c Arc<Scope>>;

/// The result of a handler.
pub(crate) trait IntoHttp {
    /// Key-values that are encoded already have lost the prefix when they were read.
    fn into_http(self, headers: &Arc<ResponseHeaders>, cut: Cut<'_>) -> Response<Body>;
}

/// A response message.
trait Encode {
    /// Appends it with gRPC's prefix, with the leader in its header, and with the keys that its caller knows.
    fn append(
        self,
        headers: &ResponseHeaders,
        cut: Cut<'_>,
        target: &mut BytesMut,
    ) -> Result<(), Status>;
}

/// Appends gRPC's prefix and the header of a message whose other fields have `len` bytes.
fn append_start(header: Option<Header>, len: usize, target: &mut BytesMut) -> Result<(), Status> {
    let len = header.as_ref().map_or(0, Header::field_len) + len;
    check_len(len)?;
    target.reserve(PREFIX_BYTES + len);
    put_prefix(len, target);
    header.inspect(|header| header.put_field(target));
    Ok(())
}

macro_rules! with_header {
    ($package:ident: $($message:ident)*) => {$(
        impl Encode for $package::$message {
            fn append(mut self, headers: &ResponseHeaders, cut: Cut<'_>, target: &mut BytesMut) -> Result<(), Status> {
                if let Some(scope) = cut {
                    self.strip_prefix(&scope.namespace);
                }
                let header = self.header.take().map(|fields| headers.with_leader(fields));
                append_start(header, self.encoded_len(), target).map(|()| self.encode_raw(target))
            }
        }
    )*};
}

with_header! { etcdserverpb:
    PutResponse DeleteRangeResponse CompactionResponse LeaseKeepAliveResponse MemberAddResponse
    MemberListResponse MemberPromoteResponse MemberRemoveResponse MemberUpdateResponse
    LeaseGrantResponse LeaseLeasesResponse LeaseRevokeResponse LeaseTimeToLiveResponse AlarmResponse
    DefragmentResponse DowngradeResponse HashResponse HashKvResponse MoveLeaderResponse
    StatusResponse SnapshotResponse AuthDisableResponse AuthEnableResponse AuthStatusResponse
    AuthenticateResponse AuthRoleAddResponse AuthRoleDeleteResponse AuthRoleGetResponse
    AuthRoleGrantPermissionResponse AuthRoleListResponse AuthRoleRevokePermissionResponse
    AuthUserAddResponse AuthUserChangePasswordResponse AuthUserDeleteResponse AuthUserGetResponse
    AuthUserGrantRoleResponse AuthUserListResponse AuthUserRevokeRoleResponse
}
with_header! { historypb: ChangesResponse RevisionAtResponse ArchivedRangeResponse UsageResponse }
with_header! { etcdserverpb:
    TenantKeyspaceResponse TenantLimitResponse TenantListResponse TenantUpgradeResponse
}
with_header! { clientspb: ClientListResponse }
with_header! { v3lockpb: LockResponse UnlockResponse }
with_header! { v3electionpb: CampaignResponse LeaderResponse ProclaimResponse ResignResponse }

impl Encode for HealthCheckResponse {
    fn append(self, _: &ResponseHeaders, _: Cut<'_>, target: &mut BytesMut) -> Result<(), Status> {
        append_start(None, self.encoded_len(), target).map(|()| self.encode_raw(target))
    }
}

impl Encode for HealthListResponse {
    fn append(self, _: &ResponseHeaders, _: Cut<'_>, target: &mut BytesMut) -> Result<(), Status> {
        append_start(None, self.encoded_len(), target).map(|()| self.encode_raw(target))
    }
}

impl Encode for Deep<etcdserverpb::TxnResponse> {
    fn append(
        mut self,
        headers: &ResponseHeaders,
        cut: Cut<'_>,
        target: &mut BytesMut,
    ) -> Result<(), Status> {
        if let Some(scope) = cut {
            self.strip_prefix(&scope.namespace);
        }
        let header = self.header.take().map(|fields| headers.with_leader(fields));
        let rest = etcd_nesting::encode(&*self);
        drop(self);
        append_start(header, rest.len(), target).map(|()| target.extend_from_slice(&rest))
    }
}

impl<M: Encode> IntoHttp for tonic::Response<M> {
    fn into_http(self, headers: &Arc<ResponseHeaders>, cut: Cut<'_>) -> Response<Body> {
        let ((_, message, extensions), mut frame) = (self.into_parts(), BytesMut::new());
        let mut response = unary_fast_path::respond(
            message.append(headers, cut, &mut frame).map(|()| frame.freeze()),
        );
        // The extensions have the reservation of a large message.
        response.extensions_mut().extend(extensions);
        response
    }
}

impl<M: Encode + 'static> IntoHttp for tonic::Response<BoxStream<'static, Result<M, Status>>> {
    fn into_http(self, headers: &Arc<ResponseHeaders>, cut: Cut<'_>) -> Response<Body> {
        let (mut messages, headers) = (self.into_inner(), headers.clone());
        let cut = cut.cloned();
        // How the messages have ended, until the frame before that is sent.
        let mut end = None;
        respond_in_frames(futures_util::stream::poll_fn(move |cx| {
            let mut frame = BytesMut::new();
            while end.is_none() && frame.len() < FRAME_BYTES {
                let Poll::Ready(next) = messages.poll_next_unpin(cx) else { break };
                end = match next.map(|message| message?.append(&headers, cut.as_ref(), &mut frame))
                {
                    Some(Ok(())) => None,
                    Some(Err(status)) => Some(Some(Err(status))),
                    None => Some(None),
                };
            }
            match frame.is_empty() {
                true => end.take().map_or(Poll::Pending, Poll::Ready),
                false => Poll::Ready(Some(Ok(frame.freeze()))),
            }
        }))
    }
}

impl IntoHttp for EncodedRangeResponse {
    fn into_http(self, _: &Arc<ResponseHeaders>, _: Cut<'_>) -> Response<Body> {
        unary_fast_path::respond(unary_fast_path::encode(self.encoded_len(), |target| {
            self.encode(target)
        }))
    }
}

impl<T: IntoHttp> IntoHttp for ReadResponse<T> {
    fn into_http(self, headers: &Arc<ResponseHeaders>, cut: Cut<'_>) -> Response<Body> {
        match self {
            ReadResponse::Short(response) => response.into_http(headers, cut),
            ReadResponse::Long(response) => {
                response.frames().map_or_else(Status::into_http, respond_in_frames)
            }
        }
    }
}

impl IntoHttp for range_stream::Messages {
    fn into_http(self, _: &Arc<ResponseHeaders>, _: Cut<'_>) -> Response<Body> {
        respond_in_frames(self.map(|message| message?.frames()).try_flatten())
    }
}

impl<T: IntoHttp> IntoHttp for Result<T, Status> {
    fn into_http(self, headers: &Arc<ResponseHeaders>, cut: Cut<'_>) -> Response<Body> {
        self.map_or_else(Status::into_http, |response| response.into_http(headers, cut))
    }
}
