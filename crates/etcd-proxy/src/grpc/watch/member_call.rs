//! Starts a call of Watch at a member.

use std::time::Duration;

use etcd_grpc::proxy::NO_PROGRESS_PUSH;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{WatchProgressRequest, WatchRequest, WatchResponse};
use etcd_proto::grpc_framing::with_prefix;
use etcd_transport::SharedConnection;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use http::HeaderValue;
use http_body::Frame;
use http_body_util::StreamBody;
use tonic::Status;
use tonic::body::Body;

use crate::grpc::caller::Caller;
use crate::grpc::codec::{Messages, decode, encode};
use crate::grpc::methods;
use crate::grpc::upstream::{Upstream, ended_early};

/// The watch id in responses that reject a watcher or concern the whole stream.
pub(crate) const NO_WATCHER: i64 = -1;
/// The pause before a member is asked again, for a watch or for progress.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(100);
pub(crate) const PROGRESS_REQUEST: RequestUnion =
    RequestUnion::ProgressRequest(WatchProgressRequest {});

/// The responses of a member. Dropping them ends the call.
pub(crate) struct MemberCall(Messages);

impl MemberCall {
    /// Completes with the member's first response, so `requests` must have one that gets it.
    pub(crate) async fn open(
        upstream: &Upstream,
        connection: &SharedConnection,
        caller: &Caller,
        requests: impl Stream<Item = RequestUnion> + Send + 'static,
    ) -> Result<MemberCall, Status> {
        let body = Body::new(StreamBody::new(requests.map(|request| {
            let message = encode(&WatchRequest { request_union: Some(request) });
            Ok::<_, Status>(Frame::data(with_prefix(&message)))
        })));
        let mut request = caller.request(methods::WATCH, body);
        // Every call asks for progress now and then, and no client would see the pushes.
        request.headers_mut().insert(NO_PROGRESS_PUSH, HeaderValue::from_static("true"));
        upstream.open(connection, request).await.map(MemberCall)
    }

    /// Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<WatchResponse, Status> {
        decode(self.0.try_next().await?.ok_or_else(ended_early)?)
    }
}
