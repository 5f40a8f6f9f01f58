//! Statistics of the storage engine.

use rocksdb::properties::{self, PropName};
use rocksdb::{ColumnFamily, DB};

/// The number of levels of the LSM tree.
const LEVELS: usize = 7;

/// Statistics of RocksDB's column family with all tables but [`Table::Key`](crate::Table::Key). A
/// property that RocksDB does not report is zero.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct EngineStats {
    /// SST files at each level.
    pub files: Vec<u64>,
    /// Bytes of all SST files, including obsolete ones that readers still hold.
    pub file_bytes: u64,
    /// Bytes of the memtables.
    pub memory_table_bytes: u64,
    /// Bytes of block indexes and bloom filters in memory.
    pub table_reader_bytes: u64,
    /// Estimated bytes that compactions still have to rewrite.
    pub pending_compaction_bytes: u64,
    /// Running compactions.
    pub running_compactions: u64,
    /// Running flushes.
    pub running_flushes: u64,
    /// Estimated number of rows.
    pub rows: u64,
    /// Snapshots that readers hold.
    pub views: u64,
    /// The rate in bytes a second to which writes are throttled; zero if they are not.
    pub delayed_write_rate: u64,
    /// 1 if writes are stalled, else 0.
    pub writes_stopped: u64,
    /// Errors of flushes and compactions.
    pub background_errors: u64,
    /// Bytes of the block cache in use. All column families share it.
    pub cache_bytes: u64,
    /// Capacity of the block cache in bytes.
    pub cache_limit_bytes: u64,
}

impl EngineStats {
    pub(crate) fn of(db: &DB, family: &ColumnFamily) -> EngineStats {
        EngineStats::read(|name| db.property_int_value_cf(family, name))
    }

    fn read(property: impl Fn(&PropName) -> Result<Option<u64>, rocksdb::Error>) -> EngineStats {
        let number = |name: &PropName| property(name).ok().flatten().unwrap_or(0);
        let files = (0..LEVELS).map(|level| number(&properties::num_files_at_level(level)));
        EngineStats {
            files: files.collect(),
            file_bytes: number(properties::TOTAL_SST_FILES_SIZE),
            memory_table_bytes: number(properties::CUR_SIZE_ALL_MEM_TABLES),
            table_reader_bytes: number(properties::ESTIMATE_TABLE_READERS_MEM),
            pending_compaction_bytes: number(properties::ESTIMATE_PENDING_COMPACTION_BYTES),
            running_compactions: number(properties::NUM_RUNNING_COMPACTIONS),
            running_flushes: number(properties::NUM_RUNNING_FLUSHES),
            rows: number(properties::ESTIMATE_NUM_KEYS),
            views: number(properties::NUM_SNAPSHOTS),
            delayed_write_rate: number(properties::ACTUAL_DELAYED_WRITE_RATE),
            writes_stopped: number(properties::IS_WRITE_STOPPED),
            background_errors: number(properties::BACKGROUND_ERRORS),
            cache_bytes: number(properties::BLOCK_CACHE_USAGE),
            cache_limit_bytes: number(properties::BLOCK_CACHE_CAPACITY),
        }
    }
}
