//! Hashes the plaintext passwords in the log of etcd 3.4.

use bcrypt::Version;
use sha2::{Digest, Sha256};

/// etcd's default.
const COST: u32 = 10;
/// bcrypt ignores the rest of a longer password.
const MAX_BYTES: usize = 72;

/// Returns the bcrypt hash of a password. The salt is derived from the log entry, so that all
/// members that convert the entry store the same hash.
pub(crate) fn hash(password: &str, user: &str, index: u64) -> Result<String, String> {
    let digest = Sha256::new().chain_update(index.to_be_bytes()).chain_update(user);
    let digest = digest.chain_update([0]).chain_update(password).finalize();
    let salt = digest.first_chunk().expect("a digest has 32 bytes");
    let password = password.as_bytes();
    let password = &password[..password.len().min(MAX_BYTES)];
    let hash = bcrypt::hash_with_salt(password, COST, *salt).map_err(|error| error.to_string())?;
    Ok(hash.format_for_version(Version::TwoA))
}
