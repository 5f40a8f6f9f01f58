//! Routes calls to the gRPC services for clients.

use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::HttpBody;
use axum::http::{Request, Response};
use bytes::Bytes;
use etcd_proto::etcdserverpb::auth_server::AuthServer;
use etcd_proto::etcdserverpb::cluster_server::ClusterServer;
use etcd_proto::etcdserverpb::kv_server::KvServer;
use etcd_proto::etcdserverpb::lease_server::LeaseServer;
use etcd_proto::etcdserverpb::maintenance_server::MaintenanceServer;
use etcd_proto::healthpb::health_server::HealthServer;
use etcd_proto::v3electionpb::election_server::ElectionServer;
use etcd_proto::v3lockpb::lock_server::LockServer;
use etcd_spans::{Incoming, Spans};
use etcd_transport::Connection;
use futures_util::future::BoxFuture;
use tonic::Status;
use tonic::body::Body;
use tower_service::Service;

use crate::Api;
use crate::admission::request_stream;
use crate::admission::unary_request;
use crate::auth::service::AuthService;
use crate::call::request_stats;
use crate::cluster::service::ClusterService;
use crate::concurrency::election::ElectionService;
use crate::concurrency::lock::LockService;
use crate::grpc::methods::{self, GrpcService, RpcType};
use crate::grpc::response_body::{ResponseBody, count_request_bytes, count_response};
use crate::grpc::status_compat;
use crate::kv::service::KvService;
use crate::lease::service::LeaseService;
use crate::maintenance::health_service::HealthService;
use crate::maintenance::service::MaintenanceService;
use crate::routes::delete_route;
use crate::routes::grpc_options::with_grpc_options;
use crate::routes::interceptor;
use crate::routes::put_route;
use crate::routes::range_route;
use crate::routes::trace_guard::TraceGuard;
use crate::routes::txn_route;
use crate::state::metrics::{Call, MethodMetrics};
use crate::watch::service;

/// The gRPC services of a member. A call of any other method is answered with `Unimplemented`.
pub fn routes(api: Api) -> Services {
    let api = Arc::new(api);
    let limits = &api.limits;
    let maintenance = MaintenanceService::new(api.clone());
    Services(Arc::new(Servers {
        kv: with_grpc_options!(KvServer::new(KvService::new(api.clone())), limits),
        cluster: with_grpc_options!(ClusterServer::new(ClusterService::new(api.clone())), limits),
        maintenance: with_grpc_options!(MaintenanceServer::new(maintenance), limits),
        lease: with_grpc_options!(LeaseServer::new(LeaseService::new(api.clone())), limits),
        auth: with_grpc_options!(AuthServer::new(AuthService::new(api.clone())), limits),
        lock: with_grpc_options!(LockServer::new(LockService::new(api.clone())), limits),
        election: with_grpc_options!(
            ElectionServer::new(ElectionService::new(api.clone())),
            limits
        ),
        health: with_grpc_options!(HealthServer::new(HealthService::new(api.clone())), limits),
        api,
    }))
}

/// All services as one, made by [`routes`]. It is always ready, and cheap to clone.
#[derive(Clone)]
pub struct Services(Arc<Servers>);

impl<B> Service<Request<B>> for Services
where
    B: HttpBody<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<axum::BoxError> + Send + Unpin,
{
    type Response = Response<ResponseBody>;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> ResponseFuture {
        match &self.0.api.spans {
            None => self.0.respond(request),
            Some(spans) => self.0.respond_traced(spans, request),
        }
    }
}

/// The server of each service.
struct Servers {
    api: Arc<Api>,
    kv: KvServer<KvService>,
    cluster: ClusterServer<ClusterService>,
    maintenance: MaintenanceServer<MaintenanceService>,
    lease: LeaseServer<LeaseService>,
    auth: AuthServer<AuthService>,
    lock: LockServer<LockService>,
    election: ElectionServer<ElectionService>,
    health: HealthServer<HealthService>,
}

impl Servers {
    /// Responds to a call, and traces it if it is sampled.
    #[cold]
    fn respond_traced<B>(&self, spans: &Spans, mut request: Request<B>) -> ResponseFuture
    where
        B: HttpBody<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<axum::BoxError> + Send + Unpin,
    {
        // Unknown methods are not traced, as in etcd.
        if self.api.metrics.method(request.uri().path()).is_none() {
            return self.respond(request);
        }
        let connection = request.extensions().get::<Connection>();
        let call = Incoming {
            path: request.uri().path(),
            headers: request.headers(),
            listener: connection.map(|connection| &*connection.listener),
        };
        let Some(traced) = spans.begin(&call) else { return self.respond(request) };
        traced.remark(|| match connection {
            Some(connection) => format!("from {}", connection.remote),
            None => "from this member's JSON gateway".to_owned(),
        });
        request.extensions_mut().insert(traced.clone());
        let response = self.respond(request);
        ResponseFuture(State::Traced(Box::new(response), Some(TraceGuard(traced))))
    }

    /// Responds to a call. One that the interceptor refuses is not counted, as in etcd.
    fn respond<B>(&self, request: Request<B>) -> ResponseFuture
    where
        B: HttpBody<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<axum::BoxError> + Send + Unpin,
    {
        let method = self.api.metrics.method(request.uri().path());
        let rpc_type = method.map(|method| method.rpc_type);
        if let Err(refusal) = interceptor::check(&self.api, &request, rpc_type) {
            return ResponseFuture(State::Refused(refusal));
        }
        let Some(method) = method else {
            let path = request.uri().path().to_owned();
            return ResponseFuture(match GrpcService::of_path(&path) {
                Some(service) => State::Uncounted(self.call(service, request), path),
                None => State::Refused(status_compat::unknown_method(&path)),
            });
        };
        let call = Call::start(method.clone());
        let has_own_route = methods::OWN_ROUTES.contains(&method.path.as_str());
        let response = if method.rpc_type == RpcType::BidiStream {
            self.call(method.service, request_stream::admit(&self.api, request, method.clone()))
        } else if has_own_route {
            self.call(method.service, count_request_bytes(request, method.clone()))
        } else {
            let (request, memory) =
                unary_request::admit(&self.api, count_request_bytes(request, method.clone()));
            let response = self.call_logged(method, request);
            Box::pin(async move {
                let _memory = memory;
                response.await
            })
        };
        let rewriting = (!has_own_route).then(|| self.api.clone());
        ResponseFuture(State::Counted(response, Some((call, rewriting))))
    }

    /// Calls a service, and logs a unary call that takes long.
    fn call_logged<B>(&self, method: &Arc<MethodMetrics>, request: Request<B>) -> ServiceFuture
    where
        B: HttpBody<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<axum::BoxError> + Send + Unpin,
    {
        if method.rpc_type != RpcType::Unary || request_stats::is_logged_by_service(&method.path) {
            return self.call(method.service, request);
        }
        let connection = request.extensions().get::<Connection>();
        let remote = connection.map(|connection| connection.remote);
        let response = self.call(method.service, request);
        request_stats::log_slow(self.api.limits.slow_request, method.clone(), remote, response)
    }

    fn call<B>(&self, service: GrpcService, request: Request<B>) -> ServiceFuture
    where
        B: HttpBody<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<axum::BoxError> + Send + Unpin,
    {
        let api = || self.api.clone();
        match service {
            // These methods have codecs of their own.
            GrpcService::Kv => match request.uri().path() {
                methods::RANGE => Box::pin(range_route::serve_range(api(), request)),
                methods::RANGE_STREAM => Box::pin(range_route::serve_range_stream(api(), request)),
                methods::TXN => Box::pin(txn_route::serve(api(), request)),
                methods::PUT => Box::pin(put_route::serve(api(), request)),
                methods::DELETE_RANGE => Box::pin(delete_route::serve(api(), request)),
                _ => self.kv.clone().call(request),
            },
            GrpcService::Cluster => self.cluster.clone().call(request),
            GrpcService::Maintenance => self.maintenance.clone().call(request),
            GrpcService::Watch => match request.uri().path() {
                methods::WATCH => Box::pin(service::serve(api(), request.map(Body::new))),
                path => {
                    let response = status_compat::unknown_method(path).into_http();
                    Box::pin(std::future::ready(Ok(response)))
                }
            },
            GrpcService::Lease => self.lease.clone().call(request),
            GrpcService::Auth => self.auth.clone().call(request),
            GrpcService::Lock => self.lock.clone().call(request),
            GrpcService::Election => self.election.clone().call(request),
            GrpcService::Health => self.health.clone().call(request),
        }
    }
}

/// The response of a service.
type ServiceFuture = BoxFuture<'static, Result<Response<Body>, Infallible>>;

/// The response to a call: counted, and with the statuses of etcd's gRPC library.
pub struct ResponseFuture(State);

enum State {
    /// No service gets the call.
    Refused(Status),
    /// The path names a method that etcd does not know.
    Uncounted(ServiceFuture, String),
    /// It has the `Api` if the headers of its messages still lack the leader.
    Counted(ServiceFuture, Option<(Call, Option<Arc<Api>>)>),
    /// Any of the others, with the trace that ends with it.
    Traced(Box<ResponseFuture>, Option<TraceGuard>),
}

impl Future for ResponseFuture {
    type Output = Result<Response<ResponseBody>, Infallible>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Poll::Ready(Ok(match &mut self.get_mut().0 {
            State::Refused(refusal) => refusal.clone().into_http().map(ResponseBody::uncounted),
            State::Uncounted(response, path) => {
                let response = ready!(response.as_mut().poll(cx))?;
                status_compat::convert_response(response, path).map(ResponseBody::uncounted)
            }
            State::Counted(response, call) => {
                let response = ready!(response.as_mut().poll(cx))?;
                let (call, api) = call.take().expect("a future that is ready is not polled again");
                let mut response = status_compat::convert_response(response, &call.method().path);
                let memory = response.extensions_mut().remove();
                count_response(response, call).map(|body| body.with_leader_id(api).holding(memory))
            }
            State::Traced(response, guard) => {
                let response = ready!(Pin::new(response).poll(cx))?;
                let guard = guard.take().expect("a future that is ready is not polled again");
                guard.end_with(response)
            }
        }))
    }
}
