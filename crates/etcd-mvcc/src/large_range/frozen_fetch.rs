//! Reads the records of many revisions from frozen rows, in the order of storage.

use std::ops::ControlFlow;

use etcd_storage::FrozenRevisions;
use parking_lot::Mutex;

use crate::parallel::read_parts;
use crate::read::fetch;
use crate::record::lost::name_keys;
use crate::{Error, Revision};

/// A thread reads this many records at a time.
pub(crate) const PART_RECORDS: usize = 8 << 10;

/// Passes each record to `take`, with the target that is paired with its revision. Several threads
/// read if there are many.
///
/// # Errors
/// `Missing` if a record does not exist, and those of `take`.
pub(crate) fn visit<T: Send>(
    rows: &FrozenRevisions,
    wanted: Vec<(Revision, T)>,
    take: impl Fn(Revision, &[u8], &mut T) -> Result<(), Error> + Sync,
) -> Result<(), Error> {
    visit_in_parts(rows, wanted, PART_RECORDS, take)
}

/// Like [`visit`], where a thread reads `part_records` at a time.
pub(crate) fn visit_in_parts<T: Send>(
    rows: &FrozenRevisions,
    mut wanted: Vec<(Revision, T)>,
    part_records: usize,
    take: impl Fn(Revision, &[u8], &mut T) -> Result<(), Error> + Sync,
) -> Result<(), Error> {
    fetch::sort(&mut wanted);
    let parts: Vec<_> = wanted.chunks_mut(part_records).map(Mutex::new).collect();
    read_parts(&parts, |part| look_up(rows, &mut part.lock(), &take)).map(drop)
}

fn look_up<T>(
    rows: &FrozenRevisions,
    sorted: &mut [(Revision, T)],
    take: impl Fn(Revision, &[u8], &mut T) -> Result<(), Error>,
) -> Result<(), Error> {
    let keys: Vec<_> = sorted.iter().map(|(revision, _)| revision.put_key()).collect();
    let mut result = Ok(());
    let found = rows.look_up(&keys, |index, record| {
        let (revision, target) = &mut sorted[index];
        let Err(error) = take(*revision, record, target) else { return ControlFlow::Continue(()) };
        result = Err(error);
        ControlFlow::Break(())
    });
    let is_wanted = |lost: Revision| keys.binary_search(&lost.put_key()).is_ok();
    let found = found.map_err(|error| name_keys(error.into(), rows.lost_rows(), is_wanted))?;
    result?;
    sorted.get(found).map_or(Ok(()), |(revision, _)| Err(Error::Missing(*revision)))
}
