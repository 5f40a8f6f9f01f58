//! Converts tonic's statuses to those of grpc-go, which etcd uses, because clients match on them.

use std::error::Error as _;

use axum::http::{HeaderMap, HeaderValue, Response};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode, percent_encode};
use tonic::body::Body;
use tonic::{Code, Status};

use crate::methods;
use crate::methods::{GrpcService, RpcType};

/// The prefix of tonic's text for a message that is too large. The size and the limit follow.
const TOO_LARGE: &str = "Error, decoded message length too large: found ";
/// The text between the two numbers.
const LIMIT: &str = " bytes, the limit is: ";

/// The prefix of tonic's text for a message that is not valid protobuf. The reason follows.
const MALFORMED: &str = "failed to decode Protobuf message: ";
/// The suffix of that text if a string is not UTF-8.
const NOT_UTF8: &str = "invalid string value: data is not UTF-8 encoded";

/// The text of tonic for a unary call that has no message.
pub(crate) const NO_MESSAGE: &str = "Missing request message.";

/// The reasons as grpc-go gives them.
const INVALID_WIRE_FORMAT: &str = "proto: cannot parse invalid wire-format data";
const INVALID_UTF8: &str = "string field contains invalid UTF-8";
/// The prefix of grpc-go's text for a unary call.
const UNARY_CONTEXT: &str = "grpc: error unmarshalling request";
/// The prefix of grpc-go's text for a streaming call.
const STREAM_CONTEXT: &str = "grpc: failed to unmarshal the received message";

/// The ASCII characters that grpc-go escapes in the text of a status.
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

/// Writes the text of a status as grpc-go does: even if it is empty, and with plain spaces. Erlang's client
/// compares the field as it arrives, for example to notice that its token has expired.
pub(crate) fn convert_text(headers: &mut HeaderMap) {
    if !headers.contains_key(Status::GRPC_STATUS) {
        return;
    }
    let text = headers.entry(Status::GRPC_MESSAGE).or_insert(HeaderValue::from_static(""));
    if !text.is_empty() {
        let plain = Vec::from_iter(percent_decode(text.as_bytes()));
        let escaped = percent_encode(&plain, ESCAPED).to_string();
        *text = HeaderValue::try_from(escaped).expect("control characters are escaped");
    }
}

/// Converts the response to a call of `path`, if tonic has rejected the call.
pub fn convert_response(response: Response<Body>, path: &str) -> Response<Body> {
    if is_unknown_method(&response) {
        return unknown_method(path).into_http();
    }
    let Some(status) = response.extensions().get::<Status>() else { return response };
    let context = match methods::rpc_type(path) {
        Some(RpcType::ServerStream) => STREAM_CONTEXT,
        _ => UNARY_CONTEXT,
    };
    convert(status, context).map_or(response, Status::into_http)
}

/// Converts the status of a message that could not be received in the middle of a stream.
pub fn convert_stream_status(status: Status) -> Status {
    convert(&status, STREAM_CONTEXT).unwrap_or(status)
}

/// Returns grpc-go's equivalent of a status; `None` if the status needs no conversion.
fn convert(status: &Status, context: &str) -> Option<Status> {
    let converted = too_large(status).or_else(|| undecodable(status, context));
    converted.or_else(|| invalid_framing(status))
}

/// The status for a wrong prefix, compression or end of a message.
fn invalid_framing(status: &Status) -> Option<Status> {
    const NO_ENCODING: &str = "protocol error: received message with compressed-flag but no \
                               grpc-encoding was specified";
    const FLAG: &str = "protocol error: received message with invalid compression flag: ";
    const ENCODING: &str = "Content is compressed with `";
    const DECOMPRESSION: &str = "Error decompressing: ";
    const DECOMPRESSED_SIZE: &str = "size limit, of ";
    let text = status.message();
    if let Some(reason) = text.strip_prefix(DECOMPRESSION) {
        let limit = reason.strip_prefix(DECOMPRESSED_SIZE).and_then(|text| text.split(' ').next());
        return Some(match limit {
            Some(limit) => Status::resource_exhausted(format!(
                "grpc: received message after decompression larger than max {limit}"
            )),
            // The two libraries describe damaged data differently. This is grpc-go's most frequent
            // text.
            None => Status::internal("grpc: failed to read decompressed data: unexpected EOF"),
        });
    }
    match status.code() {
        Code::Internal if text == NO_ENCODING => {
            Some(Status::internal("grpc: compressed flag set with identity or empty encoding"))
        }
        // The stream ended before the first byte.
        Code::Internal if text == NO_MESSAGE => Some(Status::unknown("EOF")),
        // The stream ended within a message.
        Code::Internal if text == "Unexpected EOF decoding stream." => {
            Some(Status::unknown("unexpected EOF"))
        }
        Code::Internal => {
            let flag = text.strip_prefix(FLAG)?.split(' ').next()?;
            Some(Status::internal(format!("grpc: received unexpected payload format {flag}")))
        }
        Code::Unimplemented => {
            let encoding = text.strip_prefix(ENCODING)?.split('`').next()?;
            let text =
                format!("grpc: Decompressor is not installed for grpc-encoding {encoding:?}");
            Some(Status::unimplemented(text))
        }
        _ => None,
    }
}

/// The status for a unary request that is not valid protobuf.
pub(crate) fn malformed() -> Status {
    unmarshal_error(INVALID_WIRE_FORMAT, UNARY_CONTEXT)
}

/// The status for a unary request whose messages are nested too deeply.
pub(crate) fn too_deep() -> Status {
    unmarshal_error("proto: exceeded maximum recursion depth", UNARY_CONTEXT)
}

fn unmarshal_error(reason: &str, context: &str) -> Status {
    Status::internal(format!("{context}: {reason}"))
}

fn undecodable(status: &Status, context: &str) -> Option<Status> {
    if status.code() != Code::Internal {
        return None;
    }
    let reason = status.message().strip_prefix(MALFORMED)?;
    Some(match reason.ends_with(NOT_UTF8) {
        true => unmarshal_error(INVALID_UTF8, context),
        false => unmarshal_error(INVALID_WIRE_FORMAT, context),
    })
}

/// Whether tonic has found no method at the path. It sends no text then, unlike for other calls
/// that are `Unimplemented`.
fn is_unknown_method(response: &Response<Body>) -> bool {
    let code = response.headers().get(Status::GRPC_STATUS);
    code.is_some_and(|code| Code::from_bytes(code.as_bytes()) == Code::Unimplemented)
        && !response.headers().contains_key(Status::GRPC_MESSAGE)
}

fn too_large(status: &Status) -> Option<Status> {
    if status.code() != Code::OutOfRange {
        return None;
    }
    let (size, limit) = status.message().strip_prefix(TOO_LARGE)?.split_once(LIMIT)?;
    let limit = limit.strip_suffix(" bytes")?;
    let text = format!("grpc: received message larger than max ({size} vs. {limit})");
    Some(Status::resource_exhausted(text))
}

/// The status for a call of an unknown method.
pub fn unknown_method(path: &str) -> Status {
    let name = path.strip_prefix('/').unwrap_or(path);
    Status::unimplemented(match name.rsplit_once('/') {
        Some((service, method)) if GrpcService::named(service).is_some() => {
            format!("unknown method {method} for service {service}")
        }
        Some((service, _)) => format!("unknown service {service}"),
        None => format!("malformed method name: {path:?}"),
    })
}

/// Whether a stream failed without the client having cancelled it, reached its deadline or lost its
/// connection. In the last case the transport's error is the source of the status.
pub fn is_failure(status: &Status) -> bool {
    let client_left = matches!(status.code(), Code::Cancelled | Code::DeadlineExceeded);
    !client_left && status.source().is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_services_methods_and_malformed_paths_have_texts_of_their_own() {
        let text = "unknown method Foo for service etcdserverpb.KV";
        assert_eq!(unknown_method("/etcdserverpb.KV/Foo").message(), text);
        let text = "unknown service etcdserverpb.Nope";
        assert_eq!(unknown_method("/etcdserverpb.Nope/Foo").message(), text);
        assert_eq!(unknown_method("/nothing").message(), "malformed method name: \"/nothing\"");
    }

    #[test]
    fn the_text_for_malformed_messages_depends_on_the_type_of_the_call() {
        let text = |path| {
            let response = Status::internal(format!("{MALFORMED}wrong")).into_http();
            let response = convert_response(response, path);
            response.extensions().get::<Status>().expect("a status").message().to_owned()
        };
        let unary = format!("{UNARY_CONTEXT}: {INVALID_WIRE_FORMAT}");
        assert_eq!(text("/etcdserverpb.KV/Range"), unary);
        assert_eq!(malformed().message(), unary);
        let stream = format!("{STREAM_CONTEXT}: {INVALID_WIRE_FORMAT}");
        assert_eq!(text("/etcdserverpb.KV/RangeStream"), stream);
        let status = Status::internal(format!("{MALFORMED}wrong"));
        assert_eq!(convert_stream_status(status).message(), stream);
    }

    #[test]
    fn a_text_is_escaped_as_by_grpc_go() {
        for (text, sent) in [("", ""), ("a \"b\" {c}", "a \"b\" {c}"), ("1 %\né", "1 %25%0A%C3%A9")]
        {
            let mut headers = HeaderMap::new();
            Status::unknown(text).add_header(&mut headers).expect("a valid status");
            convert_text(&mut headers);
            assert_eq!(headers[Status::GRPC_MESSAGE], sent);
            assert_eq!(Status::from_header_map(&headers).expect("a status").message(), text);
        }
    }

    #[test]
    fn other_statuses_stay_as_they_are() {
        let response = Status::out_of_range("etcdserver: mvcc").into_http();
        let response = convert_response(response, "/etcdserverpb.KV/Range");
        let status = response.extensions().get::<Status>().expect("a status");
        assert_eq!(status.message(), "etcdserver: mvcc");
    }
}
