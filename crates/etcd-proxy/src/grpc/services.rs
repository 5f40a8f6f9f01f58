//! Routes each gRPC call to the part of the proxy that handles it, or else to a member.

use std::sync::Arc;
use std::time::Duration;

use crate::config::GrpcProxyFlags;
use bytes::Bytes;
use etcd_grpc::proxy;
use etcd_grpc::response_body::ResponseBody;
use etcd_namespace::Keyed;
use etcd_proto::etcdserverpb::request_op::Request::{RequestDeleteRange, RequestPut};
use etcd_proto::etcdserverpb::{LeaseTimeToLiveResponse, TenantListResponse};
use etcd_proto::grpc_timeout::{self, GRPC_TIMEOUT};
use etcd_proto::historypb::{
    ArchivedRangeRequest, ArchivedRangeResponse, ChangesRequest, ChangesResponse, UsageRequest,
    UsageResponse,
};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use http::{Request, Response};
use prost::Message;
use tokio::time::timeout;
use tonic::body::Body;
use tonic::codec::CompressionEncoding;
use tonic::server::Grpc;
use tonic::{Status, Streaming};
use tower::service_fn;

use crate::grpc::caller::Caller;
use crate::grpc::codec::{BytesCodec, Messages, decode, encode};
use crate::grpc::key_range::KeyRange;
use crate::grpc::kv::Kv;
use crate::grpc::member_list::MemberList;
use crate::grpc::message_log::MessageLog;
use crate::grpc::methods;
use crate::grpc::metrics::Metrics;
use crate::grpc::renewals::Renewals;
use crate::grpc::upstream::Upstream;
use crate::grpc::watch::call::{self, ClientLibrary};
use crate::grpc::watch::watcher::Watchers;

/// gRPC's limit of a request. A larger `--max-send-bytes` raises it.
const MAX_REQUEST_BYTES: usize = 4 << 20;
/// A member may close a connection for oversized headers, and all clients share the connection.
const MAX_TOKEN_BYTES: usize = 16 << 10;

/// The parts of a proxy.
pub(crate) struct Services {
    pub(crate) upstream: Arc<Upstream>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) kv: Arc<Kv>,
    pub(crate) watchers: Arc<Watchers>,
    pub(crate) renewals: Renewals,
    pub(crate) member_list: Option<MemberList>,
    logs_messages: bool,
}

/// A call without its messages.
struct Call {
    path: String,
    caller: Caller,
    time_limit: Duration,
    log: Option<MessageLog>,
    /// It is determined only for a call of Watch.
    library: ClientLibrary,
}

impl Services {
    pub(crate) fn new(upstream: Upstream, flags: &GrpcProxyFlags) -> Services {
        let (upstream, metrics) = (Arc::new(upstream), Arc::new(Metrics::new()));
        let kv = Arc::new(Kv::new(upstream.clone(), metrics.clone(), flags));
        tokio::spawn(Upstream::check_leaders(Arc::downgrade(&upstream)));
        Services {
            watchers: Arc::new(Watchers::new(
                upstream.clone(),
                metrics.clone(),
                kv.namespace.clone(),
            )),
            renewals: Renewals::new(upstream.clone()),
            member_list: MemberList::new(kv.clone(), flags),
            logs_messages: flags.experimental_enable_grpc_logging,
            upstream,
            metrics,
            kv,
        }
    }

    pub(crate) async fn serve(self: Arc<Self>, request: Request<Body>) -> Response<ResponseBody> {
        proxy::serve(&self.metrics.calls, request, |request| self.clone().respond(request)).await
    }

    async fn respond(self: Arc<Self>, request: Request<Body>) -> Response<Body> {
        let time_limit = request.headers().get(GRPC_TIMEOUT);
        let time_limit = time_limit.and_then(|text| grpc_timeout::parse(text.to_str().ok()?).ok());
        let call = Arc::new(Call {
            path: request.uri().path().to_owned(),
            caller: Caller::of(request.headers()),
            time_limit: time_limit.unwrap_or(Duration::MAX),
            log: self.logs_messages.then(|| MessageLog::of(&request)).flatten(),
            library: match request.uri().path() {
                methods::WATCH => ClientLibrary::of(request.headers()),
                _ => ClientLibrary::default(),
            },
        });
        let mut grpc = Grpc::new(BytesCodec)
            .accept_compressed(CompressionEncoding::Gzip)
            .max_decoding_message_size(self.upstream.max_send_bytes.max(MAX_REQUEST_BYTES));
        let service = service_fn(move |requests: tonic::Request<Streaming<Bytes>>| {
            let (services, call) = (self.clone(), call.clone());
            async move {
                let responses = services.route_logged(&call, requests.into_inner().boxed()).await;
                responses.map(tonic::Response::new)
            }
        });
        grpc.streaming(service, request).await
    }

    async fn route_logged(&self, call: &Call, requests: Messages) -> Result<Messages, Status> {
        let Some(log) = call.log.clone() else { return self.route(call, requests).await };
        let request_log = log.clone();
        let requests = requests.inspect(move |request| request_log.request(request.as_ref()));
        let responses = self.route(call, requests.boxed()).await;
        let responses = responses.inspect_err(|status| log.response(Err(status)))?;
        Ok(responses.inspect(move |response| log.response(response.as_ref())).boxed())
    }

    async fn route(&self, call: &Call, mut requests: Messages) -> Result<Messages, Status> {
        let (path, caller) = (call.path.as_str(), &call.caller);
        if caller.token_bytes() > MAX_TOKEN_BYTES {
            return Err(etcd_grpc::statuses::invalid_auth_token());
        }
        match path {
            methods::WATCH => {
                let library = call.library.clone();
                return Ok(call::serve(self.watchers.clone(), caller.clone(), library, requests));
            }
            methods::LEASE_KEEP_ALIVE => return Ok(self.renewals.serve(caller, requests)),
            _ => {}
        }
        let (Some(request), None) = (requests.try_next().await?, requests.try_next().await?) else {
            return Err(Status::internal(
                "cardinality violation: expected exactly one request message",
            ));
        };
        if path == methods::RANGE_STREAM {
            return self.kv.clone().range_stream(caller, decode(request)?).await;
        }
        if !proxy::is_unary(path) {
            return self.upstream.stream(caller, path, &request).await;
        }
        let response = timeout(call.time_limit, self.unary(caller, path, request)).await;
        let response =
            response.map_err(|_| Status::deadline_exceeded("context deadline exceeded"))??;
        Ok(stream::iter([Ok(response)]).boxed())
    }

    async fn unary(&self, caller: &Caller, path: &str, request: Bytes) -> Result<Bytes, Status> {
        match (path, &self.member_list) {
            (methods::RANGE, _) => self.kv.range(caller, decode(request)?).await,
            (methods::PUT, _) => self.kv.write(caller, RequestPut(decode(request)?)).await,
            (methods::DELETE_RANGE, _) => {
                self.kv.write(caller, RequestDeleteRange(decode(request)?)).await
            }
            (methods::TXN, _) => self.kv.txn(caller, request).await,
            (methods::LEASE_TIME_TO_LIVE, _) => {
                let mut lease: LeaseTimeToLiveResponse =
                    decode(self.upstream.read(caller, path, &request).await?)?;
                lease.strip_prefix(&self.kv.namespace);
                Ok(encode(&lease))
            }
            (methods::CHANGES, _) => {
                self.translated::<ChangesRequest, ChangesResponse>(caller, path, request).await
            }
            (methods::ARCHIVED_RANGE, _) => {
                self.translated::<ArchivedRangeRequest, ArchivedRangeResponse>(
                    caller, path, request,
                )
                .await
            }
            (methods::USAGE, _) => {
                self.translated::<UsageRequest, UsageResponse>(caller, path, request).await
            }
            (methods::TENANT_LIST, _) if !self.kv.namespace.is_empty() => {
                let list = decode(self.upstream.call(caller, path, &request).await?)?;
                Ok(encode(&TenantListResponse { is_behind_namespace: true, ..list }))
            }
            (methods::MEMBER_LIST, Some(list)) => Ok(encode(&list.response().await)),
            _ => {
                let _invalidation = methods::outdates_reads(path)
                    .then(|| self.kv.invalidation(vec![KeyRange::ALL]));
                self.upstream.call(caller, path, &request).await
            }
        }
    }

    /// Forwards a call with its keys in the namespace.
    async fn translated<In, Out>(
        &self,
        caller: &Caller,
        path: &str,
        request: Bytes,
    ) -> Result<Bytes, Status>
    where
        In: Keyed + Message + Default,
        Out: Keyed + Message + Default,
    {
        let mut request: In = decode(request)?;
        request.add_prefix(&self.kv.namespace);
        let mut response: Out = decode(self.upstream.call(caller, path, &encode(&request)).await?)?;
        response.strip_prefix(&self.kv.namespace);
        Ok(encode(&response))
    }
}
