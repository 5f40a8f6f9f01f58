//! Simulates a power failure during the write of the last WAL record.

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::Path;

/// The size of the field before each record. It holds the record's length, and in its top byte the
/// padding to a multiple of eight bytes.
const LENGTH_FIELD: u64 = 8;
const LENGTH_BITS: u32 = 56;

/// The record is longer than two sectors, and the second was never written.
const TORN_RECORD_LENGTH: u64 = 1200;

/// Adds the beginning of a record to the newest of the files in a member's log.
pub(crate) fn append_partial_record(wal_dir: &Path) {
    let entries =
        fs::read_dir(wal_dir).expect("a log").map(|entry| entry.expect("an entry").path());
    let segments = entries.filter(|path| path.extension().is_some_and(|name| name == "wal"));
    let newest = segments.max().expect("a log has a file");
    let file = OpenOptions::new().read(true).write(true).open(newest).expect("a file");
    let end = end_of_records(&file);
    file.write_all_at(&TORN_RECORD_LENGTH.to_le_bytes(), end).expect("a length");
    // An entry's first bytes.
    file.write_all_at(&[8, 2, 16], end + LENGTH_FIELD).expect("a beginning");
}

/// Returns the offset after the last record. WAL files are preallocated, so zeros follow it.
fn end_of_records(file: &File) -> u64 {
    let mut position = 0;
    loop {
        let mut field = [0; 8];
        if file.read_exact_at(&mut field, position).is_err() || field == [0; 8] {
            return position;
        }
        let field = u64::from_le_bytes(field);
        let length = field & ((1 << LENGTH_BITS) - 1);
        // The padding is in the low three bits of the top byte; the highest bit is a marker.
        let padding = (field >> LENGTH_BITS) & 7;
        position += LENGTH_FIELD + length + padding;
    }
}
