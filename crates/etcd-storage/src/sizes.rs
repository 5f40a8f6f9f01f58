//! The size of the state, and how much of it is in use.

use std::sync::atomic::{AtomicU64, Ordering};

use rocksdb::properties::{
    AGGREGATED_TABLE_PROPERTIES, CUR_SIZE_ALL_MEM_TABLES, LIVE_SST_FILES_SIZE,
};
use rocksdb::{DB, ReadOptions};

use crate::TableId;
use crate::tables::column_families::Family;

/// What RocksDB appends to each key.
const KEY_SUFFIX_BYTES: usize = 8;

/// The size of the state in bytes before compression, so that a quota allows the same amount of
/// data however well it compresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Sizes {
    /// The size of all files and memtables, including deleted and replaced rows that still take
    /// space.
    pub total: u64,
    /// About the size without deleted and replaced rows, [`TableId::JOURNAL`] and
    /// [`TableId::AUTHORS`]; at most the total.
    pub in_use: u64,
}

/// Counts the changes of a batch for [`InUse`].
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ChangeCounts {
    put_rows: u64,
    put_bytes: u64,
    deleted_rows: u64,
    /// Bytes that are put into tables which do not count as in use.
    pub(crate) uncounted_bytes: u64,
}

/// Estimates how many bytes of RocksDB's tables are in use. It assumes that each row is put once
/// and deleted at most once, which holds for nearly all. The size of a deleted row is unknown, so
/// the average is taken. [`InUse::reset`] corrects the estimate.
#[derive(Debug, Default)]
pub(crate) struct InUse {
    rows: AtomicU64,
    bytes: AtomicU64,
}

impl ChangeCounts {
    pub(crate) fn put(&mut self, table: TableId, key: &[u8], value: &[u8]) {
        if table.is_uncounted() {
            self.uncounted_bytes += (key.len() + value.len()) as u64;
        } else if !table.is_raft() {
            // Every batch replaces the few rows of the raft table, which would distort the estimate.
            self.put_rows += 1;
            self.put_bytes += (key.len() + value.len()) as u64;
        }
    }

    pub(crate) fn delete(&mut self, table: TableId) {
        if !table.is_raft() && !table.is_uncounted() {
            self.deleted_rows += 1;
        }
    }
}

impl InUse {
    pub(crate) fn of(db: &DB) -> InUse {
        let in_use = InUse::default();
        in_use.reset(db);
        in_use
    }

    /// Counts the rows anew. One that cannot be read ends the count; its reader reports the damage.
    pub(crate) fn reset(&self, db: &DB) {
        let (mut count, mut bytes) = (0, 0);
        let counted =
            [(vec![], TableId::JOURNAL.row(&[])), (TableId::AUTHORS.end(), vec![u8::MAX])];
        for (start, end) in counted {
            let mut options = ReadOptions::default();
            options.set_iterate_upper_bound(end);
            options.fill_cache(false);
            let mut rows = db.raw_iterator_cf_opt(Family::Others.handle(db), options);
            rows.seek(start);
            while let Some((row, value)) = rows.item() {
                count += 1;
                bytes += (row.len() + KEY_SUFFIX_BYTES + value.len()) as u64;
                rows.next();
            }
        }
        self.rows.store(count, Ordering::Relaxed);
        self.bytes.store(bytes, Ordering::Relaxed);
    }

    /// Adds a committed batch.
    pub(crate) fn count(&self, counts: ChangeCounts) {
        if counts.put_rows > 0 {
            self.rows.fetch_add(counts.put_rows, Ordering::Relaxed);
            self.bytes.fetch_add(counts.put_bytes, Ordering::Relaxed);
        }
        if counts.deleted_rows > 0 {
            let rows = self.rows.load(Ordering::Relaxed);
            let deleted = counts.deleted_rows.min(rows);
            let bytes = share(self.bytes.load(Ordering::Relaxed), deleted, rows);
            self.rows.fetch_sub(deleted, Ordering::Relaxed);
            self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
    }

    /// The sizes of RocksDB's tables.
    pub(crate) fn sizes(&self, db: &DB) -> Sizes {
        let total = sst_bytes(db) + memtable_bytes(db);
        Sizes { total, in_use: self.bytes.load(Ordering::Relaxed).min(total) }
    }
}

/// The most that a compaction of all of RocksDB's tables writes.
pub(crate) fn compaction_bytes(db: &DB) -> u64 {
    let stored = db.property_int_value_cf(Family::Others.handle(db), LIVE_SST_FILES_SIZE);
    // The rows may compress less well in their new blocks.
    let stored = stored.ok().flatten().map_or(u64::MAX, |bytes| bytes + bytes / 4);
    sst_bytes(db).min(stored) + memtable_bytes(db)
}

/// Bytes of all SST files before compression.
fn sst_bytes(db: &DB) -> u64 {
    let properties = Family::ALL.map(|family| {
        let properties = db.property_value_cf(family.handle(db), AGGREGATED_TABLE_PROPERTIES);
        properties.ok().flatten().unwrap_or_default()
    });
    raw_bytes(&properties.join(";"))
}

/// Adds up the sizes of keys and values in RocksDB's text, `# data blocks=1; # entries=2; ...`.
fn raw_bytes(properties: &str) -> u64 {
    let pairs = properties.split(';').filter_map(|pair| pair.trim().split_once('='));
    let sizes = pairs.filter(|(key, _)| ["raw key size", "raw value size"].contains(key));
    sizes.filter_map(|(_, value)| value.parse::<u64>().ok()).sum()
}

/// Bytes of all memtables.
fn memtable_bytes(db: &DB) -> u64 {
    let sizes = Family::ALL.map(|family| {
        let family = family.handle(db);
        db.property_int_value_cf(family, CUR_SIZE_ALL_MEM_TABLES).ok().flatten()
    });
    sizes.into_iter().flatten().sum()
}

/// The part of `bytes` that belongs to `rows` out of `all` rows.
fn share(bytes: u64, rows: u64, all: u64) -> u64 {
    let part = u128::from(bytes) * u128::from(rows) / u128::from(all.max(1));
    u64::try_from(part).unwrap_or(bytes).min(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Table;

    #[test]
    fn properties_are_parsed_by_name_and_added_up() {
        let text = "# data blocks=1; # entries=7; # deletions=2; # merge operands=0; \
            raw key size=100; raw average key size=14.285714; raw value size=40; filter size=9";
        assert_eq!(raw_bytes(text), 140);
        assert_eq!(raw_bytes(&[text, text].join(";")), 280);
        assert_eq!(raw_bytes("nothing of the kind"), 0);
    }

    #[test]
    fn a_deleted_row_counts_with_the_average_size() {
        let in_use = InUse::default();
        let mut counts = ChangeCounts::default();
        for size in [100, 300] {
            counts.put(Table::Lease.into(), &[], &vec![0; size]);
        }
        counts.put(Table::Raft.into(), &[0; 16], &[0; 16]);
        in_use.count(counts);
        assert_eq!(in_use.bytes.load(Ordering::Relaxed), 400);
        let mut counts = ChangeCounts::default();
        counts.delete(Table::Lease.into());
        counts.delete(Table::Raft.into());
        in_use.count(counts);
        assert_eq!(in_use.bytes.load(Ordering::Relaxed), 200);
        for _ in 0..5 {
            counts.delete(Table::Lease.into());
        }
        in_use.count(counts);
        assert_eq!(in_use.bytes.load(Ordering::Relaxed), 0);
    }
}
