//! How the state uses memory and files.

/// Bounds of the state's memory and files.
#[derive(Debug, Clone)]
pub struct StorageOptions {
    /// Bytes of changes to tables other than [`Table::Key`](crate::Table::Key) after which the
    /// state is flushed.
    pub write_buffer_bytes: u64,
    /// Capacity in bytes of the block cache for [`Table::Key`](crate::Table::Key). All other tables
    /// share a second cache of a quarter of this size.
    pub block_cache_bytes: usize,
    /// The number of SST files that are kept open.
    pub max_open_files: i32,
}

impl Default for StorageOptions {
    fn default() -> StorageOptions {
        StorageOptions {
            write_buffer_bytes: 32 << 20,
            block_cache_bytes: 32 << 20,
            max_open_files: 512,
        }
    }
}
