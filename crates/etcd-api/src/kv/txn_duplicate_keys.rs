//! Rejects a txn that writes a key twice, like etcd's `checkIntervals`.

use std::collections::{BTreeMap, HashSet};

use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{RequestOp, TxnRequest};

use crate::Error;

/// Checks that no branch of a txn puts a key twice, or puts and deletes it, nested txns included.
/// Deletes may overlap. The two branches of a nested txn may write the same key, since only one of
/// them runs.
pub(crate) fn check_overlaps(request: &TxnRequest) -> Result<(), Error> {
    Writes::of(&request.success)?;
    Writes::of(&request.failure)?;
    Ok(())
}

/// The keys that a branch writes, nested txns included.
#[derive(Default)]
struct Writes<'a> {
    puts: HashSet<&'a [u8]>,
    deletes: Intervals<'a>,
}

impl<'a> Writes<'a> {
    fn of(operations: &'a [RequestOp]) -> Result<Writes<'a>, Error> {
        let mut writes = Writes::default();
        // Independent of their order, deletes are checked first, then nested txns, then puts, as in
        // etcd.
        for operation in operations {
            if let Some(Request::RequestDeleteRange(delete)) = &operation.request {
                writes.deletes.insert(&delete.key, &delete.range_end);
            }
        }
        for operation in operations {
            if let Some(Request::RequestTxn(txn)) = &operation.request {
                writes.add_nested(Writes::of(&txn.success)?, Writes::of(&txn.failure)?)?;
            }
        }
        for operation in operations {
            if let Some(Request::RequestPut(put)) = &operation.request {
                if writes.puts.capacity() == 0 {
                    writes.puts.reserve(operations.len());
                }
                if writes.deletes.contains(&put.key) || !writes.puts.insert(&put.key) {
                    return Err(Error::DuplicateKey);
                }
            }
        }
        Ok(writes)
    }

    fn add_nested(&mut self, then: Writes<'a>, otherwise: Writes<'a>) -> Result<(), Error> {
        let mut puts = then.puts;
        absorb(&mut puts, otherwise.puts);
        if puts.iter().any(|key| self.puts.contains(key) || self.deletes.contains(key)) {
            return Err(Error::DuplicateKey);
        }
        absorb(&mut self.puts, puts);
        self.deletes.absorb(then.deletes);
        self.deletes.absorb(otherwise.deletes);
        Ok(())
    }
}

/// Moves the smaller set into the larger one, so that deep nesting does not copy all keys at every
/// level.
fn absorb<'a>(set: &mut HashSet<&'a [u8]>, mut other: HashSet<&'a [u8]>) {
    if set.len() < other.len() {
        std::mem::swap(set, &mut other);
    }
    set.extend(other);
}

/// The deleted keys, as intervals.
#[derive(Default)]
struct Intervals<'a> {
    /// The end of each interval by its start. Invariant: intervals neither overlap nor touch.
    ends: BTreeMap<&'a [u8], End<'a>>,
}

/// The end of an interval.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum End<'a> {
    /// Excludes this key.
    Before(&'a [u8]),
    /// Includes this key.
    After(&'a [u8]),
}

impl<'a> Intervals<'a> {
    /// Adds the range of a delete. A range end of one zero byte adds nothing, though such a delete
    /// reaches to the last key: etcd compares it as an ordinary key here.
    fn insert(&mut self, key: &'a [u8], range_end: &'a [u8]) {
        if range_end.is_empty() {
            self.add(key, End::After(key));
        } else if key < range_end {
            self.add(key, End::Before(range_end));
        }
    }

    fn absorb(&mut self, mut other: Intervals<'a>) {
        if self.ends.len() < other.ends.len() {
            std::mem::swap(self, &mut other);
        }
        for (start, end) in other.ends {
            self.add(start, end);
        }
    }

    fn add(&mut self, mut start: &'a [u8], mut end: End<'a>) {
        while let Some((other_start, other_end)) = self.last_starting_by(end) {
            if !other_end.is_beyond(start) {
                break;
            }
            self.ends.remove(other_start);
            start = start.min(other_start);
            end = other_end.latest(end);
        }
        self.ends.insert(start, end);
    }

    fn contains(&self, key: &[u8]) -> bool {
        let below = self.ends.range::<&[u8], _>(..=key).next_back();
        below.is_some_and(|(_, end)| end.is_beyond(key))
    }

    /// The last interval that starts before `end`.
    fn last_starting_by(&self, end: End<'a>) -> Option<(&'a [u8], End<'a>)> {
        let below = match end {
            End::Before(key) => self.ends.range::<&[u8], _>(..key).next_back(),
            End::After(key) => self.ends.range::<&[u8], _>(..=key).next_back(),
        };
        below.map(|(start, end)| (*start, *end))
    }
}

impl<'a> End<'a> {
    /// Whether the interval contains `key`, which is not below its start.
    fn is_beyond(self, key: &[u8]) -> bool {
        match self {
            End::Before(end) => key < end,
            End::After(last) => key <= last,
        }
    }

    /// The later of two ends. `After(k)` is later than `Before(k)`. No key lies between `After(k)`
    /// and `Before(k + "\0")`.
    fn latest(self, other: End<'a>) -> End<'a> {
        let position = |end: End<'a>| match end {
            End::Before(key) => (key, 0),
            End::After(key) => (key, 1),
        };
        if position(self) < position(other) { other } else { self }
    }
}

#[cfg(test)]
#[path = "txn_duplicate_keys_tests.rs"]
mod tests;
