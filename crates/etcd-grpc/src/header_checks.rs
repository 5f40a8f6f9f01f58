//! Checks of a call's HTTP headers that etcd's gRPC library makes and tonic does not.

use axum::http::{HeaderMap, Method, Request, header};
use etcd_proto::grpc_timeout;
use etcd_proto::grpc_timeout::GRPC_TIMEOUT;
use tonic::Status;

use crate::header_lookup::find_header;
use crate::statuses;

/// Rejects a call that is not a POST, whose content type is not gRPC's, or whose timeout is
/// malformed or zero.
pub fn check<B>(request: &Request<B>) -> Result<(), Status> {
    check_content_type(request.headers())?;
    if request.method() != Method::POST {
        let method = request.method().as_str();
        return Err(Status::internal(format!(
            "Received a HEADERS frame with :method {method:?} which should be POST"
        )));
    }
    check_timeout(request.headers())
}

/// Accepts `application/grpc`, alone or with a subtype or parameters.
fn check_content_type(headers: &HeaderMap) -> Result<(), Status> {
    let content_type = headers.get(header::CONTENT_TYPE).map_or(&[][..], |value| value.as_bytes());
    match content_type.strip_prefix(b"application/grpc") {
        Some([] | [b'+' | b';', ..]) => Ok(()),
        _ => {
            let content_type = String::from_utf8_lossy(content_type);
            let text = format!("invalid gRPC request content-type {content_type:?}");
            Err(Status::invalid_argument(text))
        }
    }
}

fn check_timeout(headers: &HeaderMap) -> Result<(), Status> {
    let Some(value) = find_header(headers, GRPC_TIMEOUT) else { return Ok(()) };
    match grpc_timeout::parse(&String::from_utf8_lossy(value.as_bytes())) {
        Ok(timeout) if timeout.is_zero() => Err(statuses::deadline_exceeded()),
        Ok(_) => Ok(()),
        Err(reason) => Err(Status::internal(format!("malformed grpc-timeout: {reason}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_text(method: Method, content_type: &str, expected: &str) {
        let request = Request::builder().method(method).header(header::CONTENT_TYPE, content_type);
        let checked = check(&request.body(()).expect("a request"));
        let text = checked.err().map(|status| status.message().to_owned());
        assert_eq!(text.unwrap_or_default(), expected, "{content_type}");
    }

    #[test]
    fn a_content_type_is_grpc_or_a_subtype_of_it() {
        for content_type in ["application/grpc", "application/grpc+proto", "application/grpc;x"] {
            check_text(Method::POST, content_type, "");
        }
        let text = "invalid gRPC request content-type \"application/grpc-web\"";
        check_text(Method::POST, "application/grpc-web", text);
        check_text(Method::POST, "", "invalid gRPC request content-type \"\"");
    }

    #[test]
    fn a_malformed_time_limit_is_rejected() {
        let request = |timeout: &str| {
            let request = Request::post("/").header(header::CONTENT_TYPE, "application/grpc");
            request.header(GRPC_TIMEOUT, timeout).body(()).expect("a request")
        };
        assert!(check(&request("10S")).is_ok());
        let status = check(&request("10")).expect_err("no unit");
        let text = "malformed grpc-timeout: transport: timeout unit is not recognized: \"10\"";
        assert_eq!(status.message(), text);
    }

    #[test]
    fn a_call_is_a_post() {
        let text = "Received a HEADERS frame with :method \"GET\" which should be POST";
        check_text(Method::GET, "application/grpc", text);
    }
}
