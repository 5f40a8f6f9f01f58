//! Ranges of keys.

use bytes::Bytes;
pub use etcd_namespace::prefix_end;
use etcd_proto::etcdserverpb::RangeRequest;

/// As a key the smallest one, and as the end of a range no end.
pub const NUL: Bytes = Bytes::from_static(b"\0");

/// The key and range end of all keys that start with `prefix`.
pub fn with_prefix(prefix: &[u8]) -> (Bytes, Bytes) {
    (from_key(prefix).0, prefix_end(prefix))
}

/// The key and range end of all keys from `key` on.
pub fn from_key(key: &[u8]) -> (Bytes, Bytes) {
    (if key.is_empty() { NUL } else { Bytes::copy_from_slice(key) }, NUL)
}

/// The first key after `key`.
pub fn successor(key: &[u8]) -> Bytes {
    [key, b"\0"].concat().into()
}

/// A request for the first `limit` keys that start with `prefix`.
pub fn prefix_request(prefix: &[u8], limit: i64) -> RangeRequest {
    let (key, range_end) = with_prefix(prefix);
    RangeRequest { key, range_end, limit, ..RangeRequest::default() }
}
