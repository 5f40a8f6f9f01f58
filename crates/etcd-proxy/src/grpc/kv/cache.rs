//! The cache of serializable reads.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use etcd_proto::etcdserverpb::RangeRequest;

use crate::grpc::caller::Caller;
use crate::grpc::key_range::KeyRange;

/// How long a response is served, from the start of its read. This bounds the effect of what the
/// proxy does not see: writes of other clients, expired leases, the start of authentication.
const MAX_AGE: Duration = Duration::from_secs(1);
/// As in etcd.
const MAX_ENTRIES: usize = 2048;
const MAX_BYTES: usize = 64 << 20;
/// A write of more ranges empties the cache, which costs less than comparing them with each entry.
const MAX_COMPARED_RANGES: usize = 16;

/// A read, and who makes it.
pub(crate) type Key = (Caller, RangeRequest);

/// Encoded responses. While it is full of fresh ones, it takes no more.
#[derive(Default)]
pub(crate) struct Cache {
    entries: HashMap<Key, Entry>,
    /// Invariant: the sum of the entries' bytes.
    bytes: usize,
    tickets: u64,
}

struct Entry {
    ticket: Ticket,
    started: Instant,
    /// `None` while the member has not responded.
    response: Option<Bytes>,
    bytes: usize,
}

/// Identifies an entry, so that a read which a write has overtaken is not cached.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Ticket(u64);

impl Entry {
    fn is_fresh(&self, now: Instant) -> bool {
        now - self.started < MAX_AGE
    }
}

impl Cache {
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn get(&self, key: &Key, now: Instant) -> Option<Bytes> {
        self.entries.get(key).filter(|entry| entry.is_fresh(now))?.response.clone()
    }

    /// Makes an entry for a read that is about to start, unless there is one or the cache is full.
    /// A read with a token gets none: only a member knows whether that still has its permission.
    pub(crate) fn reserve(&mut self, key: &Key, now: Instant) -> Option<Ticket> {
        if key.0.has_token() {
            return None;
        }
        if let Some(entry) = self.entries.get(key).filter(|entry| entry.is_fresh(now)) {
            return Some(entry.ticket);
        }
        self.remove(key);
        if self.len() == MAX_ENTRIES || self.bytes > MAX_BYTES / 2 {
            self.invalidate(&[], now);
        }
        let (caller, mut request) = key.clone();
        let bytes = request.key.len() + request.range_end.len();
        if self.len() == MAX_ENTRIES || self.bytes + bytes > MAX_BYTES {
            return None;
        }
        // The decoded keys would keep the whole message alive.
        request.key = Bytes::copy_from_slice(&request.key);
        request.range_end = Bytes::copy_from_slice(&request.range_end);
        self.tickets += 1;
        self.bytes += bytes;
        let ticket = Ticket(self.tickets);
        self.entries
            .insert((caller, request), Entry { ticket, started: now, response: None, bytes });
        Some(ticket)
    }

    /// Stores the first response for a ticket, if its entry is still there.
    pub(crate) fn fill(&mut self, key: &Key, ticket: Ticket, response: &Bytes) {
        if let Some(entry) = self.entries.get_mut(key)
            && entry.ticket == ticket
            && entry.response.is_none()
            && self.bytes + response.len() <= MAX_BYTES
        {
            entry.response = Some(response.clone());
            entry.bytes += response.len();
            self.bytes += response.len();
        }
    }

    pub(crate) fn remove(&mut self, key: &Key) {
        self.bytes -= self.entries.remove(key).map_or(0, |entry| entry.bytes);
    }

    /// Removes the reads of any of these keys, and those that have expired.
    pub(crate) fn invalidate(&mut self, written: &[KeyRange], now: Instant) {
        let removed = self.entries.extract_if(|(_, read), entry| {
            !entry.is_fresh(now)
                || written.len() > MAX_COMPARED_RANGES
                || written.iter().any(|range| range.overlaps(&read.key, &read.range_end))
        });
        self.bytes -= removed.map(|(_, entry)| entry.bytes).sum::<usize>();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(key: &str, end: &'static str) -> Key {
        let (key, range_end) = (key.to_owned().into(), end.into());
        (Caller::default(), RangeRequest { key, range_end, ..RangeRequest::default() })
    }

    fn store(cache: &mut Cache, key: &Key, response: &Bytes, now: Instant) -> bool {
        if let Some(ticket) = cache.reserve(key, now) {
            cache.fill(key, ticket, response);
        }
        cache.get(key, now).is_some()
    }

    #[test]
    fn a_write_removes_the_reads_that_it_overlaps() {
        let cases = [
            ("a", "", true),
            ("c", "", false),
            ("d", "", true),
            ("a", "b", true),
            ("a", "\0", false),
        ];
        for (key, end, stays) in cases {
            let (mut cache, now) = (Cache::default(), Instant::now());
            assert!(store(&mut cache, &read("b", "d"), &"v".into(), now));
            cache.invalidate(&[KeyRange { key: key.into(), end: end.into() }], now);
            assert_eq!(cache.get(&read("b", "d"), now).is_some(), stays, "{key:?} {end:?}");
        }
    }

    #[test]
    fn a_read_that_a_write_has_overtaken_is_not_cached() {
        let (mut cache, now, key) = (Cache::default(), Instant::now(), read("a", ""));
        let overtaken = cache.reserve(&key, now).unwrap();
        cache.invalidate(&[KeyRange::ALL], now);
        cache.reserve(&key, now).unwrap();
        cache.fill(&key, overtaken, &"old".into());
        assert_eq!(cache.get(&key, now), None);
    }

    #[test]
    fn a_full_cache_takes_reads_again_when_its_entries_expire() {
        for (bytes, capacity) in [(1, MAX_ENTRIES), (MAX_BYTES / 4, 3)] {
            let (mut cache, now, response) =
                (Cache::default(), Instant::now(), vec![0; bytes].into());
            let keys = (0..=capacity).map(|number| read(&number.to_string(), ""));
            assert_eq!(keys.filter(|key| store(&mut cache, key, &response, now)).count(), capacity);
            assert_eq!(cache.get(&read("0", ""), now + MAX_AGE), None);
            assert!(store(&mut cache, &read("a", ""), &response, now + MAX_AGE));
            assert_eq!(cache.bytes, bytes + 1);
        }
    }
}
