//! The records that storage has lost to damage.

use bytes::Bytes;
use etcd_input::quote;
use etcd_storage::LostRow;

use crate::record::Record;
use crate::revision::RecordKey;
use crate::{Error, Revision};

/// The most keys that one error names.
pub(crate) const NAMED_KEYS_MAX: usize = 10;
/// The most bytes of a key that it shows.
const SHOWN_BYTES_MAX: usize = 256;

/// The revision and kind of each row, and its key.
pub(crate) fn records(rows: Vec<LostRow>) -> impl Iterator<Item = (RecordKey, Bytes)> {
    rows.into_iter().filter_map(|row| {
        let key = row.summary.slice_ref(Record::parse(&row.summary).ok()?.key);
        Some((RecordKey::decode(&row.key)?, key))
    })
}

/// Adds the lost keys that the read wanted to an error about damage. Other keys are left out,
/// because the client may have no right to see them.
///
/// The error advises nothing: a read of an earlier revision does not know whether the key has a newer value.
#[cold]
pub(crate) fn name_keys(
    error: Error,
    lost: Vec<LostRow>,
    is_wanted: impl Fn(Revision) -> bool,
) -> Error {
    let wanted = records(lost).filter(|(row, _)| is_wanted(row.revision)).take(NAMED_KEYS_MAX);
    with_remarks(
        error,
        wanted.map(|(row, key)| format!("{} is lost", value_name(&key, row.revision))),
    )
}

/// Appends remarks to the reason of a `Damaged` error.
pub(crate) fn with_remarks(mut error: Error, remarks: impl Iterator<Item = String>) -> Error {
    if let Error::Storage(etcd_storage::Error::Damaged { reason, .. }) = &mut error {
        reason.extend(remarks.map(|remark| format!("; {remark}")));
    }
    error
}

pub(crate) fn value_name(key: &[u8], revision: Revision) -> String {
    let key = quote(&key[..key.len().min(SHOWN_BYTES_MAX)]);
    format!("the value of {key} at revision {}", revision.main)
}
