//! The keys that this proxy owns by the leasing protocol, with the responses to their reads.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use bytes::Bytes;

/// No key is acquired this soon after an attempt or a release, so that a writer gets its turn.
const ACQUIRE_BACKOFF: Duration = Duration::from_secs(2);
const MAX_KEYS: usize = 10_000;
const MAX_BYTES: usize = 64 << 20;

/// The keys of one lease. While it is full, it takes no more.
#[derive(Default)]
pub(crate) struct OwnedKeys {
    /// The id of the lease, and until when its renewals guarantee it.
    lease: Option<(i64, Instant)>,
    entries: HashMap<Vec<u8>, Entry>,
    /// Invariant: the size of all keys and responses.
    bytes: usize,
}

enum Entry {
    Acquiring(Attempt),
    Owned(Bytes),
    Released(Instant),
}

/// One attempt to acquire a key. It is void if the key is released before its response arrives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Attempt {
    pub(crate) lease: i64,
    started: Instant,
}

impl Entry {
    fn is_outdated(&self, now: Instant) -> bool {
        match self {
            Entry::Acquiring(Attempt { started: since, .. }) | Entry::Released(since) => {
                now - *since >= ACQUIRE_BACKOFF
            }
            Entry::Owned(_) => false,
        }
    }
}

impl OwnedKeys {
    /// Records a renewal of the lease, and forgets the keys whose back-off has ended.
    pub(crate) fn renew(&mut self, lease: i64, sent: Instant, ttl: Duration) {
        self.lease = Some((lease, sent + ttl));
        let outdated = self.entries.extract_if(|_, entry| entry.is_outdated(sent));
        self.bytes -= outdated.map(|(key, _)| key.len()).sum::<usize>();
    }

    pub(crate) fn get(&self, key: &[u8], now: Instant) -> Option<Bytes> {
        self.live_lease(now)?;
        let Entry::Owned(response) = self.entries.get(key)? else { return None };
        Some(response.clone())
    }

    /// `None` if the key may not be acquired now.
    pub(crate) fn begin(&mut self, key: &[u8], now: Instant) -> Option<Attempt> {
        let attempt = Attempt { lease: self.live_lease(now)?, started: now };
        match self.entries.get(key) {
            _ if self.bytes >= MAX_BYTES => return None,
            Some(entry) if entry.is_outdated(now) => {}
            None if self.entries.len() < MAX_KEYS => self.bytes += key.len(),
            _ => return None,
        }
        self.entries.insert(key.to_vec(), Entry::Acquiring(attempt));
        Some(attempt)
    }

    pub(crate) fn complete(&mut self, key: &[u8], attempt: Attempt, response: &Bytes) {
        if let Some(entry) = self.entries.get_mut(key)
            && matches!(entry, Entry::Acquiring(current) if *current == attempt)
            && self.bytes < MAX_BYTES
        {
            *entry = Entry::Owned(response.clone());
            self.bytes += response.len();
        }
    }

    pub(crate) fn release(&mut self, key: &[u8], now: Instant) {
        if let Some(entry) = self.entries.get_mut(key)
            && let Entry::Owned(response) = std::mem::replace(entry, Entry::Released(now))
        {
            self.bytes -= response.len();
        }
    }

    /// Forgets the lease and all keys. Returns the id of the lease.
    pub(crate) fn clear(&mut self) -> Option<i64> {
        std::mem::take(self).lease.map(|(id, _)| id)
    }

    fn live_lease(&self, now: Instant) -> Option<i64> {
        self.lease.filter(|(_, until)| now < *until).map(|(id, _)| id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(60);

    fn renewed() -> (OwnedKeys, Instant) {
        let (mut keys, now) = (OwnedKeys::default(), Instant::now());
        keys.renew(7, now, TTL);
        (keys, now)
    }

    #[test]
    fn a_key_is_served_only_while_the_lease_is_guaranteed() {
        let (mut keys, now) = renewed();
        let attempt = keys.begin(b"k", now).unwrap();
        keys.complete(b"k", attempt, &"v".into());
        assert_eq!([now, now + TTL].map(|at| keys.get(b"k", at)), [Some("v".into()), None]);
    }

    #[test]
    fn an_attempt_that_a_release_has_overtaken_is_void() {
        let (mut keys, now) = renewed();
        let overtaken = keys.begin(b"k", now).unwrap();
        keys.release(b"k", now);
        assert_eq!(keys.begin(b"k", now), None);
        keys.begin(b"k", now + ACQUIRE_BACKOFF).unwrap();
        keys.complete(b"k", overtaken, &"old".into());
        assert_eq!(keys.get(b"k", now + ACQUIRE_BACKOFF), None);
    }

    #[test]
    fn released_keys_make_room() {
        for (bytes, capacity) in [(1, MAX_KEYS), (MAX_BYTES / 4, 4)] {
            let ((mut keys, now), response) = (renewed(), vec![0; bytes].into());
            for key in (0..capacity).map(usize::to_be_bytes) {
                let attempt = keys.begin(&key, now).unwrap();
                keys.complete(&key, attempt, &response);
            }
            assert_eq!(keys.begin(b"k", now), None);
            (0..capacity).for_each(|key| keys.release(&key.to_be_bytes(), now));
            keys.renew(7, now + ACQUIRE_BACKOFF, TTL);
            assert_eq!((keys.bytes, keys.entries.len()), (0, 0));
        }
    }
}
