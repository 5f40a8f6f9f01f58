//! Writes a copy of another store row by row, without an index.

use std::ops::{ControlFlow, Deref as _};

use etcd_proto::mvccpb::KeyValue;
use etcd_storage::{Batch, Storage, Table};

use crate::load::{FINISHED, SCHEDULED, compaction_revision};
use crate::record::{self, Record};
use crate::revision::{Kind, RecordKey};
use crate::{Error, Revision};

/// The progress of a copy of another store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Replica {
    /// The revision of the last change. `sub` is 0 if a compaction has removed the change.
    pub last: Revision,
    /// The compact revision; -1 if there was no compaction.
    pub compact_revision: i64,
}

impl Replica {
    /// Reads the progress of the copy in `storage`. Does not read the whole copy.
    ///
    /// # Errors
    /// `Damaged` if a row is not a valid record, `Storage` if reading fails.
    pub fn load(storage: &Storage) -> Result<Replica, Error> {
        let finished = compaction_revision(storage, FINISHED)?.unwrap_or(-1);
        let compact_revision = compaction_revision(storage, SCHEDULED)?.unwrap_or(-1).max(finished);
        let last = match storage.last(Table::Key)? {
            None => Revision::first_of(1),
            Some((key, _)) => {
                let row = RecordKey::decode(&key);
                row.ok_or_else(|| Error::damaged(&key, "its key is not a revision"))?.revision
            }
        };
        let last = last.max(Revision::first_of(compact_revision));
        Ok(Replica { last, compact_revision })
    }

    /// Adds a change to `batch`, as the same row that the other store has. Returns the length of
    /// the row in bytes. The change must be newer than all earlier ones.
    pub fn add(&mut self, batch: &mut Batch, at: Revision, kind: Kind, change: &KeyValue) -> usize {
        assert!(at > self.last, "{at} comes after {}", self.last);
        self.last = at;
        let (key, value) = (RecordKey { revision: at, kind }.encode(), encode(kind, change));
        batch.put(Table::Key, key.deref(), &value);
        key.len() + value.len()
    }

    /// Whether the copy in `storage` has this change, at any sub revision.
    ///
    /// # Errors
    /// `Storage` if reading fails.
    pub fn contains(storage: &Storage, kind: Kind, change: &KeyValue) -> Result<bool, Error> {
        let first = |main| Revision::first_of(main).put_key();
        let rows = first(change.mod_revision)..first(change.mod_revision + 1);
        let (row, mut is_found) = (encode(kind, change), false);
        storage.scan(Table::Key, &rows.start..&rows.end, |key, value| {
            is_found = RecordKey::decode(key).is_some_and(|key| key.kind == kind) && value == row;
            if is_found { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(is_found)
    }

    /// Adds a compaction of the other store. A [`Compactor`](crate::Compactor) that later runs on
    /// the copy carries it out.
    pub fn compact(&mut self, batch: &mut Batch, revision: i64) {
        if revision > self.compact_revision {
            self.compact_revision = revision;
            batch.put(Table::Meta, SCHEDULED, &Revision::first_of(revision).put_key());
        }
    }
}

/// The value of the row of a change.
fn encode(kind: Kind, change: &KeyValue) -> Vec<u8> {
    let KeyValue { key, create_revision, mod_revision, version, value, lease } = change;
    let record = match kind {
        Kind::Tombstone => Record { key, ..Record::default() },
        Kind::Put => Record {
            key,
            create_revision: *create_revision,
            mod_revision: *mod_revision,
            version: *version,
            value,
            lease: *lease,
        },
    };
    record::to_bytes(&record).into()
}
