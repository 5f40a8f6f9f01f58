//! The handler of each method of the client API.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use axum::body::HttpBody;
use axum::http::{Request, Response};
use bytes::Bytes;
use etcd_grpc::decoder;
use etcd_grpc::method_metrics::MethodMetrics;
use etcd_grpc::methods::{DELETE_RANGE, GrpcService, PUT, RANGE, RpcType, TXN};
use etcd_grpc::request_counter::count_request_bytes;
use etcd_grpc::status_compat::unknown_method;
use etcd_grpc::unary_fast_path::{read_request, respond_in_frames};
use etcd_namespace::Keyed;
use etcd_transport::Connection;
use futures_util::future::BoxFuture;
use prost::Message;
use tonic::Status;
use tonic::body::Body;

use crate::admission::accounting::Admission;
use crate::admission::txn_request::ReceivedTxn;
use crate::admission::unary_request::RequestMemory;
use crate::admission::{request_stream, unary_request};
use crate::audit::subject::Subject;
use crate::auth::service::AuthService;
use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::call::request_stats::log_slow;
use crate::call::response_header::ResponseHeaders;
use crate::client_list::ClientsService;
use crate::cluster::service::ClusterService;
use crate::concurrency::election::ElectionService;
use crate::concurrency::lock::LockService;
use crate::history::service::HistoryService;
use crate::kv::compact::CompactHandler;
use crate::kv::delete::DeleteHandler;
use crate::kv::put::PutHandler;
use crate::kv::range::RangeHandler;
use crate::kv::range_stream::RangeStreamHandler;
use crate::kv::txn::TxnHandler;
use crate::lease::service::LeaseService;
use crate::maintenance::health_service::HealthService;
use crate::maintenance::service::MaintenanceService;
use crate::routes::encoder::IntoHttp as _;
use crate::routes::keyspace;
use crate::routes::rates::{Rate, Rated};
use crate::tenants::TenantService;
use crate::watch::stream::WatchService;

/// The response to a call. It is an error if the request could not be decoded.
pub(crate) type Handled = BoxFuture<'static, Result<Response<Body>, Response<Body>>>;

struct AnyRequest(Box<dyn Any + Send>);

/// A request with its caller and its memory, or the response that refuses it.
type Read<M> = Result<(Caller, M, Option<RequestMemory>), Response<Body>>;

/// Reads a request of one message. As a function, it would keep a second copy of the request in the future of each put.
macro_rules! read {
    ($handlers:ident, $request:ident, $decode:path) => {
        match read_request(&mut $request, $handlers.max_message_bytes, |it| $decode(it).ok()).await
        {
            Ok(message) => (Caller::of(&mut $request), message, None),
            Err(frames) => {
                let request = frames.replay($request).map(Body::new);
                Box::pin(unary_request::read(&$handlers.admission, request, $decode)).await?
            }
        }
    };
}

/// Serves a call with one request: decodes that, awaits the handler, and encodes its result. It is a macro
/// because the handler's future borrows its arguments.
macro_rules! serve {
    ($handlers:ident, $request:ident, $decode:path, |$caller:ident, $message:ident| $handler:expr) => {
        Box::pin(async move {
            let ($caller, mut $message, _memory) = read!($handlers, $request, $decode);
            $caller.translate(&mut $message);
            $caller.audit(|call| call.note_request(&$message));
            Ok($handler.await.into_http(&$handlers.headers, $caller.cut()))
        })
    };
}

/// Like `serve!`, for a rare method, whose handler takes a request of tonic.
macro_rules! serve_rare {
    ($handlers:ident, $request:ident, $service:ident.$method:ident) => {
        Box::pin(async move {
            let (caller, message, _memory) = $handlers.read_rare($request).await?;
            if let Err(status) = $handlers.wait_for(Rated::rate(&message, &caller), &caller).await {
                return Ok(status.into_http());
            }
            let cut = caller.cut().cloned();
            let response = $handlers.$service.$method(caller.join(message)).await;
            Ok(response.into_http(&$handlers.headers, cut.as_ref()))
        })
    };
}

pub(crate) struct Handlers {
    pub(crate) max_message_bytes: usize,
    pub(crate) slow_request: Duration,
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) headers: Arc<ResponseHeaders>,
    pub(crate) puts: Arc<PutHandler>,
    pub(crate) ranges: Arc<RangeHandler>,
    pub(crate) txns: Arc<TxnHandler>,
    pub(crate) deletes: Arc<DeleteHandler>,
    pub(crate) range_streams: Arc<RangeStreamHandler>,
    pub(crate) compactions: Arc<CompactHandler>,
    pub(crate) history: Arc<HistoryService>,
    pub(crate) watch: Arc<WatchService>,
    pub(crate) cluster: Arc<ClusterService>,
    pub(crate) lease: Arc<LeaseService>,
    pub(crate) maintenance: Arc<MaintenanceService>,
    pub(crate) auth: Arc<AuthService>,
    pub(crate) tenants: TenantService,
    pub(crate) clients: ClientsService,
    pub(crate) health: Arc<HealthService>,
    pub(crate) lock: Arc<LockService>,
    pub(crate) election: Arc<ElectionService>,
}

impl Handlers {
    /// Starts a call.
    pub(crate) fn call<B>(
        self: Arc<Self>,
        method: &Arc<MethodMetrics>,
        mut request: Request<B>,
    ) -> Handled
    where
        B: HttpBody<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<axum::BoxError> + Send + Unpin,
    {
        if !self.authorizer.auth().has_keyspaces() {
            return self.dispatch(method, request);
        }
        let method = Arc::clone(method);
        Box::pin(async move {
            let mut caller = Caller::of(&mut request);
            let deadline = caller.deadline(&self.admission.limits);
            keyspace::enter(&self.authorizer, &mut caller, &method, deadline).await;
            let scope = caller.scope().cloned();
            caller.put_back(&mut request);
            let response = self.dispatch(&method, request).await?;
            Ok(match scope {
                Some(scope) => keyspace::hide_prefix(scope, response),
                None => response,
            })
        })
    }

    /// Passes a call to its handler. The four methods that nearly all calls use log their own statistics.
    fn dispatch<B>(self: Arc<Self>, method: &Arc<MethodMetrics>, request: Request<B>) -> Handled
    where
        B: HttpBody<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<axum::BoxError> + Send + Unpin,
    {
        if method.rpc_type == RpcType::BidiStream {
            let request = request_stream::admit(&self.admission, request, method.clone());
            return Box::pin(self.call_with_stream(method.service, request));
        }
        let mut request = count_request_bytes(request, method.clone());
        match method.path.as_str() {
            PUT => serve!(self, request, decoder::message, |caller, put| {
                self.puts.execute_put(&caller, &put)
            }),
            RANGE => serve!(self, request, decoder::message, |caller, range| {
                self.ranges.execute_range(&caller, &range)
            }),
            TXN => serve!(self, request, ReceivedTxn::new, |caller, txn| {
                self.txns.execute_received(&caller, txn)
            }),
            DELETE_RANGE => serve!(self, request, decoder::message, |caller, delete| {
                self.deletes.execute_delete(&caller, delete)
            }),
            _ if method.rpc_type == RpcType::Unary => {
                let remote = request.extensions().get::<Connection>().map(|it| it.remote);
                log_slow(
                    self.slow_request,
                    method.clone(),
                    remote,
                    self.call_other(method, request.map(Body::new)),
                )
            }
            _ => self.call_other(method, request.map(Body::new)),
        }
    }

    async fn call_with_stream(
        self: Arc<Self>,
        service: GrpcService,
        request: Request<Body>,
    ) -> Result<Response<Body>, Response<Body>> {
        let limit = self.max_message_bytes;
        Ok(match service {
            GrpcService::Watch => {
                respond_in_frames(self.watch.start_watch(decoder::stream(request, limit).await?))
            }
            _ => self
                .lease
                .lease_keep_alive(decoder::stream(request, limit).await?)
                .await
                .into_http(&self.headers, None),
        })
    }

    /// Reads the request of a rare method. Only `decode` is compiled for each of them.
    fn read_any(
        &self,
        mut request: Request<Body>,
        decode: fn(Bytes) -> Result<AnyRequest, Status>,
    ) -> BoxFuture<'_, Read<AnyRequest>> {
        Box::pin(async move { Ok(read!(self, request, decode)) })
    }

    /// A new method compiles only once its request says which keys it has.
    async fn read_rare<M: Message + Default + Keyed + Subject + 'static>(
        &self,
        request: Request<Body>,
    ) -> Read<M> {
        let decode = |bytes| Ok(AnyRequest(Box::new(decoder::message::<M>(bytes)?)));
        let (caller, message, memory) = self.read_any(request, decode).await?;
        let mut message: M = *message.0.downcast().expect("it was decoded as this type");
        caller.translate(&mut message);
        caller.audit(|call| call.note_request(&message));
        Ok((caller, message, memory))
    }

    /// Waits for the rates of a rare method. It is boxed, so that it is compiled once.
    fn wait_for<'c>(
        &'c self,
        rate: Rate<'c>,
        caller: &'c Caller,
    ) -> BoxFuture<'c, Result<(), Status>> {
        Box::pin(async move { Ok(rate.wait(&self.admission, caller).await?) })
    }

    fn call_other(self: Arc<Self>, method: &MethodMetrics, request: Request<Body>) -> Handled {
        use GrpcService::{Auth, Cluster, Election, Health, History, Kv, Lease, Lock, Maintenance};
        macro_rules! to {
            ($($handler:tt)+) => { serve_rare!(self, request, $($handler)+) };
        }
        match (method.service, method.name) {
            (Kv, "RangeStream") => Box::pin(async move {
                let (caller, range, _memory) = self.read_rare(request).await?;
                let stream = self.range_streams.execute_range_stream(caller, range).await;
                Ok(stream.into_http(&self.headers, None))
            }),
            (Kv, "Compact") => to!(compactions.compact),
            (Cluster, "MemberAdd") => to!(cluster.member_add),
            (Cluster, "MemberList") => to!(cluster.member_list),
            (Cluster, "MemberPromote") => to!(cluster.member_promote),
            (Cluster, "MemberRemove") => to!(cluster.member_remove),
            (Cluster, "MemberUpdate") => to!(cluster.member_update),
            (GrpcService::Learners, _) => to!(cluster.member_add_auto_promote),
            (Lease, "LeaseGrant") => to!(lease.lease_grant),
            (Lease, "LeaseLeases") => to!(lease.lease_leases),
            (Lease, "LeaseRevoke") => to!(lease.lease_revoke),
            (Lease, "LeaseTimeToLive") => to!(lease.lease_time_to_live),
            (Maintenance, "Alarm") => to!(maintenance.alarm),
            (Maintenance, "Defragment") => to!(maintenance.defragment),
            (Maintenance, "Downgrade") => to!(maintenance.downgrade),
            (Maintenance, "Hash") => to!(maintenance.hash),
            (Maintenance, "HashKV") => to!(maintenance.hash_kv),
            (Maintenance, "MoveLeader") => to!(maintenance.move_leader),
            (Maintenance, "Status") => to!(maintenance.status),
            (Maintenance, "Snapshot") => to!(maintenance.snapshot),
            (Auth, "AuthDisable") => to!(auth.auth_disable),
            (Auth, "AuthEnable") => to!(auth.auth_enable),
            (Auth, "AuthStatus") => to!(auth.auth_status),
            (Auth, "Authenticate") => to!(auth.authenticate),
            (Auth, "RoleAdd") => to!(auth.role_add),
            (Auth, "RoleDelete") => to!(auth.role_delete),
            (Auth, "RoleGet") => to!(auth.role_get),
            (Auth, "RoleGrantPermission") => to!(auth.role_grant_permission),
            (Auth, "RoleList") => to!(auth.role_list),
            (Auth, "RoleRevokePermission") => to!(auth.role_revoke_permission),
            (Auth, "UserAdd") => to!(auth.user_add),
            (Auth, "UserChangePassword") => to!(auth.user_change_password),
            (Auth, "UserDelete") => to!(auth.user_delete),
            (Auth, "UserGet") => to!(auth.user_get),
            (Auth, "UserGrantRole") => to!(auth.user_grant_role),
            (Auth, "UserList") => to!(auth.user_list),
            (Auth, "UserRevokeRole") => to!(auth.user_revoke_role),
            (GrpcService::Tenants, "TenantKeyspace") => to!(tenants.tenant_keyspace),
            (GrpcService::Tenants, "TenantLimit") => to!(tenants.tenant_limit),
            (GrpcService::Tenants, "TenantList") => to!(tenants.tenant_list),
            (GrpcService::Tenants, "TenantUpgrade") => to!(tenants.tenant_upgrade),
            (GrpcService::Clients, _) => to!(clients.client_list),
            (Health, "Check") => to!(health.check),
            (Health, "List") => to!(health.list),
            (Health, "Watch") => to!(health.watch),
            (History, "Changes") => to!(history.changes),
            (History, "RevisionAt") => to!(history.revision_at),
            (History, "ArchivedRange") => to!(history.archived_range),
            (History, "Usage") => to!(history.usage),
            (Lock, "Lock") => to!(lock.lock),
            (Lock, "Unlock") => to!(lock.unlock),
            (Election, "Campaign") => to!(election.campaign),
            (Election, "Leader") => to!(election.leader),
            (Election, "Proclaim") => to!(election.proclaim),
            (Election, "Resign") => to!(election.resign),
            (Election, "Observe") => to!(election.observe),
            _ => Box::pin(std::future::ready(Err(unknown_method(&method.path).into_http()))),
        }
    }
}
