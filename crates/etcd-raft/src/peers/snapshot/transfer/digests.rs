//! Digests of the bytes that a receiver holds. Both sides compute them, each from its own files.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use etcd_proto::raftpb::{HeldFile, OfferedFile};
use tokio_util::sync::CancellationToken;

const READ_BYTES: usize = 256 << 10;

/// Returns a digest for each file; an empty one where none is needed.
///
/// A CRC would not do: blocks that end with their own CRC all have the same one.
pub(super) fn compute(
    directory: &Path,
    files: &[OfferedFile],
    held: &[HeldFile],
    cancel: &CancellationToken,
) -> io::Result<Vec<Bytes>> {
    let mut buffer = vec![0; READ_BYTES];
    let digests = files.iter().zip(held).map(|(file, held)| {
        if held.length == 0 || held.has_same_tag {
            return Ok(Bytes::new());
        }
        let mut prefix = File::open(directory.join(&file.name))?.take(held.length);
        let mut digest = Context::new(&SHA256);
        while !cancel.is_cancelled() {
            match prefix.read(&mut buffer)? {
                0 => return Ok(Bytes::copy_from_slice(digest.finish().as_ref())),
                count => digest.update(&buffer[..count]),
            }
        }
        // The transfer was cancelled. Return no error, which would discard the files that the next
        // attempt can reuse.
        Ok(Bytes::new())
    });
    digests.collect()
}

/// Where the data of each file start.
pub(super) fn offsets(held: &[HeldFile], own: &[Bytes], others: &[Bytes]) -> Vec<u64> {
    let files = held.iter().zip(own.iter().zip(others));
    files.map(|(held, (own, other))| if own == other { held.length } else { 0 }).collect()
}
