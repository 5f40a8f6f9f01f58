//! Finds the biggest prefixes without reading all keys.
//!
//! If a page ends inside a prefix, the scan counts the rest of that prefix, estimates its size from
//! evenly spaced keys, and continues after it.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use etcd_cli::{quote, size};
use etcd_proto::etcdserverpb::RangeRequest;

use super::layout::table;
use crate::client::Client;
use crate::client::error::Error;
use crate::key_range::{prefix_end, prefix_request, successor};

const PAGE_KEYS: i64 = 100;
const MAX_PAGES: usize = 100;
/// This many values stand for the rest of a prefix.
const SAMPLES: usize = 20;
/// The most pages of keys that a scan lists to find its samples. After that, each prefix gets only
/// one page.
const MAX_LISTED_PAGES: usize = 100;
const LISTED_PAGE_KEYS: i64 = 2000;

#[derive(Default)]
struct Usage {
    read_keys: u64,
    read_bytes: u64,
    skipped_keys: u64,
    estimated_bytes: u64,
}

impl Usage {
    fn bytes(&self) -> u64 {
        self.read_bytes + self.estimated_bytes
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
    let (mut left, mut pages_left) = (0, MAX_LISTED_PAGES);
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
            let rest = RangeRequest { range_end: prefix_end(prefix), ..request.clone() };
            let usage = usage.entry(prefix.to_vec()).or_default();
            (usage.skipped_keys, usage.estimated_bytes) =
                estimate(client, rest, &mut pages_left).await?;
            left = left.saturating_sub_unsigned(usage.skipped_keys);
            request.key = prefix_end(prefix);
        }
    }
    Ok(left.max(0))
}

/// Returns the number of keys in a range, and an estimate of their bytes.
async fn estimate(
    client: &Client,
    range: RangeRequest,
    pages_left: &mut usize,
) -> Result<(u64, u64), Error> {
    let mut request = RangeRequest { keys_only: true, limit: LISTED_PAGE_KEYS, ..range };
    let (mut keys, mut count) = (Vec::new(), 0);
    loop {
        let page = client.timed().call(request.clone()).await?;
        count = page.count.unsigned_abs().max(count);
        keys.extend(page.kvs.into_iter().map(|kv| kv.key));
        *pages_left = pages_left.saturating_sub(1);
        let Some(last) = keys.last().filter(|_| page.more && *pages_left > 0) else { break };
        request.key = successor(last);
    }
    let (samples, mut bytes) = (SAMPLES.min(keys.len()), 0);
    for sample in 0..samples {
        let key = keys[(2 * sample + 1) * keys.len() / (2 * samples)].clone();
        let request = RangeRequest { key, serializable: true, ..RangeRequest::default() };
        let kvs = client.timed().call(request).await?.kvs;
        bytes += kvs.iter().map(|kv| (kv.key.len() + kv.value.len()) as u64).sum::<u64>();
    }
    Ok((count, bytes * count / samples.max(1) as u64))
}

/// The position after each slash that ends a segment of `key` below `root`.
fn segment_ends(key: &[u8], root: &[u8]) -> impl Iterator<Item = usize> {
    (root.len() + 1..key.len()).filter(|&at| key[at] == b'/').map(|at| at + 1)
}
