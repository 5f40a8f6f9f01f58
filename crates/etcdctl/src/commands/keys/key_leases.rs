//! Adds the leases to the result of `get --keys-only`.
//!
//! A member of etcd 3.7 answers from its index, which has no leases. It reads the records only if
//! it has to sort by value, and then still sends no values.

use etcd_client_core::Client;
use etcd_client_core::key_range::successor;
use etcd_client_core::log::log;
use etcd_proto::etcdserverpb::RangeRequest;
use etcd_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use etcd_proto::mvccpb::KeyValue;

/// A member may hold the values of a page in memory.
const PAGE_KEYS: usize = 500;

/// Reads the keys of a response to `request` again. A failure is only logged.
pub(super) async fn fill(
    client: &Client,
    request: &RangeRequest,
    revision: i64,
    kvs: &mut [KeyValue],
) {
    let mut kvs: Vec<_> = kvs.iter_mut().collect();
    kvs.sort_by(|one, other| one.key.cmp(&other.key));
    for page in kvs.chunks_mut(PAGE_KEYS) {
        let request = RangeRequest {
            key: page[0].key.clone(),
            range_end: successor(&page[page.len() - 1].key),
            revision: if request.revision > 0 { request.revision } else { revision },
            limit: 0,
            sort_order: SortOrder::None.into(),
            sort_target: SortTarget::Value.into(),
            ..request.clone()
        };
        let records = match client.timed().call(request).await {
            Ok(response) => response.kvs,
            Err(error) => {
                return log("warn", "leases are left out", &[("error", &error.to_string())]);
            }
        };
        for record in records {
            if let Ok(at) = page.binary_search_by(|kv| kv.key.cmp(&record.key))
                && page[at].mod_revision == record.mod_revision
            {
                page[at].lease = record.lease;
            }
        }
    }
}
