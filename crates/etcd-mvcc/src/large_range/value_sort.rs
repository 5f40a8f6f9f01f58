//! Sorts records by their values, of which it keeps only a bounded part in memory.

use std::sync::OnceLock;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use etcd_storage::FrozenRevisions;

use crate::Error;
use crate::common_prefix::common_prefix_len;
use crate::large_range::frozen_fetch::visit;
use crate::large_range::record_list::RecordRef;
use crate::query::SortOrder;
use crate::read::reader::parse;

/// A sort keeps this many bytes of all values in memory.
const SORTED_BYTES: usize = 8 << 20;

/// A stable radix sort: by the first bytes of the values, and equal ones by their next bytes.
pub(crate) fn sort_by_value(
    rows: &FrozenRevisions,
    order: SortOrder,
    records: &mut [RecordRef],
) -> Result<(), Error> {
    let mut unsorted = vec![(0..records.len(), 0)];
    while let Some((range, offset)) = unsorted.pop() {
        let mut start = range.start;
        let part = &mut records[range];
        let width = (SORTED_BYTES / part.len().max(1)).max(16);
        let mut digits: Vec<(Box<[u8]>, RecordRef)> =
            part.iter().map(|record| (Box::default(), *record)).collect();
        let wanted = digits.iter_mut().map(|(digit, record)| (record.revision(), digit)).collect();
        visit(rows, wanted, |revision, record, digit| {
            let rest = &parse(revision, record)?.value[offset..];
            **digit = rest[..rest.len().min(width)].into();
            Ok(())
        })?;
        digits.sort_by(
            |(a, _), (b, _)| if order == SortOrder::Descend { b.cmp(a) } else { a.cmp(b) },
        );
        part.iter_mut().zip(&digits).for_each(|(place, (_, record))| *place = *record);
        for equal in digits.chunk_by(|(a, _), (b, _)| a == b) {
            if equal.len() > 1 && equal[0].0.len() == width {
                // Without this, long equal values would be read once for each digit.
                let is_stuck = equal.len() == part.len();
                let next = if is_stuck { common_value_bytes(rows, part)? } else { offset + width };
                unsorted.push((start..start + equal.len(), next));
            }
            start += equal.len();
        }
    }
    Ok(())
}

/// The length of the prefix that the values of all `records` share.
fn common_value_bytes(rows: &FrozenRevisions, records: &[RecordRef]) -> Result<usize, Error> {
    let (first, common) = (OnceLock::new(), AtomicUsize::new(usize::MAX));
    visit(
        rows,
        records.iter().map(|record| (record.revision(), ())).collect(),
        |revision, record, ()| {
            let value = parse(revision, record)?.value;
            common
                .fetch_min(common_prefix_len(first.get_or_init(|| value.to_vec()), value), Relaxed);
            Ok(())
        },
    )?;
    Ok(common.into_inner())
}
