//! Encodes the response to a put or a delete that is whole in memory.

use std::convert::Infallible;

use axum::http::Response;
use etcd_proto::etcdserverpb::ResponseHeader;
use prost::Message;
use tonic::body::Body;

use crate::Api;
use crate::call::caller::Caller;
use crate::grpc::unary_fast_path;

/// Adds the leader to `header`, and encodes it before `rest`, which has the other fields. A large response counts
/// against the budget until it is sent.
pub(crate) fn respond(
    api: &Api,
    caller: &Caller,
    header: Option<ResponseHeader>,
    rest: &impl Message,
) -> Result<Response<Body>, Infallible> {
    let header = api.with_leader(header.unwrap_or_default());
    let len = header.field_len() + rest.encoded_len();
    let encoded = unary_fast_path::encode(len, |target| {
        header.put_field(target);
        rest.encode_raw(target);
    });
    unary_fast_path::respond_holding(encoded, api.count_response(caller, len))
}
