//! Logs a call with the status of its response, or when the client has gone.

use std::sync::Arc;

use axum::http::{Request, Response};
use etcd_audit::{AuditLog, Record};
use etcd_grpc::header_lookup::find_header;
use etcd_grpc::method_metrics::MethodMetrics;
use etcd_grpc::methods::RpcType;
use etcd_grpc::response_body::ResponseBody;
use http_body_util::BodyExt as _;
use tonic::Status;
use tonic::body::Body;

use crate::admission::accounting::Admission;
use crate::audit::audited_call::AuditedCall;
use crate::audit::classes::class_of;
use crate::call::caller::Caller;

/// Logs its call exactly once.
pub(crate) struct AuditGuard {
    /// `None` once it is logged.
    call: Option<Arc<AuditedCall>>,
    is_unary: bool,
    /// Names the user of a token if the call fails before that is checked.
    credentials: Option<Box<(Arc<Admission>, Caller)>>,
}

impl AuditGuard {
    pub(crate) fn begin<B>(
        log: &Arc<AuditLog>,
        admission: &Arc<Admission>,
        method: &MethodMetrics,
        request: &mut Request<B>,
    ) -> AuditGuard {
        let mut record = Record::new(method.name, class_of(method.service, method.name));
        record.needs_login = admission.is_auth_enabled();
        let caller = Caller::of(request);
        record.address = caller.address_text();
        caller.accounted_name().unwrap_or_default().clone_into(&mut record.certificate);
        let token = caller.token().and_then(|token| token.parse().ok());
        caller.put_back(request);
        let call = AuditedCall::new(log.clone(), record);
        request.extensions_mut().insert(call.clone());
        let credentials =
            token.map(|token| Box::new((admission.clone(), Caller::forwarded(Some(token)))));
        AuditGuard { call: Some(call), is_unary: method.rpc_type == RpcType::Unary, credentials }
    }

    /// Logs the status of this response, which a stream has in its trailers.
    pub(crate) fn end_with(mut self, response: Response<ResponseBody>) -> Response<ResponseBody> {
        let headers = response.headers();
        let status =
            find_header(headers, "grpc-status").and_then(|_| Status::from_header_map(headers));
        if self.is_unary || status.is_some() {
            self.end(status);
            return response;
        }
        let until_trailers = |body: Body| {
            Body::new(body.map_frame(move |frame| {
                frame
                    .trailers_ref()
                    .inspect(|trailers| self.end(Status::from_header_map(trailers)));
                frame
            }))
        };
        response.map(|body| body.wrap(until_trailers))
    }

    fn end(&mut self, status: Option<Status>) {
        let Some(call) = self.call.take() else { return };
        call.end(status, || match self.credentials.as_deref() {
            Some((admission, caller)) => admission.client(caller).user,
            None => String::new(),
        });
    }
}

impl Drop for AuditGuard {
    fn drop(&mut self) {
        if self.call.is_some() {
            self.end(Some(Status::cancelled("context canceled")));
        }
    }
}
