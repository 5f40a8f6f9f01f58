//! Redirects requests to the canonical form of their path, like Go's `ServeMux`.

use std::borrow::Cow;
use std::fmt::Write as _;

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{HeaderValue, Method, StatusCode, Uri, header};

/// The punctuation that is not percent-encoded in a path.
const UNESCAPED: &[u8] = b"-_.~$&+,/:;=@";

/// Middleware that redirects a path with repeated slashes or dot segments to its clean form.
pub(crate) async fn redirect_to_clean(request: Request, next: Next) -> Response {
    let path = replace_v3beta(request.uri().path());
    let clean = clean(&path);
    match clean == path || request.method() == Method::CONNECT {
        true => next.run(request).await,
        false => redirect(request.method(), &clean, request.uri().query()),
    }
}

/// Replaces the gateway's old prefix `/v3beta/` with `/v3/`.
fn replace_v3beta(path: &str) -> Cow<'_, str> {
    match path.strip_prefix("/v3beta/") {
        Some(rest) => format!("/v3/{rest}").into(),
        None => path.into(),
    }
}

/// Redirects to the same path with a trailing slash.
pub(crate) async fn add_trailing_slash(method: Method, uri: Uri) -> Response {
    redirect(&method, &format!("{}/", uri.path()), uri.query())
}

/// Returns the shortest equivalent path. A trailing slash is kept.
fn clean(path: &str) -> String {
    let mut segments: Vec<&str> = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => {
                segments.pop();
            }
            segment => segments.push(segment),
        }
    }
    let mut clean = String::with_capacity(path.len() + 1);
    for segment in segments {
        clean.push('/');
        clean.push_str(segment);
    }
    if clean.is_empty() || path.ends_with('/') {
        clean.push('/');
    }
    clean
}

/// Builds the same redirect as Go, with an HTML body for GET requests.
fn redirect(method: &Method, path: &str, query: Option<&str>) -> Response {
    let status = StatusCode::TEMPORARY_REDIRECT;
    let query = query.filter(|query| !query.is_empty());
    let query = query.map(|query| format!("?{query}")).unwrap_or_default();
    let location =
        escape(path, |byte| byte.is_ascii_alphanumeric() || UNESCAPED.contains(&byte)) + &query;
    let location = escape(&location, |byte| byte.is_ascii());
    let mut response = match *method {
        Method::GET => {
            format!("<a href=\"{}\">Temporary Redirect</a>.\n\n", escape_html(&location))
        }
        _ => String::new(),
    }
    .into_response();
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.remove(header::CONTENT_TYPE);
    if matches!(*method, Method::GET | Method::HEAD) {
        let html = HeaderValue::from_static("text/html; charset=utf-8");
        headers.insert(header::CONTENT_TYPE, html);
    }
    let location = HeaderValue::try_from(location).expect("the location is visible ASCII");
    headers.insert(header::LOCATION, location);
    response
}

fn escape(text: &str, is_plain: impl Fn(u8) -> bool) -> String {
    let mut escaped = String::with_capacity(text.len());
    for byte in text.bytes() {
        if is_plain(byte) {
            escaped.push(char::from(byte));
        } else {
            let written = write!(escaped, "%{byte:02X}");
            written.expect("writing to a String cannot fail");
        }
    }
    escaped
}

fn escape_html(text: &str) -> String {
    let escaped = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    escaped.replace('"', "&#34;").replace('\'', "&#39;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clean_path_has_no_empty_or_dot_segments() {
        for path in ["/", "/v3/kv/range", "/v3/", "/a/.b/c..", "/v3/%2e"] {
            assert_eq!(clean(path), path);
        }
        for (path, expected) in [
            ("", "/"),
            ("//", "/"),
            ("/v3//kv/range", "/v3/kv/range"),
            ("/v3/kv//", "/v3/kv/"),
            ("/v3/./kv", "/v3/kv"),
            ("/v3/kv/..", "/v3"),
            ("/../../v3/x/../", "/v3/"),
        ] {
            assert_eq!(clean(path), expected, "{path:?}");
        }
    }

    #[test]
    fn the_location_is_escaped_as_in_go() {
        let location = |path, query| {
            let response = redirect(&Method::POST, path, query);
            let location = response.headers()[header::LOCATION].to_str().expect("visible");
            location.to_owned()
        };
        assert_eq!(location("/v3/kv", None), "/v3/kv");
        assert_eq!(location("/v3/kv", Some("a=%20&b=<")), "/v3/kv?a=%20&b=<");
        assert_eq!(location("/v3/a%20b!", Some("")), "/v3/a%2520b%21");
    }
}
