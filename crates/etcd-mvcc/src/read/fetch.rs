//! Loads the stored records of many revisions.
//!
//! Storage has the records in revision order, but a range needs them in key order. A lookup of each
//! record would read a whole block of storage. So the revisions are sorted first. Where they are
//! dense, a scan over all rows between them replaces the lookups.

use std::ops::ControlFlow;

use bytes::{Bytes, BytesMut};
use etcd_storage::{Seek, Storage, Table};

use crate::fields::{FieldWriter, Fields, Run};
use crate::parallel::read_parts;
use crate::record::lost::name_keys;
use crate::revision::{RecordKey, compare_to_put};
use crate::{Error, Revision};

/// The minimum number of revisions for a scan. Fewer are looked up.
const SCAN_MIN: usize = 64;
/// A scan skips at most this many unwanted rows before it seeks the next wanted one. Skipping them
/// costs about as much as a seek.
const SKIPPED_MAX: usize = 32;
/// A scan also seeks once the unwanted rows have this many bytes.
const SKIPPED_BYTES_MAX: usize = 16 << 10;
/// A scan must find this many wanted rows per seek; otherwise lookups are faster.
const FOUND_PER_SEEK: usize = 8;
/// A scan makes at least this many seeks before it may fall back to lookups, because a range may
/// start with a few scattered keys.
const SEEKS_MIN: usize = 4;
/// Up to this many scattered records are looked up in key order, so that they can be sent without
/// another copy. Larger sets are looked up in revision order, because their records often share a
/// block.
const KEY_ORDER_MAX: usize = 1024;
/// Records that a scan finds are copied into shared buffers of this many bytes.
const BUFFER_BYTES: usize = 64 << 10;
/// A thread reads this many revisions of a long range at a time, which takes a few milliseconds.
const PART_REVISIONS: usize = 16 << 10;
/// The length of the pieces that are sorted first.
const SORT_CHUNK: usize = 4096;
/// Runs are sorted as wholes if they have this many revisions on average.
const RUN_MIN: usize = 16;

/// A revision to load, and its index in the result.
type Wanted = (Revision, usize);

/// Loads the record of a put.
pub(crate) fn record(storage: &Storage, revision: Revision) -> Result<Option<Bytes>, Error> {
    let record = storage.get(Table::Key, &revision.put_key());
    record.map_err(|error| {
        name_keys(error.into(), storage.internals().lost_rows(), |lost| lost == revision)
    })
}

/// Loads the records of puts, in the order of `revisions`; `None` for a record that does not exist.
pub(crate) fn records(
    storage: &Storage,
    revisions: &[Revision],
) -> Result<Vec<Option<Bytes>>, Error> {
    match revisions {
        [] => return Ok(Vec::new()),
        [only] => return Ok(vec![record(storage, *only)?]),
        _ => {}
    }
    let mut records = vec![None; revisions.len()];
    let mut buffer = BytesMut::new();
    let sorted = sorted(revisions);
    let left = scan(storage, &sorted, |(_, index), record| {
        let Some(record) = record else { return ControlFlow::Continue(()) };
        if buffer.capacity() < record.len() {
            buffer.reserve(record.len().max(BUFFER_BYTES));
        }
        buffer.extend_from_slice(record);
        records[index] = Some(buffer.split().freeze());
        ControlFlow::Continue(())
    })?;
    look_up(storage, left, |(_, index), record| {
        records[index] = record.map(Bytes::copy_from_slice);
        ControlFlow::Continue(())
    })?;
    Ok(records)
}

/// Loads the records of puts as [`Fields`], in the order that they had before they were [`sorted`].
/// Several threads read if there are many.
///
/// # Errors
/// `Missing` if a record does not exist.
pub(crate) fn fields(storage: &Storage, sorted: &[Wanted]) -> Result<Fields, Error> {
    let parts: Vec<_> = sorted.chunks(PART_REVISIONS).collect();
    let runs = read_parts(&parts, |part| runs(storage, part))?;
    Ok(Fields::new(runs.into_iter().flatten().collect(), sorted.len()))
}

fn runs(storage: &Storage, sorted: &[Wanted]) -> Result<Vec<Run>, Error> {
    let (mut writer, mut missing) = (FieldWriter::with_capacity(sorted.len()), None);
    let mut take = |(revision, index): Wanted, record: Option<&[u8]>| {
        let Some(record) = record else {
            missing = Some(revision);
            return ControlFlow::Break(());
        };
        writer.push(index, record);
        ControlFlow::Continue(())
    };
    let mut left = scan(storage, sorted, &mut take)?.to_vec();
    if sorted.len() <= KEY_ORDER_MAX {
        left.sort_unstable_by_key(|(_, index)| *index);
    }
    look_up(storage, &left, take)?;
    missing.map_or_else(|| Ok(writer.finish()), |revision| Err(Error::Missing(revision)))
}

/// Pairs revisions with their indexes, in the order of storage.
pub(crate) fn sorted(revisions: &[Revision]) -> Vec<Wanted> {
    let mut sorted = Vec::with_capacity(revisions.len());
    match sequential_runs(revisions) {
        Some(mut runs) => {
            runs.sort_unstable_by_key(|(run, _)| run[0]);
            runs.into_iter().for_each(|(run, at)| sorted.extend(run.iter().copied().zip(at..)));
        }
        None => sorted.extend(revisions.iter().copied().zip(0..)),
    }
    // Runs may overlap.
    if !sorted.is_sorted_by_key(|(revision, _)| *revision) {
        sort(&mut sorted);
    }
    sorted
}

/// The runs of revisions that are neighbours in storage too, each with its first index; `None` if
/// they are short. Sorting whole runs takes a fraction of the time.
fn sequential_runs(revisions: &[Revision]) -> Option<Vec<(&[Revision], usize)>> {
    let (mut runs, mut at) = (Vec::new(), 0);
    for run in revisions.chunk_by(|a, b| a < b && b.main - a.main <= 1) {
        if runs.len() > revisions.len() / RUN_MIN {
            return None;
        }
        runs.push((run, at));
        at += run.len();
    }
    Some(runs)
}

/// Sorts revisions into the order of storage.
pub(crate) fn sort<T>(wanted: &mut [(Revision, T)]) {
    // One integer compares faster than two. No revision is negative.
    let number = |(revision, _): &(Revision, T)| {
        (u128::from(revision.main.cast_unsigned()) << 64) | u128::from(revision.sub.cast_unsigned())
    };
    // Keys are often put in key order for a while, which leaves short ascending runs. The sort uses
    // existing runs only if they are long enough for the length of its input.
    wanted.chunks_mut(SORT_CHUNK).for_each(|chunk| chunk.sort_by_key(number));
    wanted.sort_by_key(number);
}

/// Scans storage, and passes the wanted records to `take` until it breaks; `None` stands for a
/// record that does not exist. Gives up where the wanted rows are too sparse, and returns the
/// revisions that are left.
fn scan<'a>(
    storage: &Storage,
    sorted: &'a [Wanted],
    mut take: impl FnMut(Wanted, Option<&[u8]>) -> ControlFlow<()>,
) -> Result<&'a [Wanted], Error> {
    let [(first, _), ..] = sorted else { return Ok(sorted) };
    if sorted.len() < SCAN_MIN {
        return Ok(sorted);
    }
    let mut left = sorted;
    let mut last_found = *first;
    let (mut seeks, mut skipped) = (1, 0);
    let mut is_done = false;
    // The scan ends itself after the last wanted row.
    let scanned =
        storage.internals().scan_with_seeks(Table::Key, &first.put_key()..&[], |key, value| {
            skipped += 1;
            while let [next, rest @ ..] = left
                && let order = compare_to_put(key, next.0)
                && order.is_ge()
            {
                let is_found = order.is_eq();
                if take(*next, is_found.then_some(value)).is_break() {
                    (left, is_done) = (&[], true);
                    return Seek::End;
                }
                left = rest;
                if is_found {
                    (last_found, skipped) = (next.0, 0);
                    break;
                }
            }
            let [(next, _), ..] = left else {
                is_done = true;
                return Seek::End;
            };
            let are_few =
                |rows: usize| rows < SKIPPED_MAX && rows * value.len() < SKIPPED_BYTES_MAX;
            let is_near =
                are_few(skipped) && (skipped != 1 || are_few(rows_between(last_found, key, *next)));
            if is_near {
                return Seek::Next;
            }
            let found = sorted.len() - left.len();
            is_done = found + SEEKS_MIN * FOUND_PER_SEEK < seeks * FOUND_PER_SEEK;
            if is_done {
                return Seek::End;
            }
            (seeks, skipped) = (seeks + 1, 0);
            Seek::To(next.put_key().to_vec())
        });
    match scanned {
        // The lost row may be none of the wanted ones.
        Err(error) if error.is_damage() => return Ok(left),
        scanned => scanned?,
    }
    if !is_done {
        // The scan reached its end, so the remaining records do not exist. The function returns
        // next, whether or not `take` breaks.
        let _ = left.iter().try_for_each(|absent| take(*absent, None));
        return Ok(&[]);
    }
    Ok(left)
}

/// Estimates how many rows lie between `key`, the first row after `last_found`, and the `next`
/// wanted one. It assumes that the rows ahead are as dense as those between `last_found` and `key`.
fn rows_between(last_found: Revision, key: &[u8], next: Revision) -> usize {
    let Some(RecordKey { revision, .. }) = RecordKey::decode(key) else { return 0 };
    let step = revision.main - last_found.main;
    if step == 0 {
        // Both rows belong to one transaction, whose number of rows is unknown.
        return 0;
    }
    let transactions = (next.main - revision.main) / step;
    usize::try_from(transactions.saturating_mul(last_found.sub + 1)).unwrap_or(0)
}

/// Looks up records by their keys, and passes them to `take` until it breaks.
fn look_up(
    storage: &Storage,
    wanted: &[Wanted],
    mut take: impl FnMut(Wanted, Option<&[u8]>) -> ControlFlow<()>,
) -> Result<(), Error> {
    let keys = wanted.iter().map(|(revision, _)| revision.put_key());
    let is_wanted = |lost| wanted.iter().any(|(revision, _)| *revision == lost);
    let found =
        storage.internals().look_up_revisions(keys, |index, record| take(wanted[index], record));
    found.map_err(|error| name_keys(error.into(), storage.internals().lost_rows(), is_wanted))
}

#[cfg(test)]
mod tests {
    use etcd_storage::{Batch, StorageOptions};

    use super::*;

    /// Stores `subs` records at every even main revision below 1000, and loads the `wanted` ones.
    fn check(subs: i64, wanted: impl Fn(Revision) -> bool) {
        let directory = tempfile::tempdir().unwrap();
        let storage = Storage::open(directory.path(), StorageOptions::default()).unwrap();
        let mut batch = Batch::new();
        let mut revisions = Vec::new();
        for main in (2..1000).step_by(2) {
            for sub in 0..subs {
                let revision = Revision { main, sub };
                batch.put(Table::Key, &revision.put_key(), revision.to_string().as_bytes());
                if wanted(revision) {
                    revisions.push(revision);
                }
            }
        }
        storage.commit(batch).unwrap();
        // Add revisions that do not exist, and shuffle the list.
        revisions.extend([Revision { main: 3, sub: 0 }, Revision { main: 501, sub: 7 }]);
        revisions
            .sort_by_key(|revision| (revision.main.wrapping_mul(0x9e37_79b9) % 997, *revision));
        let expected: Vec<_> = revisions
            .iter()
            .map(|revision| (revision.main % 2 == 0).then(|| Bytes::from(revision.to_string())))
            .collect();
        assert_eq!(records(&storage, &revisions).unwrap(), expected);
        check_fields(&storage, revisions, expected);
    }

    /// Loads the revisions as fields, with and without the missing ones.
    fn check_fields(
        storage: &Storage,
        mut revisions: Vec<Revision>,
        mut records: Vec<Option<Bytes>>,
    ) {
        let missing = fields(storage, &sorted(&revisions));
        assert!(matches!(missing, Err(Error::Missing(revision)) if revision.main % 2 == 1));
        revisions.retain(|revision| revision.main % 2 == 0);
        records.retain(Option::is_some);
        let mut writer = FieldWriter::with_capacity(records.len());
        records.iter().flatten().enumerate().for_each(|(index, record)| writer.push(index, record));
        let expected = Fields::new(writer.finish(), records.len());
        let fields = fields(storage, &sorted(&revisions)).unwrap();
        assert_eq!(fields.keys, records.len());
        assert_eq!(fields.chunks.concat(), expected.chunks.concat());
    }

    #[test]
    fn runs_are_sorted_whether_they_overlap_or_not() {
        let run = |main, subs: std::ops::Range<i64>| subs.map(move |sub| Revision { main, sub });
        let apart = run(9, 0..40).chain(run(2, 0..40)).chain(run(5, 0..40));
        let overlapping = run(5, 0..40).chain(run(6, 0..40)).chain(run(5, 40..80));
        for revisions in [Vec::from_iter(apart), Vec::from_iter(overlapping)] {
            assert!(sequential_runs(&revisions).is_some());
            let mut expected: Vec<Wanted> = revisions.iter().copied().zip(0..).collect();
            expected.sort_unstable();
            assert_eq!(sorted(&revisions), expected);
        }
    }

    #[test]
    fn dense_revisions_are_scanned() {
        check(1, |_| true);
        check(3, |revision| revision.sub == 1);
    }

    #[test]
    fn scattered_revisions_are_looked_up() {
        check(1, |revision| revision.main % 100 == 0);
    }

    #[test]
    fn a_scan_seeks_over_gaps() {
        check(1, |revision| revision.main % 200 < 100);
        check(5, |revision| revision.main < 300 || revision.main % 100 == 0);
        check(40, |revision| revision.main % 30 == 0);
    }

    #[test]
    fn a_few_scattered_revisions_do_not_end_the_scan() {
        check(40, |revision| match revision.main {
            ..400 => revision.main % 100 == 2 && revision.sub < 2,
            _ => revision.main < 440,
        });
    }

    #[test]
    fn rows_ahead_are_estimated_from_the_density_of_those_behind() {
        let between = |taken, passed: (i64, i64), ahead| {
            let revision = |(main, sub)| Revision { main, sub };
            let passed = revision(passed).put_key();
            rows_between(revision(taken), &passed, revision(ahead))
        };
        assert_eq!(between((5, 0), (6, 0), (106, 0)), 100, "a row in each transaction");
        assert_eq!(between((5, 127), (6, 0), (9, 0)), 384, "many rows in each");
        assert_eq!(between((5, 0), (105, 0), (1105, 0)), 10, "compaction left one in a hundred");
        assert_eq!(between((5, 0), (5, 1), (900, 0)), 0, "the same transaction");
        assert_eq!(between((5, 3), (9, 1), (9, 2)), 0, "the transaction of the next wanted row");
        assert_eq!(between((1, i64::MAX - 1), (2, 0), (i64::MAX, 0)), usize::MAX >> 1);
    }

    #[test]
    fn a_scan_gives_up_where_wanted_rows_are_sparse() {
        check(40, |revision| revision.sub == 39 || revision.main < 20);
    }
}
