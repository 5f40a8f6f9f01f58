//! Routes calls to the gRPC services for clients.

use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::HttpBody;
use axum::http::{Request, Response};
use bytes::Bytes;
use etcd_apply::Reply;
use etcd_audit::AuditLog;
use etcd_grpc::method_metrics::{Call, MethodMetrics};
use etcd_grpc::methods::RpcType;
use etcd_grpc::response_body::{ResponseBody, count_response, refusal};
use etcd_grpc::{gzip, response_stream, status_compat};
use etcd_raft::RaftInternals;
use etcd_spans::{Incoming, Spans};
use etcd_transport::Connection;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, TryFutureExt as _};
use tonic::Status;
use tower_service::Service;

use crate::call::caller::{Caller, has_token};
use crate::call::require_leader::requires_leader;
use crate::call::usage;
use crate::components::Components;
use crate::routes::audit_guard::AuditGuard;
use crate::routes::handlers::{Handled, Handlers};
use crate::routes::interceptor::Interceptor;
use crate::routes::trace_guard::TraceGuard;
use crate::{Error, Metrics};

/// All services for clients as one. It is always ready, and cheap to clone.
#[derive(Clone)]
pub struct Services(Arc<Router>);

impl Services {
    pub(crate) fn new(
        member: &Components,
        handlers: Handlers,
        spans: Option<Spans>,
        audit: Option<Arc<AuditLog>>,
    ) -> Services {
        let (raft, metrics) = (member.raft.clone(), member.metrics.clone());
        let interceptor = Interceptor {
            raft: raft.clone(),
            views: member.views.clone(),
            member_id: member.member_id,
            stopping: member.stopping.clone(),
            metrics: metrics.clone(),
        };
        let handlers = Arc::new(handlers);
        Services(Arc::new(Router { raft, metrics, spans, interceptor, handlers, audit }))
    }
}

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

    fn call(&mut self, mut request: Request<B>) -> ResponseFuture {
        let has_token = self.0.handlers.admission.is_auth_enabled() && has_token(request.headers());
        usage::count_call(request.extensions_mut(), has_token);
        let guard = self.0.audit.as_ref().and_then(|log| {
            let method = self.0.metrics.calls.method(request.uri().path())?;
            Some(AuditGuard::begin(log, &self.0.handlers.admission, method, &mut request))
        });
        let gzip_client = gzip::is_used(request.headers())
            .then(|| self.0.handlers.admission.client(&Caller::peek(&request)));
        let response = match &self.0.spans {
            None => self.0.respond(request),
            Some(spans) => self.0.respond_traced(spans, request),
        };
        let response = match guard {
            None => response,
            guard => ResponseFuture(State::Audited(Box::new(response), guard)),
        };
        let Some(client) = gzip_client else { return response };
        let budget = self.0.handlers.admission.budget().clone();
        ResponseFuture(State::Finishing(Box::pin(async move {
            Ok(gzip::compress(response.await?, budget, client))
        })))
    }
}

struct Router {
    raft: RaftInternals<Reply>,
    metrics: Metrics,
    spans: Option<Spans>,
    interceptor: Interceptor,
    handlers: Arc<Handlers>,
    audit: Option<Arc<AuditLog>>,
}

impl Router {
    /// Responds to a call, and traces it if it is sampled.
    #[cold]
    fn respond_traced<B>(self: &Arc<Self>, spans: &Spans, mut request: Request<B>) -> ResponseFuture
    where
        B: HttpBody<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<axum::BoxError> + Send + Unpin,
    {
        // Unknown methods are not traced, as in etcd.
        if self.metrics.calls.method(request.uri().path()).is_none() {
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
    fn respond<B>(self: &Arc<Self>, request: Request<B>) -> ResponseFuture
    where
        B: HttpBody<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<axum::BoxError> + Send + Unpin,
    {
        let method = self.metrics.calls.method(request.uri().path());
        let rpc_type = method.map(|method| method.rpc_type);
        if let Err(status) = self.interceptor.check(&request, rpc_type) {
            return ResponseFuture(State::Refused(status));
        }
        if requires_leader(request.headers()) && self.raft.leader().is_none() {
            return self.clone().respond_after_election(method.cloned(), request);
        }
        self.call_handler(method, request)
    }

    /// Holds a call that requires a leader while one is elected. etcd's clients give a watch or a write up when they
    /// get `NoLeader`.
    #[cold]
    fn respond_after_election<B>(
        self: Arc<Self>,
        method: Option<Arc<MethodMetrics>>,
        request: Request<B>,
    ) -> ResponseFuture
    where
        B: HttpBody<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<axum::BoxError> + Send + Unpin,
    {
        ResponseFuture(State::Electing(Box::pin(async move {
            match self.raft.leader_after_election().await {
                Some(_) => self.call_handler(method.as_ref(), request).0,
                None => State::Refused(Error::NoLeader.into()),
            }
        })))
    }

    fn call_handler<B>(
        &self,
        method: Option<&Arc<MethodMetrics>>,
        request: Request<B>,
    ) -> ResponseFuture
    where
        B: HttpBody<Data = Bytes> + Send + Unpin + 'static,
        B::Error: Into<axum::BoxError> + Send + Unpin,
    {
        let Some(method) = method else {
            return ResponseFuture(State::Refused(status_compat::unknown_method(
                request.uri().path(),
            )));
        };
        let call = Call::start(method.clone());
        let handlers = self.handlers.clone();
        if method.rpc_type == RpcType::Unary {
            return ResponseFuture(State::Counted(handlers.call(method, request), Some(call)));
        }
        let reader = response_stream::Reader::of(request.headers());
        let response = handlers.call(method, request).unwrap_or_else(|refused| refused);
        let response = response_stream::respond(response, reader).map(Ok);
        ResponseFuture(State::Counted(Box::pin(response), Some(call)))
    }
}

/// The response to a call: counted, and with the statuses of etcd's gRPC library.
pub struct ResponseFuture(State);

enum State {
    /// No service gets the call.
    Refused(Status),
    /// The call waits for a leader.
    Electing(BoxFuture<'static, State>),
    /// A handler has the call.
    Counted(Handled, Option<Call>),
    /// Any of the others, with the trace that ends with it.
    Traced(Box<ResponseFuture>, Option<TraceGuard>),
    /// Any of the others, which is logged when it ends.
    Audited(Box<ResponseFuture>, Option<AuditGuard>),
    /// Any of the others, with a last step: its messages are compressed, or it waits for its audit line.
    Finishing(BoxFuture<'static, Result<Response<ResponseBody>, Infallible>>),
}

impl Future for ResponseFuture {
    type Output = Result<Response<ResponseBody>, Infallible>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Poll::Ready(Ok(match &mut self.0 {
            State::Electing(next) => {
                self.0 = ready!(next.as_mut().poll(cx));
                return self.poll(cx);
            }
            State::Finishing(response) => return response.as_mut().poll(cx),
            State::Refused(status) => refusal(status.clone()),
            State::Counted(response, call) => {
                let (Ok(response) | Err(response)) = ready!(response.as_mut().poll(cx));
                let call = call.take().expect("a future that is ready is not polled again");
                let mut response = status_compat::convert_response(response, &call.method().path);
                let memory = response.extensions_mut().remove();
                count_response(response, call).map(|body| body.holding(memory))
            }
            State::Audited(response, guard) => {
                let response = ready!(Pin::new(response).poll(cx))?;
                let guard = guard.take().expect("a future that is ready is not polled again");
                let (response, written) = guard.end_with(response);
                let Some(written) = written else { return Poll::Ready(Ok(response)) };
                self.0 = State::Finishing(Box::pin(written.map(|()| Ok(response))));
                return self.poll(cx);
            }
            State::Traced(response, guard) => {
                let response = ready!(Pin::new(response).poll(cx))?;
                let guard = guard.take().expect("a future that is ready is not polled again");
                guard.end_with(response)
            }
        }))
    }
}
