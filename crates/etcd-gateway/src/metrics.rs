//! `/metrics`: the member's metrics in the Prometheus text format.

use std::borrow::Cow;
use std::io::{self, Write as _};

use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use flate2::Compression;
use flate2::write::GzEncoder;
use http::{HeaderMap, StatusCode, header};
use prometheus::{Registry, TextEncoder};

use crate::{Access, AppState};

/// The content type that etcd's Prometheus library sends.
const TEXT: &str = "text/plain; version=0.0.4; charset=utf-8; escaping=underscores";
/// The start of the label with the upper bound of a histogram bucket.
const BOUND: &str = "le=\"";
/// The smallest of the large numbers that Go formats with an exponent.
const EXPONENT_FROM: f64 = 1e6;
/// The start of the names of the metrics that have a tenant's prefix as a label.
const PREFIX_METRICS: &str = "etcd_budget_prefix_";

/// Whether a response has the metrics of prefixes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Prefixes {
    Shown,
    Hidden,
}

/// Serves a metrics listener.
pub(crate) async fn all(State(state): State<AppState>, headers: HeaderMap) -> Response {
    respond(state, headers, Prefixes::Shown).await
}

/// Serves a client listener. No caller is refused, but only some see prefixes.
pub(crate) async fn for_client(
    access: Access,
    State(state): State<AppState>,
    request: Request,
) -> Response {
    // A scraper may send a token that is meant for a proxy, and each check of it would log a warning.
    let has_prefixes = state.views.tenants().has_prefixes();
    let shows = has_prefixes && access.may_see_names(&state.views, &request).await;
    let prefixes = if shows { Prefixes::Shown } else { Prefixes::Hidden };
    respond(state, request.into_parts().0.headers, prefixes).await
}

async fn respond(state: AppState, headers: HeaderMap, prefixes: Prefixes) -> Response {
    let (registry, scrape) = (state.registry.clone(), state.probe_metrics().begin_scrape());
    // Gathering blocks: it reads the storage and briefly holds locks.
    let response = tokio::task::spawn_blocking(move || gather(&registry, &headers, prefixes)).await;
    let (code, response) = match response.unwrap_or_else(|error| Err(error.into())) {
        Ok(response) => ("200", response),
        Err(error) => {
            let reason = format!("An error has occurred while serving metrics:\n\n{error}\n");
            ("500", (StatusCode::INTERNAL_SERVER_ERROR, reason).into_response())
        }
    };
    scrape.end(code);
    response
}

/// The response with the metrics, compressed if the request accepts that.
fn gather(registry: &Registry, request: &HeaderMap, prefixes: Prefixes) -> io::Result<Response> {
    let mut families = registry.gather();
    families.retain(|it| prefixes == Prefixes::Shown || !it.name().starts_with(PREFIX_METRICS));
    let text = TextEncoder::new().encode_to_string(&families).map_err(io::Error::other)?;
    let text = with_go_bounds(&text);
    let headers = [(header::CONTENT_TYPE, TEXT), (header::VARY, "accept-encoding")];
    let accepted = request.get_all(header::ACCEPT_ENCODING);
    if !accepted.iter().any(|codings| codings.to_str().is_ok_and(accepts_gzip)) {
        return Ok((headers, text.into_owned()).into_response());
    }
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(text.as_bytes())?;
    Ok((headers, [(header::CONTENT_ENCODING, "gzip")], encoder.finish()?).into_response())
}

/// Whether an `Accept-Encoding` lists gzip with a weight above zero.
fn accepts_gzip(codings: &str) -> bool {
    codings.to_ascii_lowercase().split(',').any(|coding| {
        let (name, weight) = coding.split_once(';').unwrap_or((coding, "q=1"));
        let weight = weight.trim().strip_prefix("q=").and_then(|number| number.parse::<f32>().ok());
        name.trim() == "gzip" && weight.is_some_and(|weight| weight > 0.0)
    })
}

/// Formats bucket bounds as Go does. Prometheus compares labels as strings, so another notation
/// would be another series.
fn with_go_bounds(text: &str) -> Cow<'_, str> {
    let mut written: Option<String> = None;
    let mut rest = text;
    let mut copied = text;
    while let Some(at) = rest.find(BOUND) {
        rest = &rest[at + BOUND.len()..];
        let Some(end) = rest.find('"') else { break };
        let bound = &rest[..end];
        if let Ok(number) = bound.parse::<f64>()
            && number.is_finite()
            && number >= EXPONENT_FROM
        {
            let until = copied.len() - rest.len();
            let written = written.get_or_insert_with(|| String::with_capacity(text.len() + 64));
            written.push_str(&copied[..until]);
            written.push_str(&format_like_go(number));
            copied = &rest[end..];
        }
        rest = &rest[end..];
    }
    match written {
        Some(written) => Cow::Owned(written + copied),
        None => Cow::Borrowed(text),
    }
}

/// Formats a number of at least 1e6 as Go does, with an exponent of at least two digits.
fn format_like_go(number: f64) -> String {
    let text = format!("{number:e}");
    let (digits, exponent) = text.split_once('e').expect("scientific notation has an exponent");
    format!("{digits}e+{exponent:0>2}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_bounds_are_written_as_go_writes_them() {
        let text = "a_bucket{le=\"524288\"} 1048576\na_bucket{le=\"1048576\"} 2\n\
                    a_bucket{x=\"1048576\",le=\"2097152\"} 3\na_bucket{le=\"+Inf\"} 4\na_sum 5\n";
        let expected = "a_bucket{le=\"524288\"} 1048576\na_bucket{le=\"1.048576e+06\"} 2\n\
                        a_bucket{x=\"1048576\",le=\"2.097152e+06\"} 3\na_bucket{le=\"+Inf\"} 4\n\
                        a_sum 5\n";
        assert_eq!(with_go_bounds(text), expected);
        assert_eq!(with_go_bounds("a 1\n"), "a 1\n");
        assert_eq!(
            (format_like_go(1e6), format_like_go(1e12)),
            ("1e+06".to_owned(), "1e+12".to_owned())
        );
    }
}
