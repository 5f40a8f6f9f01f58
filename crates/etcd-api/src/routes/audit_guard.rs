//! Logs a call with the status of its response, or when the client has gone.

use std::sync::Arc;

use axum::http::{Request, Response};
use etcd_audit::{AuditLog, Record};
use etcd_grpc::deadline::Deadline;
use etcd_grpc::header_lookup::find_header;
use etcd_grpc::method_metrics::MethodMetrics;
use etcd_grpc::methods::RpcType;
use etcd_grpc::response_body::ResponseBody;
use futures_util::future::OptionFuture;
use futures_util::{FutureExt as _, StreamExt as _};
use http_body_util::{BodyStream, StreamBody};
use tonic::Status;
use tonic::body::Body;

use crate::admission::accounting::Admission;
use crate::audit::audited_call::{AuditedCall, Written};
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
        let call = AuditedCall::new(log.clone(), record, Deadline::of_client(request.headers()));
        request.extensions_mut().insert(call.clone());
        let credentials =
            token.map(|token| Box::new((admission.clone(), Caller::forwarded(Some(token)))));
        AuditGuard { call: Some(call), is_unary: method.rpc_type == RpcType::Unary, credentials }
    }

    /// Logs the status of this response, which a stream has in its trailers. Those wait for the line. Any other
    /// response is returned with what it must wait for.
    pub(crate) fn end_with(
        mut self,
        response: Response<ResponseBody>,
    ) -> (Response<ResponseBody>, Option<Written>) {
        let headers = response.headers();
        let status =
            find_header(headers, "grpc-status").and_then(|_| Status::from_header_map(headers));
        if self.is_unary || status.is_some() {
            return (response, self.end(status));
        }
        let until_trailers = |body: Body| {
            let frames = BodyStream::new(body).then(move |frame| {
                let trailers = frame.as_ref().ok().and_then(|frame| frame.trailers_ref());
                let written = trailers.and_then(|it| self.end(Status::from_header_map(it)));
                OptionFuture::from(written).map(|_| frame)
            });
            Body::new(StreamBody::new(frames))
        };
        (response.map(|body| body.wrap(until_trailers)), None)
    }

    fn end(&mut self, status: Option<Status>) -> Option<Written> {
        let call = self.call.take()?;
        call.end(status, || match self.credentials.as_deref() {
            Some((admission, caller)) => admission.client(caller).user,
            None => String::new(),
        })
    }
}

impl Drop for AuditGuard {
    fn drop(&mut self) {
        if self.call.is_some() {
            // No response waits for this line.
            drop(self.end(Some(Status::cancelled("context canceled"))));
        }
    }
}
