//! Limits for tests with many connections.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The header of a TLS record with a handshake of 512 bytes.
pub const PARTIAL_HANDSHAKE: [u8; 5] = [0x16, 3, 1, 2, 0];

/// Raises the limit of open files of this process and its children to the maximum. Returns whether
/// at least `needed` files are allowed.
///
/// # Panics
/// If the limit cannot be raised.
pub fn raise_open_file_limit(needed: u64) -> bool {
    let limit = getrlimit(Resource::Nofile);
    let wanted = Rlimit { current: limit.maximum, maximum: limit.maximum };
    setrlimit(Resource::Nofile, wanted).expect("the soft limit may be raised");
    limit.maximum.is_none_or(|maximum| maximum >= needed)
}
