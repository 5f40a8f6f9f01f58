//! Finds a header among the few of a gRPC call.

use axum::http::{HeaderMap, HeaderValue};

/// The first value of the header with this lowercase name. `HeaderMap::get` would validate and hash
/// the name, which takes longer than comparing it with all names of a call.
#[inline]
pub fn find_header<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h HeaderValue> {
    debug_assert!(!name.contains(char::is_uppercase), "{name} matches no header");
    headers.iter().find(|(key, _)| key.as_str() == name).map(|(_, value)| value)
}
