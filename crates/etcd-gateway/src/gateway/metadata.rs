//! Converts between HTTP headers and gRPC metadata.

use std::sync::Arc;
use std::time::Duration;

use axum::http::request::Parts;
use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD};
use etcd_proto::grpc_timeout::{self, GRPC_TIMEOUT};
use etcd_transport::{Connection, Remote, TlsInfo, Usage};
use http::{HeaderMap, HeaderName, HeaderValue, header};

use crate::gateway::error::GatewayError;

/// A header with this prefix corresponds to the metadata key without it.
const METADATA_PREFIX: &str = "grpc-metadata-";
/// The prefix of HTTP trailers that carry trailing metadata.
const TRAILER_PREFIX: &str = "grpc-trailer-";
/// The prefix with which standard HTTP headers are passed as metadata.
const STANDARD_PREFIX: &str = "grpcgateway-";
const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");

/// The standard HTTP request headers.
const STANDARD_HEADERS: &[&str] = &[
    "accept",
    "accept-charset",
    "accept-language",
    "accept-ranges",
    "authorization",
    "cache-control",
    "content-type",
    "cookie",
    "date",
    "expect",
    "from",
    "if-match",
    "if-modified-since",
    "if-none-match",
    "if-schedule-tag-match",
    "if-unmodified-since",
    "max-forwards",
    "origin",
    "pragma",
    "referer",
    "user-agent",
    "via",
    "warning",
];

/// The metadata and options of a call.
#[derive(Debug, Default)]
pub(crate) struct Metadata {
    pub(crate) headers: HeaderMap,
    pub(crate) timeout: Option<Timeout>,
    /// Whether the client has sent `TE: trailers`.
    pub(crate) accepts_trailers: bool,
    /// The address of the client, for the budget.
    pub(crate) remote: Option<Remote>,
    /// The client's certificate, for the budget. It grants no right.
    pub(crate) tls: Option<Arc<TlsInfo>>,
    /// The counters of the client's connection.
    pub(crate) usage: Option<Usage>,
}

/// The timeout of a call, as a duration and as a `grpc-timeout` value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Timeout {
    pub(crate) duration: Duration,
    pub(crate) text: HeaderValue,
}

/// Converts the headers of a request to metadata.
pub(crate) fn incoming(parts: &Parts) -> Result<Metadata, GatewayError> {
    let accepted = parts.headers.get(header::TE).map_or(&[][..], |value| value.as_bytes());
    let mut metadata = Metadata {
        headers: HeaderMap::new(),
        timeout: timeout(&parts.headers)?,
        accepts_trailers: String::from_utf8_lossy(accepted).to_lowercase().contains("trailers"),
        remote: remote(parts),
        tls: parts.extensions.get::<Connection>().and_then(|connection| connection.tls.clone()),
        usage: parts.extensions.get().and_then(Connection::usage).cloned(),
    };
    for (name, value) in &parts.headers {
        if *name == header::AUTHORIZATION {
            add(&mut metadata.headers, "authorization", value)?;
        }
        if STANDARD_HEADERS.contains(&name.as_str()) {
            add(&mut metadata.headers, &format!("{STANDARD_PREFIX}{name}"), value)?;
        } else if let Some(name) = name.as_str().strip_prefix(METADATA_PREFIX)
            && !is_reserved(name)
        {
            add(&mut metadata.headers, name, value)?;
        }
    }
    add_forwarded(&mut metadata.headers, parts);
    Ok(metadata)
}

/// Converts the metadata of a response to headers.
pub(crate) fn outgoing(metadata: &HeaderMap) -> HeaderMap {
    renamed(METADATA_PREFIX, metadata)
}

/// Converts trailing metadata to HTTP trailers. Also returns their names in Go's canonical form.
pub(crate) fn trailing(metadata: &HeaderMap) -> (HeaderMap, Vec<String>) {
    let trailers = renamed(TRAILER_PREFIX, metadata);
    let names = trailers.keys().map(|name| canonical(name.as_str())).collect();
    (trailers, names)
}

fn renamed(prefix: &str, metadata: &HeaderMap) -> HeaderMap {
    let entries = metadata
        .iter()
        .filter(|(name, _)| *name == header::CONTENT_TYPE || !is_reserved(name.as_str()));
    let renamed = entries.filter_map(|(name, value)| {
        let name = HeaderName::try_from(format!("{prefix}{name}")).ok()?;
        Some((name, value.clone()))
    });
    renamed.collect()
}

/// Whether gRPC reserves this header name.
fn is_reserved(name: &str) -> bool {
    name.starts_with("grpc-") || matches!(name, "content-type" | "te" | "user-agent")
}

fn add(headers: &mut HeaderMap, name: &str, value: &HeaderValue) -> Result<(), GatewayError> {
    let is_name_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if name.is_empty() || !name.bytes().all(is_name_byte) {
        return Ok(());
    }
    let value = match name.ends_with("-bin") {
        true => binary(name, value)?,
        false if value.as_bytes().iter().all(|byte| (0x20..=0x7e).contains(byte)) => value.clone(),
        false => return Ok(()),
    };
    if let Ok(name) = HeaderName::try_from(name) {
        headers.append(name, value);
    }
    Ok(())
}

/// Re-encodes a base64 value, padded or not, without padding as gRPC sends it.
fn binary(name: &str, value: &HeaderValue) -> Result<HeaderValue, GatewayError> {
    let text = value.as_bytes();
    let decoded = match text.len().is_multiple_of(4) {
        true => BASE64_STANDARD.decode(text),
        false => BASE64_STANDARD_NO_PAD.decode(text),
    };
    let decoded = decoded.map_err(|error| {
        let at = match error {
            base64::DecodeError::InvalidByte(at, _)
            | base64::DecodeError::InvalidLastSymbol { offset: at, .. } => at,
            _ => text.len(),
        };
        let name = canonical(&format!("{METADATA_PREFIX}{name}"));
        let reason = format!("illegal base64 data at input byte {at}");
        GatewayError::invalid(format!("invalid binary header {name}: {reason}"))
    })?;
    let encoded = BASE64_STANDARD_NO_PAD.encode(decoded);
    Ok(HeaderValue::try_from(encoded).expect("base64 is visible ASCII"))
}

/// A header name in Go's canonical form, such as `Content-Type`.
fn canonical(name: &str) -> String {
    let mut is_first = true;
    let upper = |byte: char| {
        let char = if is_first { byte.to_ascii_uppercase() } else { byte };
        is_first = byte == '-';
        char
    };
    name.chars().map(upper).collect()
}

/// Adds `x-forwarded-host` and `x-forwarded-for`.
fn add_forwarded(headers: &mut HeaderMap, parts: &Parts) {
    let named = parts.headers.get(&FORWARDED_HOST).or_else(|| parts.headers.get(header::HOST));
    let authority = || parts.uri.authority().map(|authority| authority.as_str());
    let host = match named {
        Some(host) => Some(host.clone()),
        None => authority().and_then(|host| HeaderValue::from_str(host).ok()),
    };
    if let Some(host) = host {
        headers.insert(FORWARDED_HOST, host);
    }
    let before = parts.headers.get_all(&FORWARDED_FOR).iter();
    let mut all: Vec<String> = before.filter_map(|v| Some(v.to_str().ok()?.to_owned())).collect();
    let connection = parts.extensions.get::<Connection>();
    all.extend(connection.and_then(|from| from.remote.ip()).map(|ip| ip.to_string()));
    if let Ok(all) = HeaderValue::try_from(all.join(", "))
        && !all.is_empty()
    {
        headers.insert(FORWARDED_FOR, all);
    }
}

/// Parses `grpc-timeout`. An empty value means no timeout.
fn timeout(headers: &HeaderMap) -> Result<Option<Timeout>, GatewayError> {
    let text = headers.get(GRPC_TIMEOUT).map_or("", |value| value.to_str().unwrap_or_default());
    if text.is_empty() {
        return Ok(None);
    }
    let duration = grpc_timeout::parse_for_gateway(text).map_err(GatewayError::invalid)?;
    Ok(duration.map(|duration| {
        let text = HeaderValue::try_from(grpc_timeout::format(duration));
        Timeout { duration, text: text.expect("a timeout is visible ASCII") }
    }))
}

/// The address of the client.
pub(crate) fn remote(parts: &Parts) -> Option<Remote> {
    parts.extensions.get::<Connection>().map(|connection| connection.remote)
}

#[cfg(test)]
mod tests {
    use axum::http::Request;

    use super::*;

    fn read(headers: &[(&str, &str)]) -> Result<Metadata, GatewayError> {
        let mut request = Request::post("http://here:1/v3/kv/range");
        for (name, value) in headers {
            request = request.header(*name, value.as_bytes());
        }
        incoming(&request.body(()).expect("valid").into_parts().0)
    }

    #[track_caller]
    fn check(headers: &[(&str, &str)], expected: &[(&str, &str)]) {
        let metadata = read(headers).expect("valid headers").headers;
        let mut entries: Vec<_> = metadata
            .iter()
            .map(|(name, value)| (name.as_str(), value.to_str().expect("text")))
            .filter(|(name, _)| *name != FORWARDED_HOST)
            .collect();
        entries.sort_unstable();
        assert_eq!(entries, expected);
    }

    #[test]
    fn headers_become_metadata() {
        check(
            &[("authorization", "Bearer a"), ("accept", "*/*"), ("x-other", "b"), ("te", "c")],
            &[
                ("authorization", "Bearer a"),
                ("grpcgateway-accept", "*/*"),
                ("grpcgateway-authorization", "Bearer a"),
            ],
        );
        check(
            &[("Grpc-Metadata-Token", "a"), ("Grpc-Metadata-Token", "b")],
            &[("token", "a"), ("token", "b")],
        );
        // Clients cannot set the headers that gRPC reserves.
        check(&[("grpc-metadata-grpc-encoding", "gzip"), ("grpc-metadata-te", "x")], &[]);
        check(
            &[("grpc-metadata-a-bin", "YQ=="), ("grpc-metadata-b", "\u{e9}")],
            &[("a-bin", "YQ")],
        );
        check(
            &[("x-forwarded-for", "a"), ("x-forwarded-for", "b")],
            &[("x-forwarded-for", "a, b")],
        );
        let metadata = read(&[("x-forwarded-host", "there")]).expect("valid input").headers;
        assert_eq!(metadata[FORWARDED_HOST], "there");
        assert_eq!(read(&[]).expect("valid input").headers[FORWARDED_HOST], "here:1");
    }

    #[test]
    fn a_binary_header_is_base64() {
        let error = read(&[("grpc-metadata-some-bin", "YQ=a")]).expect_err("refused");
        let text = "invalid binary header Grpc-Metadata-Some-Bin: illegal base64 data at input \
                    byte 2";
        assert_eq!(error, GatewayError::invalid(text));
    }

    #[test]
    fn a_timeout_is_a_number_and_a_unit() {
        let timeout = |text| read(&[("grpc-timeout", text)]).map(|metadata| metadata.timeout);
        let duration = |text| timeout(text).expect("valid input").expect("a limit");
        assert_eq!(duration("2S").duration, Duration::from_secs(2));
        assert_eq!(duration("2S").text, "2000m");
        assert_eq!(duration("99H").text, "356400S");
        assert_eq!(duration("1n").text, "1m");
        assert_eq!(duration("-1S").duration, Duration::ZERO);
        assert_eq!(timeout("0S").expect("valid input"), None);
        assert_eq!(timeout("").expect("valid input"), None);
        for wrong in ["S", "5", "5s", "1.5S", "xS"] {
            let error = GatewayError::invalid(format!("invalid grpc-timeout: {wrong}"));
            assert_eq!(timeout(wrong).expect_err("refused"), error);
        }
    }

    #[test]
    fn metadata_become_headers() {
        let mut metadata = HeaderMap::new();
        for name in ["content-type", "grpc-status", "grpc-encoding", "some"] {
            metadata.insert(name, HeaderValue::from_static("x"));
        }
        let headers = outgoing(&metadata);
        let mut names: Vec<_> = headers.keys().map(HeaderName::as_str).collect();
        names.sort_unstable();
        assert_eq!(names, ["grpc-metadata-content-type", "grpc-metadata-some"]);
    }
}
