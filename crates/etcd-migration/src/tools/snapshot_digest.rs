//! Checks the SHA-256 digest that etcd appends to a snapshot for a client.

use std::fs::File;
use std::io::{self, Read, Seek as _, SeekFrom};
use std::path::Path;

use aws_lc_rs::digest::{Context, SHA256};

use crate::Error;

/// Bytes of a SHA-256.
const DIGEST_BYTES: usize = 32;
/// The size of a database is a multiple of this.
const SECTOR_BYTES: u64 = 512;
const READ_BUFFER_BYTES: usize = 1 << 20;

/// The result of checking the digest of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SnapshotDigest {
    /// The digest matches.
    Valid,
    /// The snapshot is corrupt or truncated.
    Mismatch {
        /// The SHA-256 that the file ends with.
        expected: [u8; DIGEST_BYTES],
        /// The SHA-256 of the contents.
        found: [u8; DIGEST_BYTES],
    },
    /// The file has no digest: it was copied from a data directory, or is truncated.
    Missing,
}

impl SnapshotDigest {
    /// Whether a file of this many bytes ends with a digest.
    pub fn is_present(file_bytes: u64) -> bool {
        file_bytes % SECTOR_BYTES == DIGEST_BYTES as u64
    }

    /// Hashes a snapshot, and compares the result with its digest.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn check(path: &Path) -> Result<SnapshotDigest, Error> {
        check(path).map_err(Error::io(path))
    }
}

fn check(path: &Path) -> io::Result<SnapshotDigest> {
    let mut file = File::open(path)?;
    let size = file.metadata()?.len();
    if !SnapshotDigest::is_present(size) {
        return Ok(SnapshotDigest::Missing);
    }
    let mut contents = (&mut file).take(size - DIGEST_BYTES as u64);
    let mut hasher = Context::new(&SHA256);
    let mut buffer = vec![0; READ_BUFFER_BYTES];
    loop {
        match contents.read(&mut buffer) {
            Ok(0) => break,
            Ok(bytes) => hasher.update(&buffer[..bytes]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    let found = hasher.finish().as_ref().try_into().expect("a SHA-256 has 32 bytes");
    let mut expected = [0; DIGEST_BYTES];
    file.seek(SeekFrom::Start(size - DIGEST_BYTES as u64))?;
    file.read_exact(&mut expected)?;
    Ok(if found == expected {
        SnapshotDigest::Valid
    } else {
        SnapshotDigest::Mismatch { expected, found }
    })
}
