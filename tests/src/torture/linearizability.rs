//! Checks linearizability exactly, in one pass over the revisions.
//!
//! Only one order can be valid: the write of each revision, followed by the reads at that revision.
//! The event log says which unanswered writes took effect. The checker replays that order, compares
//! each response with the state, and requires that the order does not contradict real time.
//!
//! After a recovery, the replay goes on from the restored state. An unanswered write may take effect
//! in any epoch, but only once. Nothing is known of responses at revisions that no watcher has got.

use std::collections::HashMap;

use bytes::Bytes;
use etcd_proto::mvccpb::KeyValue;

use super::event_log::{EventLog, FIRST_REVISION, State};
use super::history::{KEYS, Operation, Request};
use super::violation::{Property, Violation};

/// Checks all operations. Afterwards the event log must get no revision that they have seen.
pub(super) fn check(operations: &[Operation], events: &EventLog) -> Result<(), Violation> {
    let mut pending = Pending::new(operations, events)?;
    let mut replay = Replay::default();
    replay.reads(&pending.reads.remove(&(FIRST_REVISION - 1)).unwrap_or_default())?;
    for (number, revision) in events.iter() {
        match revision.events.first() {
            Some(event) if is_requested(&event.key) => {
                replay.write(pending.take_write(number, event)?, &revision.events)?;
                revision.apply(&mut replay.state);
            }
            Some(_) => {}
            None => {
                revision.apply(&mut replay.state);
                replay.state.retain(|key, _| is_requested(key));
            }
        }
        replay.reads(&pending.reads.remove(&number).unwrap_or_default())?;
    }
    let left = pending.writes.values().chain(pending.reads.values().flatten()).next();
    Property::ResponseMatchesHistory
        .require(left.is_none(), || format!("the history has no such revision: {left:?}"))
}

/// Whether a key is among those that [`Request`]s use.
pub(super) fn is_requested(key: &Bytes) -> bool {
    key.starts_with(KEYS.0.as_bytes())
}

/// The operations that the replay has not reached.
#[derive(Default)]
struct Pending<'h> {
    writes: HashMap<i64, &'h Operation>,
    /// By revision: the answered operations that changed nothing.
    reads: HashMap<i64, Vec<&'h Operation>>,
    /// Unanswered puts and txns, by value.
    unanswered_puts: HashMap<&'h Bytes, &'h Operation>,
    /// Unanswered deletes by key, the earliest last: it is the least likely to contradict real time.
    unanswered_deletes: HashMap<&'h Bytes, Vec<&'h Operation>>,
}

impl<'h> Pending<'h> {
    fn new(operations: &'h [Operation], events: &EventLog) -> Result<Pending<'h>, Violation> {
        let mut pending = Pending::default();
        for operation in operations {
            match (&operation.response, &operation.request) {
                (Some(response), _) if events.is_lost(response.revision) => {}
                (Some(response), _) if response.has_written => {
                    let other = pending.writes.insert(response.revision, operation);
                    Property::ResponseMatchesHistory.require(other.is_none(), || {
                        format!("two writes have one revision: {other:?} and {operation:?}")
                    })?;
                }
                (Some(response), _) => {
                    pending.reads.entry(response.revision).or_default().push(operation);
                }
                (None, Request::Put { value, .. } | Request::Txn { value, .. }) => {
                    pending.unanswered_puts.insert(value, operation);
                }
                (None, Request::Delete { key }) => {
                    pending.unanswered_deletes.entry(key).or_default().push(operation);
                }
                (None, Request::Range { .. }) => {}
            }
        }
        for deletes in pending.unanswered_deletes.values_mut() {
            deletes.sort_by_key(|delete| std::cmp::Reverse(delete.sent));
        }
        Ok(pending)
    }

    /// The operation that caused the revision with this first event.
    fn take_write(&mut self, revision: i64, event: &KeyValue) -> Result<&'h Operation, Violation> {
        let write = self.writes.remove(&revision).or_else(|| match event.version {
            0 => self.unanswered_deletes.get_mut(&event.key)?.pop(),
            _ => self.unanswered_puts.remove(&event.value),
        });
        write.ok_or_else(|| Property::AtMostOnce.violated(format!("no request for {event:?}")))
    }
}

#[derive(Default)]
struct Replay<'h> {
    state: State,
    /// Of the operations so far, the one that was sent last.
    last_sent: Option<&'h Operation>,
}

impl<'h> Replay<'h> {
    /// Checks a write against the state before it.
    fn write(&mut self, write: &'h Operation, events: &[KeyValue]) -> Result<(), Violation> {
        let actual = events.iter().map(|kv| (&kv.key, (kv.version > 0).then_some(&kv.value)));
        Property::ResponseMatchesHistory
            .require(actual.eq(self.changes(&write.request)), || {
                format!("{write:?} on {:?} has caused {events:?}", self.state)
            })?;
        self.order(std::iter::once(write))
    }

    /// Checks the operations that changed nothing at the current revision.
    fn reads(&mut self, reads: &[&'h Operation]) -> Result<(), Violation> {
        for read in reads {
            let is_right = match (&read.request, &read.response) {
                (Request::Range { .. }, Some(response)) => self.state.values().eq(&response.kvs),
                (request, _) => self.changes(request).is_empty(),
            };
            Property::ResponseMatchesHistory
                .require(is_right, || format!("{read:?} on {:?}", self.state))?;
        }
        let may_be_stale =
            |read: &Operation| matches!(read.request, Request::Range { is_serializable: true });
        self.order(reads.iter().copied().filter(|read| !may_be_stale(read)))
    }

    /// The model: the keys that a request puts or deletes in the current state.
    fn changes<'r>(&self, request: &'r Request) -> Vec<(&'r Bytes, Option<&'r Bytes>)> {
        let revision_of = |key: &Bytes| self.state.get(key).map_or(0, |kv| kv.mod_revision);
        match request {
            Request::Put { key, value } => vec![(key, Some(value))],
            Request::Delete { key } if self.state.contains_key(key) => vec![(key, None)],
            Request::Txn { keys, mod_revision, value }
                if revision_of(&keys[0]) == *mod_revision =>
            {
                keys.iter().map(|key| (key, Some(value))).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Appends operations that commute. None may have ended before an earlier one was sent.
    fn order(&mut self, group: impl Iterator<Item = &'h Operation>) -> Result<(), Violation> {
        let earlier = self.last_sent;
        for operation in group {
            if let (Some(earlier), Some(response)) = (earlier, &operation.response) {
                Property::RealTimeOrder.require(earlier.sent <= response.received, || {
                    format!("{earlier:?} was sent after, but took effect before {operation:?}")
                })?;
            }
            if self.last_sent.is_none_or(|last| last.sent < operation.sent) {
                self.last_sent = Some(operation);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;
    use crate::torture::history::Response;

    /// A put without a response takes effect at revision 2. Reads are `(sent, received, revision)`.
    fn check_reads(put_sent: u64, reads: &[(u64, u64, i64)]) -> Result<(), Property> {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let (key, value) = (Bytes::from("key/1"), Bytes::from("a"));
        let request = Request::Put { key: key.clone(), value: value.clone() };
        let kv = KeyValue { key, value, version: 1, mod_revision: 2, ..KeyValue::default() };
        let mut events = EventLog::default();
        events.insert(2, vec![kv.clone()]).expect("the first revision");
        let mut operations =
            vec![Operation { member: 0, sent: at(put_sent), request, response: None }];
        for &(sent, received, revision) in reads {
            let kvs = if revision > 1 { vec![kv.clone()] } else { Vec::new() };
            let response =
                Some(Response { received: at(received), revision, has_written: false, kvs });
            let request = Request::Range { is_serializable: false };
            operations.push(Operation { member: 0, sent: at(sent), request, response });
        }
        check(&operations, &events).map_err(|violation| violation.property)
    }

    #[test]
    fn an_unanswered_put_takes_effect_at_one_moment_after_it_was_sent() {
        assert_eq!(check_reads(0, &[(5, 6, 1), (7, 8, 2)]), Ok(()));
        assert_eq!(check_reads(0, &[(1, 4, 2), (2, 3, 1)]), Ok(()), "concurrent reads");
        assert_eq!(check_reads(0, &[(1, 2, 2), (3, 4, 1)]), Err(Property::RealTimeOrder));
        assert_eq!(check_reads(3, &[(1, 2, 2)]), Err(Property::RealTimeOrder));
        assert_eq!(check_reads(0, &[(1, 2, 3)]), Err(Property::ResponseMatchesHistory));
    }

    /// An unanswered put takes effect at each of `puts`, and a recovery to the empty state bumps the
    /// revision to 100. The reads follow each other. Each is a revision and its number of keys.
    fn check_recovery(puts: &[i64], reads: &[(i64, usize)]) -> Result<(), Property> {
        let start = Instant::now();
        let key = Bytes::from("key/1");
        let value = Bytes::from("a");
        let request = Request::Put { key: key.clone(), value: value.clone() };
        let kv = KeyValue { key, value, version: 1, ..KeyValue::default() };
        let mut events = EventLog::default();
        events.begin_epoch(100);
        events.set_restored(State::from([("other".into(), KeyValue::default())]));
        for &revision in puts {
            events.insert(revision, vec![kv.clone()]).expect("the next revision");
        }
        let mut operations = vec![Operation { member: 0, sent: start, request, response: None }];
        for (seconds, &(revision, keys)) in (1..).zip(reads) {
            let sent = start + Duration::from_secs(seconds);
            let kvs = vec![kv.clone(); keys];
            let response = Some(Response { received: sent, revision, has_written: false, kvs });
            let request = Request::Range { is_serializable: false };
            operations.push(Operation { member: 0, sent, request, response });
        }
        check(&operations, &events).map_err(|violation| violation.property)
    }

    #[test]
    fn a_recovery_takes_writes_back_only_at_its_bump() {
        assert_eq!(check_recovery(&[2], &[(2, 1), (100, 0)]), Ok(()));
        assert_eq!(check_recovery(&[2], &[(3, 2), (100, 0)]), Ok(()), "a lost revision");
        assert_eq!(check_recovery(&[101], &[(100, 0), (101, 1)]), Ok(()), "a late request");
        assert_eq!(check_recovery(&[2, 101], &[]), Err(Property::AtMostOnce));
        assert_eq!(check_recovery(&[2], &[(100, 1)]), Err(Property::ResponseMatchesHistory));
        assert_eq!(check_recovery(&[2], &[(101, 0)]), Err(Property::ResponseMatchesHistory));
        assert_eq!(check_recovery(&[2], &[(100, 0), (2, 1)]), Err(Property::RealTimeOrder));
    }
}
