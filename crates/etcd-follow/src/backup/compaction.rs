//! Carries out the compaction that a copy has recorded.

use std::time::Duration;

use etcd_mvcc::{CompactorOptions, Hashing, Mvcc};
use etcd_storage::Storage;

use crate::Error;

/// Needs memory for an index of all keys, as a member does. Nothing else may write meanwhile.
pub(super) fn remove_compacted(storage: &Storage) -> Result<(), Error> {
    etcd_mvcc::write_indexes(storage)?;
    let (sleep_interval, hashing) = (Duration::ZERO, Hashing::Off);
    let options = CompactorOptions { sleep_interval, hashing, ..CompactorOptions::default() };
    Mvcc::open(storage.clone())?.0.compactor(options).run_scheduled()?;
    Ok(storage.flush()?)
}
