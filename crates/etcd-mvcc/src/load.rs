//! Builds the index from storage, at a start or after a snapshot was installed.

mod sorted_run;
mod merge;

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{Builder, available_parallelism};

use etcd_storage::{RowSummary, Storage, Summaries, Table};
use parking_lot::Mutex;

use crate::index::{Change, Index, TreeBuilder};
use crate::load::merge::{merge, partition};
use crate::load::sorted_run::{RunBuilder, SortedRun};
use crate::record::{self, Record};
use crate::revision::{Kind, RecordKey};
use crate::{Error, parallel};

/// The key in `Table::Meta` of the last scheduled compaction. Its value is a record key with sub 0.
pub(crate) const SCHEDULED: &[u8] = b"scheduledCompactRev";
/// The key in `Table::Meta` of the last finished compaction.
pub(crate) const FINISHED: &[u8] = b"finishedCompactRev";

/// How many bytes of changes a thread sorts at a time.
const RUN_BYTES: usize = 4 << 20;
/// The maximum number of reader threads.
const READERS_MAX: usize = 8;
/// The keys are merged in this many ranges for each reader, so that no thread ends long after the others.
const RANGES_PER_READER: usize = 4;

/// The result of reading all records.
#[derive(Debug)]
pub(crate) struct Loaded {
    pub(crate) index: Index,
    /// The current main revision.
    pub(crate) revision: i64,
    /// The compact revision; -1 if there was no compaction.
    pub(crate) compacted: i64,
    /// The revision of the last finished compaction; -1 if there was none.
    pub(crate) finished: i64,
}

impl Loaded {
    /// Reads the summaries of all records, on several threads.
    ///
    /// The compact revision is that of the last scheduled compaction, finished or not. The current
    /// revision may be greater than that of the last record, as a compaction may have removed later
    /// ones: then it is the compact revision.
    pub(crate) fn read(storage: &Storage) -> Result<Loaded, Error> {
        let finished = compaction_revision(storage, FINISHED)?.unwrap_or(-1);
        let scheduled = compaction_revision(storage, SCHEDULED)?.unwrap_or(-1);
        storage.internals().set_summarizer(record::summarize);
        let (tree, last) = read_all(storage, RUN_BYTES)?;
        // With a garbled name in the index, the real key would have its previous value.
        if let Some(row) =
            storage.internals().lost_rows().iter().find(|row| !row.is_summary_verified)
        {
            let unknown = || Error::damaged(&row.key, "the name of its key is lost");
            return Err(storage.damage().map_or_else(unknown, Error::from));
        }
        let revision = last.max(finished).max(scheduled).max(1);
        let index = Index::loaded(tree, revision);
        Ok(Loaded { index, revision, compacted: finished.max(scheduled), finished })
    }
}

/// Writes the missing index files of a store that is filled without an [`Mvcc`](crate::Mvcc), so that
/// its first start need not read the values.
///
/// # Errors
/// Those of [`etcd_storage::StorageInternals::write_indexes`].
pub fn write_indexes(storage: &Storage) -> Result<(), etcd_storage::Error> {
    storage.internals().set_summarizer(record::summarize);
    storage.internals().write_indexes()
}

/// Sorts all changes by key, and adds them to a tree: in revision order nearly every insert would be
/// a cache miss. Also returns the last main revision.
fn read_all(storage: &Storage, run_bytes: usize) -> Result<(TreeBuilder, i64), Error> {
    let (summaries, next_part) = (storage.internals().summaries(), AtomicUsize::new(0));
    let read = || {
        // An error stops the other threads too.
        read_parts(&summaries, &next_part, run_bytes)
            .inspect_err(|_| next_part.store(summaries.parts(), Ordering::Relaxed))
    };
    let processors = available_parallelism().map_or(1, usize::from);
    let runs = std::thread::scope(|scope| {
        let start = |_| Builder::new().spawn_scoped(scope, read).ok();
        let readers = processors.min(READERS_MAX).min(summaries.parts() - 1);
        let helpers: Vec<_> = (1..readers).map_while(start).collect();
        let mut runs = read()?;
        for helper in helpers {
            runs.append(&mut helper.join().expect("a read does not panic")?);
        }
        Ok::<_, Error>(runs)
    })?;
    build(partition(runs, processors.min(READERS_MAX) * RANGES_PER_READER))
}

/// Merges each range of keys into leaves, on several threads. Also returns the last main revision.
fn build(ranges: Vec<Vec<SortedRun>>) -> Result<(TreeBuilder, i64), Error> {
    let ranges: Vec<_> = ranges.into_iter().map(Mutex::new).enumerate().collect();
    let mut built = parallel::read_parts(&ranges, |(number, runs)| {
        let (mut tree, mut last) = (TreeBuilder::default(), 0);
        merge(std::mem::take(&mut runs.lock()), |key, revision, change| {
            last = last.max(revision.main);
            tree.push(key, revision, change);
        });
        Ok((*number, tree, last))
    })?;
    built.sort_unstable_by_key(|(number, ..)| *number);
    let last = built.iter().map(|(.., last)| *last).max().unwrap_or(0);
    let mut tree = TreeBuilder::default();
    built.into_iter().for_each(|(_, greater, _)| tree.append(greater));
    Ok((tree, last))
}

/// Reads parts until none is left.
fn read_parts(
    summaries: &Summaries,
    next_part: &AtomicUsize,
    run_bytes: usize,
) -> Result<Vec<SortedRun>, Error> {
    let (mut run, mut runs) = (RunBuilder::default(), Vec::new());
    let parts = std::iter::repeat_with(|| next_part.fetch_add(1, Ordering::Relaxed));
    for part in parts.take_while(|part| *part < summaries.parts()) {
        let mut outcome = Ok(());
        summaries.scan(part, |row| {
            if let Err(reason) = add_row(&mut run, row) {
                outcome = Err(Error::damaged(row.key, reason));
                return ControlFlow::Break(());
            }
            if run.bytes() >= run_bytes {
                runs.push(run.take_sorted());
            }
            ControlFlow::Continue(())
        })?;
        outcome?;
    }
    runs.push(run.take_sorted());
    Ok(runs)
}

fn add_row(run: &mut RunBuilder, row: RowSummary<'_>) -> Result<(), &'static str> {
    let RecordKey { revision, kind } =
        RecordKey::decode(row.key).ok_or("its key is not a revision")?;
    if u32::try_from(revision.sub).is_err() {
        return Err("its sub revision is out of range");
    }
    let Record { key, create_revision, version, lease, .. } = Record::parse(row.summary)?;
    let change = match kind {
        Kind::Put => Change::Load { create_revision, version, lease, bytes: row.value_len },
        Kind::Tombstone => Change::Tombstone,
    };
    run.push(key, revision, change);
    Ok(())
}

/// Reads the main revision that is stored under `name` for a compaction.
pub(crate) fn compaction_revision(storage: &Storage, name: &[u8]) -> Result<Option<i64>, Error> {
    let Some(bytes) = storage.get(Table::Meta, name)? else { return Ok(None) };
    match RecordKey::decode(&bytes) {
        Some(key) => Ok(Some(key.revision.main)),
        None => Err(Error::damaged(name, "the revision of the compaction is unreadable")),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use etcd_storage::{Batch, StorageOptions};

    use super::*;
    use crate::index::KeyState;
    use crate::{KeyRange, Revision};

    /// Stores fifty keys. Each is put every 50 revisions, and deleted every 300. The row of the
    /// `damaged` revision is no valid record.
    fn filled(directory: &Path, damaged: Option<i64>) -> Storage {
        let storage = Storage::open(directory, StorageOptions::default()).unwrap();
        let mut batch = Batch::new();
        for main in (0..2000).chain([i64::MAX]) {
            if damaged == Some(main) {
                let row = [&Revision::first_of(main).put_key()[..], b"?"].concat();
                batch.put(Table::Key, &row, b"");
            }
            if damaged == Some(main) || !(2..2000).contains(&main) {
                continue;
            }
            let key = format!("k{}", main * 7 % 50);
            let kind = if main % 6 == 0 { Kind::Tombstone } else { Kind::Put };
            let row = RecordKey { revision: Revision::first_of(main), kind }.encode();
            let mut record = Vec::new();
            crate::record::encode(
                &Record {
                    key: key.as_bytes(),
                    mod_revision: main,
                    version: 1,
                    ..Record::default()
                },
                &mut record,
            );
            batch.put(Table::Key, &row, &record);
        }
        storage.commit(batch).unwrap();
        storage
    }

    fn states(index: &Index) -> Vec<(Vec<u8>, Vec<Option<KeyState>>)> {
        let mut states = Vec::new();
        index.walk(&KeyRange::everything(), b"", |key, history| {
            let at = |main| history.at(main);
            states.push((key.to_vec(), (0..2001).map(at).collect()));
            ControlFlow::Continue(())
        });
        states
    }

    #[test]
    fn the_index_does_not_depend_on_the_length_of_runs() {
        let directory = tempfile::tempdir().unwrap();
        let storage = filled(directory.path(), None);
        let (tree, last) = read_all(&storage, RUN_BYTES).unwrap();
        let expected = Index::loaded(tree, last);
        assert_eq!((expected.keys(), last), (50, 1999));
        for bytes in [1, 500, 20_000] {
            let (tree, last) = read_all(&storage, bytes).unwrap();
            assert_eq!(last, 1999);
            assert_eq!(states(&Index::loaded(tree, last)), states(&expected), "{bytes} bytes");
        }
    }

    #[test]
    fn damage_in_any_row_is_reported() {
        for main in [0, 2, 1000, 1999, i64::MAX] {
            let directory = tempfile::tempdir().unwrap();
            let storage = filled(directory.path(), Some(main));
            let error = read_all(&storage, 500).unwrap_err();
            assert!(matches!(error, Error::Damaged { .. }), "{error}");
        }
    }
}
