//! The size of the state, and how much of it is in use.

use std::sync::atomic::{AtomicU64, Ordering};

use rocksdb::DB;
use rocksdb::properties::{AGGREGATED_TABLE_PROPERTIES, CUR_SIZE_ALL_MEM_TABLES};

use crate::TableId;
use crate::column_families::Family;

/// The size of the state in bytes before compression, so that a quota allows the same amount of
/// data however well it compresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Sizes {
    /// The size of all files and memtables, including deleted and replaced rows that still take
    /// space.
    pub total: u64,
    /// About the size without deleted and replaced rows; at most the total.
    pub in_use: u64,
}

/// Counts the changes of a batch for [`InUse`].
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ChangeCounts {
    put_rows: u64,
    put_bytes: u64,
    deleted_rows: u64,
}

/// Estimates how many bytes of RocksDB's tables are in use. It assumes that each row is put once
/// and deleted at most once, which holds for nearly all. The size of a deleted row is unknown, so
/// the average is taken. [`InUse::reset`] corrects the estimate.
#[derive(Debug, Default)]
pub(crate) struct InUse {
    rows: AtomicU64,
    bytes: AtomicU64,
}

/// Totals over all SST files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct SstTotals {
    entries: u64,
    deletions: u64,
    bytes: u64,
}

impl ChangeCounts {
    pub(crate) fn put(&mut self, table: TableId, key: &[u8], value: &[u8]) {
        // Every batch replaces the few rows of the raft table, which would distort the estimate.
        if !table.is_raft() {
            self.put_rows += 1;
            self.put_bytes += (key.len() + value.len()) as u64;
        }
    }

    pub(crate) fn delete(&mut self, table: TableId) {
        if !table.is_raft() {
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

    /// Re-estimates from the properties of the SST files. After a full compaction that is exact.
    pub(crate) fn reset(&self, db: &DB) {
        let files = SstTotals::of(db);
        let puts = files.entries.saturating_sub(files.deletions);
        let live = puts.saturating_sub(files.deletions);
        self.rows.store(live, Ordering::Relaxed);
        self.bytes.store(share(files.bytes, live, puts), Ordering::Relaxed);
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
        let total = SstTotals::of(db).bytes + memtable_bytes(db);
        Sizes { total, in_use: self.bytes.load(Ordering::Relaxed).min(total) }
    }
}

impl SstTotals {
    fn of(db: &DB) -> SstTotals {
        let properties = Family::ALL.map(|family| {
            let family = family.handle(db);
            let properties = db.property_value_cf(family, AGGREGATED_TABLE_PROPERTIES);
            properties.ok().flatten().unwrap_or_default()
        });
        SstTotals::parse(&properties.join(";"))
    }

    /// Parses RocksDB's text, `# data blocks=1; # entries=2; ...`. Properties that occur several
    /// times are added up.
    fn parse(properties: &str) -> SstTotals {
        let number = |name: &str| {
            let pairs = properties.split(';').filter_map(|pair| pair.trim().split_once('='));
            let values = pairs.filter(|(key, _)| *key == name);
            values.filter_map(|(_, value)| value.parse::<u64>().ok()).sum::<u64>()
        };
        SstTotals {
            entries: number("# entries"),
            deletions: number("# deletions"),
            bytes: number("raw key size") + number("raw value size"),
        }
    }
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
        assert_eq!(SstTotals::parse(text), SstTotals { entries: 7, deletions: 2, bytes: 140 });
        let both = SstTotals { entries: 14, deletions: 4, bytes: 280 };
        assert_eq!(SstTotals::parse(&[text, text].join(";")), both);
        assert_eq!(SstTotals::parse("nothing of the kind"), SstTotals::default());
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
