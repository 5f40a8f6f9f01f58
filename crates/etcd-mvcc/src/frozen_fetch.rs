//! Reads the records of many revisions from frozen rows, in the order of storage.

use std::cmp::Ordering;

use etcd_storage::{FrozenRevisions, Seek};
use parking_lot::Mutex;

use crate::parallel::read_parts;
use crate::revision::compare_to_put;
use crate::{Error, Revision, fetch};

/// A thread reads this many records at a time.
const PART_RECORDS: usize = 8 << 10;

/// Passes each record to `take`, with the target that is paired with its revision. Several threads
/// read if there are many.
///
/// # Errors
/// `Missing` if a record does not exist, and those of `take`.
pub(crate) fn visit<T: Send>(
    rows: &FrozenRevisions,
    mut wanted: Vec<(Revision, T)>,
    take: impl Fn(Revision, &[u8], &mut T) -> Result<(), Error> + Sync,
) -> Result<(), Error> {
    fetch::sort(&mut wanted);
    let parts: Vec<_> = wanted.chunks_mut(PART_RECORDS).map(Mutex::new).collect();
    read_parts(&parts, |part| scan(rows, &mut part.lock(), &take)).map(drop)
}

fn scan<T>(
    rows: &FrozenRevisions,
    sorted: &mut [(Revision, T)],
    take: impl Fn(Revision, &[u8], &mut T) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut wanted = sorted.iter_mut();
    let Some(mut current) = wanted.next() else { return Ok(()) };
    let (first, mut result) = (current.0.put_key(), None);
    rows.scan(&first[..]..&[], |key, record| {
        let revision = current.0;
        match compare_to_put(key, revision) {
            Ordering::Less => return Seek::To(revision.put_key().to_vec()),
            Ordering::Greater => return Seek::End,
            Ordering::Equal => {}
        }
        match (take(revision, record, &mut current.1), wanted.next()) {
            (Ok(()), Some(next)) => {
                current = next;
                let is_near = current.0.main - revision.main <= 1;
                if is_near { Seek::Next } else { Seek::To(current.0.put_key().to_vec()) }
            }
            (taken, _) => {
                result = Some(taken);
                Seek::End
            }
        }
    })?;
    result.unwrap_or(Err(Error::Missing(current.0)))
}
