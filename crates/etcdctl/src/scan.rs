//! Reads keys as a tree whose levels end with slashes.
//!
//! If a page ends inside a prefix, the scan continues after that prefix. So the number of its
//! requests follows the prefixes, not the keys.

use bytes::Bytes;
use etcd_client_core::Client;
use etcd_client_core::error::Error;
use etcd_client_core::key_range::{prefix_end, prefix_request, successor};
use etcd_history::usage::level_ends;
use etcd_proto::etcdserverpb::RangeRequest;
use etcd_proto::mvccpb::KeyValue;

const PAGE_NAMES: i64 = 1000;

pub(crate) struct Scan {
    /// The request for the next page; `None` at the end.
    request: Option<RangeRequest>,
    root_len: usize,
}

pub(crate) struct Page {
    pub(crate) kvs: Vec<KeyValue>,
    /// The keys that the scan skips. They have the prefix of the last one in `kvs`.
    pub(crate) skipped: Option<RangeRequest>,
}

impl Scan {
    /// Reads the names that start with `prefix`, for one level. The level begins after `root_len` bytes.
    pub(crate) fn of_names(prefix: &[u8], root_len: usize) -> Scan {
        let request = RangeRequest { keys_only: true, ..prefix_request(prefix, PAGE_NAMES) };
        Scan { request: Some(request), root_len }
    }

    pub(crate) async fn next(&mut self, client: &Client) -> Result<Option<Page>, Error> {
        let Some(mut request) = self.request.take() else { return Ok(None) };
        let response = client.timed().call(request.clone()).await?;
        let mut skipped = None;
        if let Some(last) = response.kvs.last().filter(|_| response.more) {
            request.key = successor(&last.key);
            if let Some(end) = level_ends(&last.key, self.root_len).next() {
                let range_end = prefix_end(&last.key[..end]);
                skipped = Some(RangeRequest { range_end: range_end.clone(), ..request.clone() });
                request.key = range_end;
            }
            self.request = Some(request);
        }
        Ok(Some(Page { kvs: response.kvs, skipped }))
    }

    /// The prefix of a key, or `None` if the key is directly in the root.
    fn prefix(&self, key: &Bytes) -> Option<Bytes> {
        level_ends(key, self.root_len).next().map(|end| key.slice(..end))
    }

    /// The prefixes of a page, and its keys that have none, each with its number of keys in that page.
    pub(crate) fn entries(&self, page: &Page) -> Vec<(Bytes, i64)> {
        let names =
            page.kvs.iter().map(|kv| self.prefix(&kv.key).unwrap_or_else(|| kv.key.clone()));
        let names = Vec::from_iter(names);
        names.chunk_by(Bytes::eq).map(|same| (same[0].clone(), same.len() as i64)).collect()
    }
}
