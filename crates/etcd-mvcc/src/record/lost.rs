//! The records that storage has lost to damage.

use bytes::Bytes;
use etcd_storage::LostRow;

use crate::record::Record;
use crate::revision::RecordKey;
use crate::{Error, Revision};

/// The most keys that one error names.
const NAMED_KEYS_MAX: usize = 10;
/// The most bytes of a key that it shows.
const SHOWN_BYTES_MAX: usize = 256;

/// The revision and the key of each row.
pub(crate) fn records(rows: Vec<LostRow>) -> impl Iterator<Item = (Revision, Bytes)> {
    rows.into_iter().filter_map(|row| {
        let key = row.summary.slice_ref(Record::parse(&row.summary).ok()?.key);
        Some((RecordKey::decode(&row.key)?.revision, key))
    })
}

/// Adds to damage the lost keys that the read wanted. Its client may have no right to see others.
#[cold]
pub(crate) fn name_keys(
    mut error: Error,
    lost: Vec<LostRow>,
    is_wanted: impl Fn(Revision) -> bool,
) -> Error {
    if let Error::Storage(etcd_storage::Error::Damaged { reason, .. }) = &mut error {
        for (revision, key) in records(lost).filter(|it| is_wanted(it.0)).take(NAMED_KEYS_MAX) {
            let key = key[..key.len().min(SHOWN_BYTES_MAX)].escape_ascii();
            *reason += &format!(
                "; the value of \"{key}\" at revision {} is lost; a put of that key and a compaction mend this",
                revision.main
            );
        }
    }
    error
}
