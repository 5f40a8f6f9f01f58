//! The gateway's error responses: a gRPC status as JSON, and its HTTP status code.

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::{HeaderValue, StatusCode, header};
use serde::Serialize;
use tonic::{Code, Status};

/// The content type of gateway responses.
pub(crate) const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// A gRPC status in its JSON form. As in all messages, zero and empty fields are omitted.
#[derive(Debug, Clone, Serialize, PartialEq, Eq)]
pub(crate) struct GatewayError {
    #[serde(skip_serializing_if = "is_zero")]
    code: i32,
    #[serde(skip_serializing_if = "String::is_empty")]
    message: String,
}

/// The JSON form of an error in a response stream.
#[derive(Serialize)]
struct Line<'a> {
    error: &'a GatewayError,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes references")]
fn is_zero(code: &i32) -> bool {
    *code == 0
}

impl GatewayError {
    pub(crate) fn new(code: Code, message: impl Into<String>) -> GatewayError {
        GatewayError { code: code as i32, message: message.into() }
    }

    /// The request is malformed.
    pub(crate) fn invalid(message: impl Into<String>) -> GatewayError {
        GatewayError::new(Code::InvalidArgument, message)
    }

    /// The call has exceeded the client's timeout.
    pub(crate) fn deadline_exceeded() -> GatewayError {
        GatewayError::new(Code::DeadlineExceeded, "context deadline exceeded")
    }

    /// No gRPC method is bound to the path.
    pub(crate) fn not_found() -> GatewayError {
        GatewayError::new(Code::NotFound, "Not Found")
    }

    /// The path does not support the HTTP method.
    pub(crate) fn not_allowed() -> GatewayError {
        GatewayError::new(Code::Unimplemented, "Method Not Allowed")
    }

    /// A request has more than `limit` bytes of JSON.
    pub(crate) fn too_long(limit: usize) -> GatewayError {
        let reason = format!(
            "request body too large: {limit} bytes of JSON are allowed, which --max-request-bytes raises"
        );
        GatewayError::new(Code::ResourceExhausted, reason)
    }

    /// The status, if a limit has refused the request.
    pub(crate) fn into_refusal(self) -> Option<Status> {
        let code = Code::from(self.code);
        matches!(code, Code::Unavailable | Code::ResourceExhausted)
            .then(|| Status::new(code, self.message))
    }

    pub(crate) fn into_response(self) -> Response {
        let body = serde_json::to_vec(&self).expect("text and a number are JSON");
        let mut response = (self.status(), Body::from(body)).into_response();
        response.headers_mut().insert(header::CONTENT_TYPE, JSON);
        if self.code == Code::Unauthenticated as i32
            && let Ok(message) = HeaderValue::from_str(&self.message)
        {
            response.headers_mut().insert(header::WWW_AUTHENTICATE, message);
        }
        response
    }

    /// Encodes the error as one line of a response stream.
    pub(crate) fn line(&self) -> Vec<u8> {
        let line = serde_json::to_vec(&Line { error: self });
        let mut line = line.expect("text and a number are JSON");
        line.push(b'\n');
        line
    }

    /// The HTTP status code for the gRPC code.
    pub(crate) fn status(&self) -> StatusCode {
        let status = match Code::from_i32(self.code) {
            Code::Ok => 200,
            Code::Cancelled => 499,
            Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => 400,
            Code::DeadlineExceeded => 504,
            Code::NotFound => 404,
            Code::AlreadyExists | Code::Aborted => 409,
            Code::PermissionDenied => 403,
            Code::Unauthenticated => 401,
            Code::ResourceExhausted => 429,
            Code::Unimplemented => 501,
            Code::Unavailable => 503,
            Code::Unknown | Code::Internal | Code::DataLoss => 500,
        };
        StatusCode::from_u16(status).expect("statuses have three digits")
    }
}

impl From<Status> for GatewayError {
    fn from(status: Status) -> GatewayError {
        GatewayError::new(status.code(), status.message())
    }
}
