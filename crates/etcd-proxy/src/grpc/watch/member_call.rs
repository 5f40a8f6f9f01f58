//! Starts a call of Watch at a member.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use etcd_grpc::proxy::{NO_PROGRESS_PUSH, SHARED_WATCH};
use etcd_grpc::statuses::TOO_MANY_WATCHERS;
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
/// How often a call asks for progress, so that its watches do not resume at a compacted revision.
pub(crate) const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// The most requests that are sent in one piece.
const REQUESTS_AT_ONCE: usize = 64;

/// Whether a member has rejected a watcher for its own limit or that of the user. It checks the permission first.
pub(crate) fn is_over_limit(cancel_reason: &str) -> bool {
    cancel_reason.starts_with(TOO_MANY_WATCHERS)
}

/// The responses of a member. Dropping them ends the call. They also end if the member is cut off from the others.
pub(crate) struct MemberCall(Messages);

impl MemberCall {
    /// Completes with the member's first response, so `requests` must have one that gets it.
    pub(crate) async fn open(
        upstream: &Upstream,
        connection: &Arc<SharedConnection>,
        caller: &Caller,
        requests: impl Stream<Item = RequestUnion> + Send + 'static,
    ) -> Result<MemberCall, Status> {
        let messages =
            requests.map(|it| with_prefix(&encode(&WatchRequest { request_union: Some(it) })));
        let frames = messages.ready_chunks(REQUESTS_AT_ONCE).map(|messages: Vec<Bytes>| {
            Ok::<_, Status>(Frame::data(Bytes::from(messages.concat())))
        });
        let body = Body::new(StreamBody::new(frames));
        let mut request = caller.request(methods::WATCH, body);
        // Every call asks for progress now and then, and no client would see the pushes.
        request.headers_mut().insert(NO_PROGRESS_PUSH, HeaderValue::from_static("true"));
        request.headers_mut().insert(SHARED_WATCH, HeaderValue::from_static("true"));
        let responses = upstream.open(connection, request).await?;
        Ok(MemberCall(responses.take_until(upstream.cut_off(connection)).boxed()))
    }

    /// Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<WatchResponse, Status> {
        decode(self.0.try_next().await?.ok_or_else(ended_early)?)
    }
}
