//! Hashes the plaintext passwords in the log of etcd 3.4.

use aws_lc_rs::digest::{SHA256, digest};
use bcrypt::Version;

/// etcd's default.
const COST: u32 = 10;
/// bcrypt ignores the rest of a longer password.
const MAX_BYTES: usize = 72;

/// Returns the bcrypt hash of a password. The salt is derived from the log entry, so that all
/// members that convert the entry store the same hash.
pub(crate) fn hash(password: &str, user: &str, index: u64) -> Result<String, String> {
    let seed = [&index.to_be_bytes()[..], user.as_bytes(), &[0], password.as_bytes()].concat();
    let digest = digest(&SHA256, &seed);
    let salt = digest.as_ref().first_chunk().expect("a digest has 32 bytes");
    let password = password.as_bytes();
    let password = &password[..password.len().min(MAX_BYTES)];
    let hash = bcrypt::hash_with_salt(password, COST, *salt).map_err(|error| error.to_string())?;
    Ok(hash.format_for_version(Version::TwoA))
}
