//! Finds the biggest prefixes without reading all keys.
//!
//! The keys that the scan skips are counted, and their size is estimated from evenly spaced ones.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use etcd_cli::{printable, quote, size};
use etcd_client_core::Client;
use etcd_client_core::error::Error;
use etcd_client_core::key_range::{prefix_request, successor};
use etcd_proto::etcdserverpb::RangeRequest;
use etcd_proto::mvccpb::KeyValue;
use serde_json::{Value, json};

use super::layout::table;
use crate::output::lines;
use crate::scan::Scan;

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
    fn keys(&self) -> u64 {
        self.read_keys + self.skipped_keys
    }

    fn bytes(&self) -> u64 {
        self.read_bytes + self.estimated_bytes
    }
}

/// The biggest prefixes, the biggest first.
#[derive(Default)]
pub(super) struct Prefixes {
    /// `None` if no keys were read.
    biggest: Option<Vec<(Vec<u8>, Usage)>>,
    /// What is missing, and why.
    note: Option<String>,
}

impl Prefixes {
    /// Finds the `rows` biggest prefixes below `root`.
    pub(super) async fn find(client: &Client, root: &[u8], depth: usize, rows: usize) -> Prefixes {
        if depth == 0 {
            return Prefixes::default();
        }
        let mut usage = BTreeMap::new();
        let note = match measure(client, root, depth, &mut usage).await {
            Ok(0) => None,
            Ok(left) => {
                Some(format!("{left} further keys are not included: change --depth or --prefix"))
            }
            Err(error) => {
                return Prefixes {
                    biggest: None,
                    note: Some(format!("cannot count keys: {error}")),
                };
            }
        };
        let mut biggest: Vec<_> = usage.into_iter().collect();
        biggest.sort_by_key(|(_, usage)| Reverse(usage.bytes()));
        biggest.truncate(rows);
        Prefixes { biggest: Some(biggest), note }
    }

    pub(super) fn render(&self) -> String {
        let row = |(prefix, usage): &(Vec<u8>, Usage)| {
            let about = if usage.skipped_keys > 0 { "~" } else { "" };
            vec![quote(prefix), usage.keys().to_string(), format!("{about}{}", size(usage.bytes()))]
        };
        let table = self.biggest.as_ref().map(|biggest| {
            table(&["biggest prefixes", "keys", "size"], &Vec::from_iter(biggest.iter().map(row)))
        });
        table.unwrap_or_default() + &lines(self.note.as_deref().map(printable))
    }

    pub(super) fn json(&self) -> Value {
        let biggest = self.biggest.iter().flatten().map(|(prefix, usage)| {
            json!({
                "prefix": BASE64_STANDARD.encode(prefix),
                "keys": usage.keys(),
                "bytes": usage.bytes(),
                "estimated": usage.skipped_keys > 0,
            })
        });
        json!({"biggest": Value::from_iter(biggest), "note": self.note})
    }
}

/// Fills `usage`, and returns the number of keys that it did not reach.
async fn measure(
    client: &Client,
    root: &[u8],
    depth: usize,
    usage: &mut BTreeMap<Vec<u8>, Usage>,
) -> Result<i64, Error> {
    let request = RangeRequest { serializable: true, ..prefix_request(root, PAGE_KEYS) };
    let mut scan = Scan::new(request, root.len(), depth);
    let mut left = 0;
    let mut pages_left = MAX_LISTED_PAGES;
    for _ in 0..MAX_PAGES {
        let Some(page) = scan.next(client).await? else { return Ok(0) };
        let prefix = |kv: &KeyValue| scan.prefix(&kv.key).map_or(root.to_vec(), Vec::from);
        for kv in &page.kvs {
            let usage = usage.entry(prefix(kv)).or_default();
            usage.read_keys += 1;
            usage.read_bytes += (kv.key.len() + kv.value.len()) as u64;
        }
        left = page.left;
        if let Some((rest, last)) = page.skipped.zip(page.kvs.last()) {
            let usage = usage.entry(prefix(last)).or_default();
            (usage.skipped_keys, usage.estimated_bytes) =
                estimate(client, rest, &mut pages_left).await?;
            left = left.saturating_sub_unsigned(usage.skipped_keys);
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
