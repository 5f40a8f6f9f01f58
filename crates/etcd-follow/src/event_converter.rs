//! Converts the events of a watch on all keys to the rows that the source stores.

use etcd_mvcc::{Kind, Replica, Revision};
use etcd_proto::etcdserverpb::WatchResponse;
use etcd_proto::mvccpb::event::EventType;
use etcd_storage::{Batch, Storage};

use crate::Error;

/// Converts events to rows, and tracks the revision that the copy has reached.
///
/// A watch sends the events of a transaction in order, but only with their main revision. The sub
/// revision is found by counting them.
#[derive(Debug)]
pub(crate) struct EventConverter {
    replica: Replica,
    /// The revision of the current watch's last event. A new watch repeats some events.
    seen: Option<Revision>,
    /// Whether all changes of the last transaction have arrived.
    is_complete: bool,
}

impl EventConverter {
    pub(crate) fn new(replica: Replica) -> EventConverter {
        EventConverter { replica, seen: None, is_complete: true }
    }

    /// The last revision whose changes have all arrived.
    pub(crate) fn revision(&self) -> i64 {
        self.replica.last.main - i64::from(!self.is_complete)
    }

    /// The start revision of a new watch: the last complete one. The repeated events reveal whether
    /// the source has lost changes and reused their revisions.
    pub(crate) fn watch_revision(&self) -> i64 {
        self.revision().max(1)
    }

    pub(crate) fn compact_revision(&self) -> i64 {
        self.replica.compact_revision
    }

    /// Records the compact revision of the source.
    pub(crate) fn compact(&mut self, batch: &mut Batch, revision: i64) {
        self.replica.compact(batch, revision.min(self.revision()));
    }

    /// Adds the events that `storage` does not have yet to `batch`, and returns their number.
    ///
    /// # Errors
    /// `Outdated` if earlier changes are missing, or a repeated event differs from the stored one.
    pub(crate) fn add(
        &mut self,
        storage: &Storage,
        batch: &mut Batch,
        response: &WatchResponse,
    ) -> Result<u64, Error> {
        if response.created {
            self.seen = None;
        }
        let mut added = 0;
        for event in &response.events {
            let Some(kv) = &event.kv else { continue };
            let main = kv.mod_revision;
            let sub = self.seen.filter(|seen| seen.main == main).map_or(0, |seen| seen.sub + 1);
            let revision = Revision { main, sub };
            self.seen = Some(revision);
            let kind = match event.r#type() {
                EventType::Put => Kind::Put,
                EventType::Delete => Kind::Tombstone,
            };
            if revision <= self.replica.last {
                // The first change identifies a revision. A compaction may have removed it on
                // either side.
                let is_known = sub > 0
                    || main <= self.replica.compact_revision
                    || Replica::contains(storage, kind, kv)?;
                if !is_known {
                    let reason =
                        format!("revision {main} of the source differs from the copied one");
                    return Err(Error::Outdated(reason));
                }
                continue;
            }
            // Every revision has a change, so a watch on all keys skips no revision. But some
            // versions of etcd omit a deletion that a compaction has just removed.
            if main > self.replica.last.main + 1 {
                let last = self.replica.last.main;
                let reason = format!("the source sent no events between {last} and {main}");
                return Err(Error::Outdated(reason));
            }
            self.replica.add(batch, revision, kind, kv);
            added += 1;
        }
        if !response.events.is_empty() {
            self.is_complete = !response.fragment;
        }
        Ok(added)
    }
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use etcd_mvcc::{HistoryLimits, KeyRange, LeaseChange, Mvcc, Previous, PutArgs};
    use etcd_proto::mvccpb::{Event, KeyValue};
    use etcd_storage::{StorageOptions, Table};
    use prost::Message as _;

    use super::*;

    fn open(temp_dir: &std::path::Path, name: &str) -> Storage {
        Storage::open(&temp_dir.join(name), StorageOptions::default()).expect("a new state")
    }

    /// Puts and deletes, several of them in one transaction.
    fn fill(storage: &Storage) -> Vec<Event> {
        let (mvcc, mut writer) = Mvcc::open(storage.clone()).expect("a store");
        for number in 0..40_u8 {
            let mut batch = Batch::new();
            let mut txn = writer.begin(&mut batch);
            let previous = Previous::Ignored;
            if number % 4 == 3 {
                let keys = KeyRange::From("a".into());
                txn.delete_range(keys, previous).expect("keys to delete");
            }
            for key in [b'a' + number % 5, b'm', b'n' + number % 3] {
                let (value, lease) = ([number; 9], LeaseChange::Set(i64::from(number % 2)));
                let args = PutArgs { key: &[key], value: Some(&value), lease, previous };
                txn.put(args).expect("it needs no old value");
            }
            txn.finish();
            storage.commit(batch).expect("committed");
            writer.publish();
        }
        let limits = HistoryLimits::default();
        let history = mvcc.history(2, &|_| true, limits).expect("nothing was compacted");
        let event = |event: &etcd_mvcc::Event| {
            let mut kv = KeyValue::decode(event.record.clone()).expect("a record");
            kv.mod_revision = event.revision.main;
            let kind = match event.kind {
                Kind::Put => EventType::Put,
                Kind::Tombstone => EventType::Delete,
            };
            Event { r#type: kind.into(), kv: Some(kv), prev_kv: None }
        };
        history.events.iter().map(event).collect()
    }

    fn rows(storage: &Storage) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut rows = Vec::new();
        let all = storage.scan(Table::Key, &[]..&[], |key, value| {
            rows.push((key.to_vec(), value.to_vec()));
            ControlFlow::Continue(())
        });
        all.expect("readable");
        rows
    }

    #[test]
    fn the_rows_equal_the_sources_wherever_the_watch_breaks() {
        let temp_dir = tempfile::tempdir().expect("a temporary directory");
        let source = open(temp_dir.path(), "source");
        let events = fill(&source);
        for extra_events in [1, 2, 3, 7, 1000] {
            let copy = open(temp_dir.path(), &extra_events.to_string());
            let mut converter = EventConverter::new(Replica::load(&copy).expect("an empty copy"));
            while converter.revision() < Replica::load(&source).expect("readable").last.main {
                // Each watch breaks after two responses.
                let from = converter.watch_revision();
                let mut batch = Batch::new();
                let created = WatchResponse { created: true, ..WatchResponse::default() };
                converter.add(&copy, &mut batch, &created).expect("no events");
                let missed =
                    |event: &&Event| event.kv.as_ref().is_some_and(|kv| kv.mod_revision >= from);
                let missed: Vec<Event> = events.iter().filter(missed).cloned().collect();
                let revision = |event: Option<&Event>| Some(event?.kv.as_ref()?.mod_revision);
                // A response holds more than just the last fragment of a transaction.
                for (number, chunk) in missed.chunks(extra_events + 6).take(2).enumerate() {
                    let next = missed.get((number + 1) * (extra_events + 6));
                    let fragment = revision(next) == revision(chunk.last());
                    let events = chunk.to_vec();
                    let response = WatchResponse { events, fragment, ..WatchResponse::default() };
                    converter.add(&copy, &mut batch, &response).expect("nothing is missing");
                }
                copy.commit(batch).expect("committed");
            }
            assert_eq!(rows(&copy), rows(&source), "{extra_events}");
            let hash = |storage: &Storage| {
                let (mvcc, _writer) = Mvcc::open(storage.clone()).expect("a store");
                mvcc.hash_kv(0).expect("a hash")
            };
            assert_eq!(hash(&copy), hash(&source));
        }
    }

    #[test]
    fn a_skipped_revision_is_detected() {
        let temp_dir = tempfile::tempdir().expect("a temporary directory");
        let copy = open(temp_dir.path(), "copy");
        let mut converter = EventConverter::new(Replica::load(&copy).expect("an empty copy"));
        let kv = Some(KeyValue { mod_revision: 3, ..KeyValue::default() });
        let events = vec![Event { kv, ..Event::default() }];
        let response = WatchResponse { events, ..WatchResponse::default() };
        let rejected = converter.add(&copy, &mut Batch::new(), &response);
        assert!(matches!(rejected, Err(Error::Outdated(_))), "revision 2 is missing");
    }

    #[test]
    fn a_reused_revision_is_detected() {
        let temp_dir = tempfile::tempdir().expect("a temporary directory");
        let copy = open(temp_dir.path(), "copy");
        let mut converter = EventConverter::new(Replica::load(&copy).expect("an empty copy"));
        let mut watch = |created: bool, changes: &[(i64, &'static str)]| -> Result<u64, Error> {
            let event = |&(mod_revision, key): &(i64, &'static str)| {
                let kv = Some(KeyValue { mod_revision, key: key.into(), ..KeyValue::default() });
                Event { kv, ..Event::default() }
            };
            let events = changes.iter().map(event).collect();
            let response = WatchResponse { created, events, ..WatchResponse::default() };
            let mut batch = Batch::new();
            let added = converter.add(&copy, &mut batch, &response)?;
            copy.commit(batch)?;
            Ok(added)
        };
        assert!(matches!(watch(true, &[(2, "a"), (2, "b"), (3, "c"), (3, "d")]), Ok(4)));
        assert!(matches!(watch(true, &[(3, "c"), (3, "d"), (4, "e")]), Ok(1)));
        let rejected = watch(true, &[(4, "f"), (5, "g")]);
        assert!(matches!(rejected, Err(Error::Outdated(_))), "revision 4 has changed");
    }
}
