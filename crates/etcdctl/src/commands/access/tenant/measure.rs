//! Measures the prefixes that the doubts about a change depend on.

use std::collections::BTreeSet;

use bytes::Bytes;
use etcd_client_core::Client;
use etcd_client_core::key_range::{prefix_end, successor};
use etcd_console::Result;
use etcd_history::usage::{AskError, Usage};
use etcd_proto::etcdserverpb::{PrefixUse, RangeRequest};
use futures_util::{StreamExt as _, stream};

use super::doubts::{Change, Contents, Measurements, is_tightened, prefix_without_slash};
use super::ranges::{Range, allows_writes};

const PREFIXES_AT_ONCE: usize = 16;
/// About what a stored record has beside its key and its value, which alone count for a quota.
const RECORD_OVERHEAD_BYTES: u64 = 10;

/// Adds what `measured` lacks. `counted` are the prefixes that the cluster counts already.
pub(super) async fn measure(
    client: &Client,
    change: &Change,
    counted: &[PrefixUse],
    measured: &mut Measurements,
) -> Result {
    for used in counted {
        let contents = Contents {
            keys: used.keys.unsigned_abs(),
            bytes: used.bytes.unsigned_abs(),
            history_bytes: used.history_bytes.unsigned_abs(),
        };
        measured.contents.insert(used.prefix.clone(), contents);
    }
    let mut to_sum = BTreeSet::new();
    let mut to_search = BTreeSet::new();
    for (_, permission) in change.new_permissions() {
        let range = Range::of(permission);
        to_sum.extend(range.prefix().filter(|_| allows_writes(permission)));
        // Keys that are no paths, such as `lock1` and `lock2`, are not expected to have a slash.
        to_search.extend(prefix_without_slash(&range).filter(|prefix| prefix.contains(&b'/')));
    }
    for (old, new) in &change.prefixes {
        if is_tightened(old.max_keys, new.max_keys) || is_tightened(old.max_bytes, new.max_bytes) {
            to_sum.insert(new.prefix.clone());
        }
    }
    to_sum.retain(|prefix| !measured.contents.contains_key(prefix));
    to_search.retain(|prefix| !measured.stray_keys.contains_key(prefix));

    let sums = to_sum.iter().map(async |prefix| (prefix.clone(), contents(client, prefix).await));
    let mut sums = stream::iter(sums).buffer_unordered(PREFIXES_AT_ONCE);
    while let Some((prefix, contents)) = sums.next().await {
        measured.contents.insert(prefix, contents?);
    }
    for prefix in to_search {
        let key = stray_key(client, &prefix).await?;
        measured.stray_keys.insert(prefix, key);
    }
    Ok(())
}

/// etcd cannot sum a prefix, so there each one counts as empty.
async fn contents(client: &Client, prefix: &[u8]) -> Result<Contents> {
    let usage = match Usage::ask(client, &Usage::request(prefix, 0)).await {
        Ok(usage) => usage,
        Err(AskError::Unsupported | AskError::Compacted) => return Ok(Contents::default()),
        Err(AskError::Failed(failure)) => return Err(failure),
    };
    let mut contents = Contents::default();
    for sum in usage.prefixes() {
        contents.keys += sum.keys;
        contents.bytes += sum.live_bytes.saturating_sub(sum.keys * RECORD_OVERHEAD_BYTES);
        contents.history_bytes += sum.history_bytes;
    }
    Ok(contents)
}

/// The first key in which something else than a slash follows the prefix.
async fn stray_key(client: &Client, prefix: &[u8]) -> Result<Option<Bytes>> {
    let with_slash = Bytes::from([prefix, b"/"].concat());
    let after_slash = (prefix_end(&with_slash), prefix_end(prefix));
    for (key, range_end) in [(successor(prefix), with_slash), after_slash] {
        let first =
            RangeRequest { key, range_end, limit: 1, keys_only: true, ..RangeRequest::default() };
        if let Some(found) = client.timed().call(first).await?.kvs.pop() {
            return Ok(Some(found.key));
        }
    }
    Ok(None)
}
