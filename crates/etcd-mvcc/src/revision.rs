//! Revisions, and the keys under which their records are stored.

use std::cmp::Ordering;
use std::fmt;
use std::ops::Deref;

/// The separator between the two halves of a record's key.
const SEPARATOR: u8 = b'_';
/// The last byte of a tombstone's key.
const TOMBSTONE: u8 = b't';
/// Length of a put's key. A tombstone's key has one more byte.
const PUT_KEY_LEN: usize = 17;

/// The revision of a single change. Clients see only `main`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Revision {
    /// The revision of the transaction. An empty store has 1, and the first transaction makes it 2.
    pub main: i64,
    /// The index of the change in its transaction.
    pub sub: i64,
}

/// The kind of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Kind {
    /// Sets the value of a key.
    Put,
    /// Deletes a key.
    Tombstone,
}

/// The key of a stored row: the revision and the kind of its change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RecordKey {
    pub(crate) revision: Revision,
    pub(crate) kind: Kind,
}

/// The bytes of a [`RecordKey`] as etcd stores them: 17 for a put, 18 for a tombstone.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RecordKeyBytes {
    bytes: [u8; PUT_KEY_LEN + 1],
    len: usize,
}

impl Revision {
    /// The first revision of a transaction.
    pub(crate) fn first_of(main: i64) -> Revision {
        Revision { main, sub: 0 }
    }

    /// The key of the row of a put at this revision. The key of a tombstone has one more byte, and
    /// sorts after it.
    pub(crate) fn put_key(self) -> [u8; PUT_KEY_LEN] {
        let mut bytes = [SEPARATOR; PUT_KEY_LEN];
        bytes[..8].copy_from_slice(&self.main.to_be_bytes());
        bytes[9..].copy_from_slice(&self.sub.to_be_bytes());
        bytes
    }
}

/// Compares the key of a row with that of the put at `revision`. In a scan they are mostly equal,
/// so it tests for that first, without encoding the revision.
#[inline]
pub(crate) fn compare_to_put(key: &[u8], revision: Revision) -> Ordering {
    if let Some((main, [SEPARATOR, sub @ ..])) = key.split_first_chunk()
        && i64::from_be_bytes(*main) == revision.main
        && sub.try_into().is_ok_and(|sub| i64::from_be_bytes(sub) == revision.sub)
    {
        return Ordering::Equal;
    }
    key.cmp(&revision.put_key())
}

impl fmt::Display for Revision {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{}", self.main, self.sub)
    }
}

impl RecordKey {
    pub(crate) fn encode(self) -> RecordKeyBytes {
        let mut bytes = [TOMBSTONE; PUT_KEY_LEN + 1];
        bytes[..PUT_KEY_LEN].copy_from_slice(&self.revision.put_key());
        let len = match self.kind {
            Kind::Put => PUT_KEY_LEN,
            Kind::Tombstone => PUT_KEY_LEN + 1,
        };
        RecordKeyBytes { bytes, len }
    }

    /// Decodes the key of a row; `None` if it is invalid.
    pub(crate) fn decode(bytes: &[u8]) -> Option<RecordKey> {
        let (put, kind) = match bytes.len() {
            PUT_KEY_LEN => (bytes, Kind::Put),
            _ => (bytes.strip_suffix(&[TOMBSTONE])?, Kind::Tombstone),
        };
        let put: &[u8; PUT_KEY_LEN] = put.try_into().ok()?;
        let (main, rest) = put.split_first_chunk::<8>()?;
        let (separator, sub) = rest.split_first()?;
        let sub = sub.first_chunk::<8>()?;
        let revision = Revision { main: i64::from_be_bytes(*main), sub: i64::from_be_bytes(*sub) };
        (*separator == SEPARATOR && revision.main >= 0 && revision.sub >= 0)
            .then_some(RecordKey { revision, kind })
    }
}

impl Deref for RecordKeyBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn a_put_key_has_17_bytes_and_a_tombstone_one_more() {
        let put = RecordKey { revision: Revision { main: 2, sub: 0 }, kind: Kind::Put };
        assert_eq!(hex(&put.encode()), "00000000000000025f0000000000000000");
        let tombstone = RecordKey { revision: Revision { main: 3, sub: 1 }, kind: Kind::Tombstone };
        assert_eq!(hex(&tombstone.encode()), "00000000000000035f000000000000000174");
    }

    #[test]
    fn decoding_gives_back_what_was_encoded() {
        for kind in [Kind::Put, Kind::Tombstone] {
            let key = RecordKey { revision: Revision { main: 1 << 40, sub: 77 }, kind };
            assert_eq!(RecordKey::decode(&key.encode()), Some(key));
        }
    }

    #[test]
    fn invalid_record_keys_are_rejected() {
        let key = RecordKey { revision: Revision { main: 2, sub: 0 }, kind: Kind::Tombstone };
        let good = key.encode();
        for wrong in [&good[..16], &[&good[..], b"t"].concat(), b"", &good[1..]] {
            assert_eq!(RecordKey::decode(wrong), None);
        }
        let mut separator = good.to_vec();
        separator[8] = b'-';
        assert_eq!(RecordKey::decode(&separator), None);
        let mut marker = good.to_vec();
        marker[17] = b'u';
        assert_eq!(RecordKey::decode(&marker), None);
    }

    #[test]
    fn rows_sort_as_their_revisions_do() {
        let early = Revision { main: 2, sub: 300 }.put_key();
        let late = Revision { main: 256, sub: 1 }.put_key();
        assert!(early < late);
    }
}
