//! What the keys below a prefix take, summed by level. `du`, `top` and `doctor` show it.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use etcd_cli::{Failure, quote, size};
use etcd_client_core::Client;
use etcd_client_core::error::{COMPACTED, Error};
use etcd_client_core::key_range::with_prefix;
use etcd_console::Result;
use etcd_proto::historypb::{Sum, UsageRequest};
use serde_json::{Value, json};

/// As many as a member names in a page.
const HEAVIEST_KEYS: usize = 10;
/// The memory that the sums of the prefixes may take, and what each takes beside its name.
const MAX_BYTES: usize = 512 << 20;
const PREFIX_BYTES: usize = 200;
/// Each further attempt needs another compaction to begin during the one before.
const ATTEMPTS: usize = 8;
/// A longer name is cut in a sentence.
const SHOWN_NAME_BYTES: usize = 200;
const FUTURE_REVISION: &str = "mvcc: required revision is a future revision";

/// The sums of the keys below a prefix, at one revision.
pub struct Usage {
    pub(crate) root: Bytes,
    depth: usize,
    /// The keys are counted at this revision.
    pub(crate) revision: i64,
    /// The writes after this revision are counted.
    pub(crate) since_revision: i64,
    /// Each key counts only for its longest prefix within the depth.
    prefixes: BTreeMap<Bytes, Sum>,
    /// Invariant: the heaviest first, and equal ones by name.
    pub heaviest_keys: Vec<Sum>,
    held_bytes: usize,
}

/// Why the members have given no sums.
pub enum AskError {
    /// The revision that was asked for is compacted.
    Compacted,
    /// The server lacks the call.
    Unsupported,
    /// Any other error.
    Failed(Failure),
}

impl Usage {
    pub(crate) fn new(root: &[u8], depth: usize) -> Usage {
        Usage {
            root: Bytes::copy_from_slice(root),
            depth,
            revision: 0,
            since_revision: 0,
            prefixes: BTreeMap::new(),
            heaviest_keys: Vec::new(),
            held_bytes: 0,
        }
    }

    /// The request for the current keys below `root`, and for all their history.
    pub fn request(root: &[u8], depth: usize) -> UsageRequest {
        let (key, range_end) = with_prefix(root);
        UsageRequest {
            key,
            range_end,
            root_length: u32::try_from(root.len()).unwrap_or(u32::MAX),
            depth: u32::try_from(depth).unwrap_or(u32::MAX),
            ..UsageRequest::default()
        }
    }

    /// Reads all pages of a [request](Usage::request). It starts again if a compaction comes in between.
    pub async fn ask(client: &Client, request: &UsageRequest) -> Result<Usage, AskError> {
        for _ in 0..ATTEMPTS {
            if let Some(usage) = Usage::ask_once(client, request).await? {
                return Ok(usage);
            }
        }
        let message =
            format!("compactions have overtaken {ATTEMPTS} attempts: name a longer prefix");
        Err(AskError::Failed(Failure::error(message)))
    }

    async fn ask_once(client: &Client, first: &UsageRequest) -> Result<Option<Usage>, AskError> {
        let root = &first.key[..first.root_length as usize];
        let mut usage = Usage::new(root, first.depth as usize);
        let mut request = first.clone();
        while !request.key.is_empty() {
            let is_first = request.key == first.key;
            let page = match client.timed().call(request.clone()).await {
                Ok(page) if is_first || page.since_revision == usage.since_revision => page,
                Ok(_) => return Ok(None),
                Err(Error::Status(_, text)) if text == COMPACTED => {
                    return overtaken(client, first).await;
                }
                // Another member has taken over, and is behind.
                Err(error) if !is_first && error.is(FUTURE_REVISION) => return Ok(None),
                Err(error) => return Err(error.into()),
            };
            usage.revision = page.revision;
            usage.since_revision = page.since_revision;
            for sum in &page.prefixes {
                usage.add_to_prefix(sum).map_err(AskError::Failed)?;
            }
            page.heaviest_keys.iter().for_each(|key| usage.rank(key));
            request.key = page.next_key;
            request.revision = page.revision;
        }
        Ok(Some(usage))
    }

    /// Adds all that is known of one key.
    pub(crate) fn add_key(&mut self, key: &Sum) -> Result {
        self.rank(key);
        self.add_to_prefix(key)
    }

    /// Adds a write that the store has compacted. All keys must have been added before.
    pub(crate) fn add_write(&mut self, key: Bytes) -> Result {
        if let Some(heavy) = self.heaviest_keys.iter_mut().find(|it| it.name == key) {
            heavy.writes += 1;
        }
        self.add_to_prefix(&Sum { name: key, writes: 1, ..Sum::default() })
    }

    fn add_to_prefix(&mut self, sum: &Sum) -> Result {
        if !sum.name.starts_with(&self.root) {
            return Err(Failure::error(format!("{} is outside the prefix", quote(&sum.name))));
        }
        let prefix = &sum.name[..self.levels(&sum.name).last().unwrap_or(self.root.len())];
        if let Some(known) = self.prefixes.get_mut(prefix) {
            add(known, sum);
            return Ok(());
        }
        self.held_bytes += PREFIX_BYTES + prefix.len();
        if self.held_bytes > MAX_BYTES {
            let count = self.prefixes.len();
            return Err(Failure::error(format!(
                "there are over {count} prefixes: lower --depth, or name a longer prefix"
            )));
        }
        let name = Bytes::copy_from_slice(prefix);
        self.prefixes.insert(name.clone(), Sum { name, ..*sum });
        Ok(())
    }

    fn rank(&mut self, key: &Sum) {
        let place = self.heaviest_keys.partition_point(|other| order(other) < order(key));
        if place < HEAVIEST_KEYS {
            self.heaviest_keys.insert(place, Sum { name: key.name.to_vec().into(), ..*key });
            self.heaviest_keys.truncate(HEAVIEST_KEYS);
        }
    }

    /// The lengths of the prefixes of a name, down to the depth.
    pub(crate) fn levels(&self, name: &[u8]) -> impl Iterator<Item = usize> {
        level_ends(name, self.root.len()).take(self.depth)
    }

    /// The sums in key order. Each key counts in one of them.
    pub fn prefixes(&self) -> impl Iterator<Item = &Sum> {
        self.prefixes.values()
    }

    /// The heaviest of [`Usage::prefixes`], the heaviest first.
    pub fn biggest_prefixes(&self, count: usize) -> Vec<Sum> {
        let mut all = Vec::from_iter(self.prefixes());
        all.sort_by_key(|sum| order(sum));
        all.into_iter().take(count).cloned().collect()
    }
}

/// Finds out whether another attempt can succeed after a compaction.
async fn overtaken(client: &Client, request: &UsageRequest) -> Result<Option<Usage>, AskError> {
    // Without writes to count, only a compaction of the revision itself fails this request.
    let one_key =
        UsageRequest { range_end: Bytes::new(), since_revision: i64::MAX, ..request.clone() };
    match client.timed().call(one_key).await {
        Err(Error::Status(_, text)) if text == COMPACTED && request.revision != 0 => {
            Err(AskError::Compacted)
        }
        _ => Ok(None),
    }
}

impl From<Error> for AskError {
    fn from(error: Error) -> AskError {
        if error.is_unknown_method() {
            AskError::Unsupported
        } else {
            AskError::Failed(error.into())
        }
    }
}

pub(crate) fn add(sum: &mut Sum, other: &Sum) {
    sum.keys += other.keys;
    sum.live_bytes += other.live_bytes;
    sum.history_bytes += other.history_bytes;
    sum.writes += other.writes;
}

/// The bytes in the store.
pub(crate) fn weight(sum: &Sum) -> u64 {
    sum.live_bytes + sum.history_bytes
}

/// Sorts the heaviest first, and equal ones by name.
pub(crate) fn order(sum: &Sum) -> (Reverse<u64>, &Bytes) {
    (Reverse(weight(sum)), &sum.name)
}

/// The name and the bytes, for a sentence.
pub fn describe(sum: &Sum) -> String {
    let name = match sum.name.split_at_checked(SHOWN_NAME_BYTES) {
        Some((start, [_, ..])) => quote(start) + "…",
        _ => quote(&sum.name),
    };
    format!("{name}, with {} live and {} of history", size(sum.live_bytes), size(sum.history_bytes))
}

/// `field` gets the name, in Base64.
pub fn json(field: &str, sum: &Sum) -> Value {
    json!({
        field: BASE64_STANDARD.encode(&sum.name),
        "keys": sum.keys,
        "bytes": sum.live_bytes,
        "historyBytes": sum.history_bytes,
        "writes": sum.writes,
    })
}

/// The position after each slash that ends a level. A slash right after the root ends none, so that the root `/a`
/// leads into `/a/`.
pub fn level_ends(key: &[u8], root_len: usize) -> impl Iterator<Item = usize> {
    (root_len + 1..key.len()).filter(|&at| key[at] == b'/').map(|at| at + 1)
}
