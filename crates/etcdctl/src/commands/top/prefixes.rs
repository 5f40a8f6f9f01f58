//! Finds the biggest prefixes without reading all keys.
//!
//! If a page ends inside a prefix, the scan counts the rest of that prefix, estimates its size from
//! the keys that it has seen, and continues after it.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use etcd_cli::{quote, size, table};
use etcd_proto::etcdserverpb::RangeRequest;

use crate::client::Client;
use crate::client::error::Error;
use crate::key_range::{prefix_end, prefix_request, successor};

const PAGE_KEYS: i64 = 100;
const MAX_PAGES: usize = 100;

#[derive(Default)]
struct Usage {
    read_keys: u64,
    read_bytes: u64,
    skipped_keys: u64,
}

impl Usage {
    fn bytes(&self) -> u64 {
        self.read_bytes + self.read_bytes * self.skipped_keys / self.read_keys
    }
}

/// The table of the `rows` biggest prefixes below `root`, or why there is none.
pub(super) async fn render(client: &Client, root: &[u8], depth: usize, rows: usize) -> String {
    if depth == 0 {
        return String::new();
    }
    let mut usage = BTreeMap::new();
    let note = match scan(client, root, depth, &mut usage).await {
        Ok(0) => String::new(),
        Ok(left) => format!("{left} further keys are not included: change --depth or --prefix\n"),
        Err(error) => return format!("cannot count keys: {error}\n"),
    };
    let mut biggest: Vec<_> = usage.into_iter().collect();
    biggest.sort_by_key(|(_, usage)| Reverse(usage.bytes()));
    let rows = biggest.iter().take(rows).map(|(prefix, usage)| {
        let about = if usage.skipped_keys > 0 { "~" } else { "" };
        vec![
            quote(prefix),
            (usage.read_keys + usage.skipped_keys).to_string(),
            format!("{about}{}", size(usage.bytes())),
        ]
    });
    table(&["biggest prefixes", "keys", "size"], &rows.collect::<Vec<_>>()) + &note
}

/// Fills `usage`, and returns the number of keys that it did not reach.
async fn scan(
    client: &Client,
    root: &[u8],
    depth: usize,
    usage: &mut BTreeMap<Vec<u8>, Usage>,
) -> Result<i64, Error> {
    let mut request = RangeRequest { serializable: true, ..prefix_request(root, PAGE_KEYS) };
    let mut left = 0;
    for _ in 0..MAX_PAGES {
        let page = client.timed().call(request.clone()).await?;
        for kv in &page.kvs {
            let end = segment_ends(&kv.key, root).take(depth).last().unwrap_or(root.len());
            let usage = usage.entry(kv.key[..end].to_vec()).or_default();
            usage.read_keys += 1;
            usage.read_bytes += (kv.key.len() + kv.value.len()) as u64;
        }
        let Some(last) = page.kvs.last().filter(|_| page.more) else { return Ok(0) };
        left = page.count - PAGE_KEYS;
        request.key = successor(&last.key);
        // A shorter prefix may contain other prefixes, so it is not skipped.
        if let Some(end) = segment_ends(&last.key, root).nth(depth - 1) {
            let prefix = &last.key[..end];
            let rest =
                RangeRequest { range_end: prefix_end(prefix), count_only: true, ..request.clone() };
            let skipped = client.timed().call(rest).await?.count;
            usage.entry(prefix.to_vec()).or_default().skipped_keys = skipped.unsigned_abs();
            left -= skipped;
            request.key = prefix_end(prefix);
        }
    }
    Ok(left.max(0))
}

/// The position after each slash that ends a segment of `key` below `root`.
fn segment_ends(key: &[u8], root: &[u8]) -> impl Iterator<Item = usize> {
    (root.len() + 1..key.len()).filter(|&at| key[at] == b'/').map(|at| at + 1)
}
