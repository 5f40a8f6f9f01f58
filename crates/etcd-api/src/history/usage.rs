//! Sums the keys of a range by prefix, a page at a time.

use std::ops::ControlFlow;

use bytes::Bytes;
use etcd_apply::Error;
use etcd_mvcc::{KeyRange, KeyUsage, Mvcc};
use etcd_proto::historypb::{Sum, UsageRequest, UsageResponse};

/// A page ends with the key that reaches this number of keys and writes. They take some milliseconds.
const PAGE_WORK: u64 = 1 << 17;
const HEAVIEST_KEYS: usize = 10;

/// A page of about `max_bytes` at most.
pub(super) fn page(
    mvcc: &Mvcc,
    request: &UsageRequest,
    max_bytes: usize,
) -> Result<UsageResponse, Error> {
    let range = KeyRange::new(request.key.clone(), request.range_end.clone());
    let walk = mvcc.reader().usage(range, request.revision, request.since_revision)?;
    let revision = walk.revision();
    let since_revision = walk.since_revision();
    let mut sums = Sums::default();
    let mut work = 0;
    let next_key = walk.run(|key, usage| {
        if usage != KeyUsage::default() {
            sums.add_to_prefix(prefix(key, request), usage);
            sums.rank(key, usage);
        }
        work += 1 + usage.writes;
        let is_full = work >= PAGE_WORK || sums.bytes >= max_bytes;
        if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    Ok(UsageResponse {
        header: None,
        prefixes: sums.prefixes,
        heaviest_keys: sums.heaviest_keys,
        next_key: next_key.unwrap_or_default().into(),
        revision,
        since_revision,
    })
}

/// The prefix for which a key counts.
fn prefix<'k>(key: &'k [u8], request: &UsageRequest) -> &'k [u8] {
    let root_length = key.len().min(request.root_length as usize);
    let slashes = (root_length + 1..key.len()).filter(|&at| key[at] == b'/');
    &key[..slashes.take(request.depth as usize).last().map_or(root_length, |at| at + 1)]
}

#[derive(Default)]
struct Sums {
    prefixes: Vec<Sum>,
    /// Invariant: the heaviest comes first, and of equal ones the least key.
    heaviest_keys: Vec<Sum>,
    /// The memory of both lists.
    bytes: usize,
}

impl Sums {
    fn add_to_prefix(&mut self, prefix: &[u8], usage: KeyUsage) {
        match self.prefixes.last_mut() {
            Some(last) if last.name == prefix => add(last, usage),
            _ => {
                let sum = sum_of(prefix, usage);
                self.bytes += memory_bytes(&sum);
                self.prefixes.push(sum);
            }
        }
    }

    fn rank(&mut self, key: &[u8], usage: KeyUsage) {
        let weight = u64::from(usage.live_bytes.unwrap_or(0)) + usage.history_bytes;
        let is_lighter = |other: &Sum| other.live_bytes + other.history_bytes < weight;
        if self.heaviest_keys.len() == HEAVIEST_KEYS {
            let Some(lightest) = self.heaviest_keys.pop_if(|it| is_lighter(it)) else { return };
            self.bytes -= memory_bytes(&lightest);
        }
        let sum = sum_of(key, usage);
        self.bytes += memory_bytes(&sum);
        let place = self.heaviest_keys.partition_point(|it| !is_lighter(it));
        self.heaviest_keys.insert(place, sum);
    }
}

fn sum_of(name: &[u8], usage: KeyUsage) -> Sum {
    let mut sum = Sum { name: Bytes::copy_from_slice(name), ..Sum::default() };
    add(&mut sum, usage);
    sum
}

fn add(sum: &mut Sum, usage: KeyUsage) {
    sum.keys += u64::from(usage.live_bytes.is_some());
    sum.live_bytes += u64::from(usage.live_bytes.unwrap_or(0));
    sum.history_bytes += usage.history_bytes;
    sum.writes += usage.writes;
}

fn memory_bytes(sum: &Sum) -> usize {
    size_of::<Sum>() + sum.name.len()
}
