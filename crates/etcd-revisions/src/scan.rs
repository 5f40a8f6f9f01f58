//! Scans over the rows of revisions.

use std::ops::Range;

use etcd_disk::Error;

use crate::block_reader::BlockReader;
use crate::contents::{BlockLocation, Contents};
use crate::seek::Seek;

/// Passes the rows of `range` to `visit` in key order. An empty end means no end.
pub(crate) fn scan(
    contents: &Contents,
    range: Range<&[u8]>,
    visit: impl FnMut(&[u8], &[u8]) -> Seek,
) -> Result<(), Error> {
    BlockReader::with(|reader| scan_with(reader, contents, range, visit))
}

fn scan_with(
    reader: &mut BlockReader,
    contents: &Contents,
    range: Range<&[u8]>,
    mut visit: impl FnMut(&[u8], &[u8]) -> Seek,
) -> Result<(), Error> {
    let Range { start, end } = range;
    let mut location = contents.seek(start);
    // The key that is sought within the current block; `None` once it is reached.
    let mut target = Some(start.to_vec());
    let last = if end.is_empty() { BlockLocation::End } else { contents.seek(end) };
    while location <= last
        && let Some(rows) = contents.rows(location, reader)?
    {
        for row in rows.live() {
            if target.as_ref().is_some_and(|target| row.key < &target[..]) {
                continue;
            }
            target = None;
            if !end.is_empty() && row.key >= end {
                return Ok(());
            }
            rows.check(row.key)?;
            match visit(row.key, row.value) {
                Seek::Next => {}
                Seek::To(key) => target = Some(key),
                Seek::End => return Ok(()),
            }
        }
        let next = contents.next(location);
        location = target.as_ref().map_or(next, |target| next.max(contents.seek(target)));
    }
    Ok(())
}
