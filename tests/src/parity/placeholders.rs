//! Placeholders for ids that each server picks itself, used in operations and compared responses.

use bytes::Bytes;

/// `PICKED + n` stands for the n-th lease id that a server picks, counting from 0.
pub const PICKED: i64 = 1 << 42;
/// Stands for the id of the first member.
pub const OWN_MEMBER: u64 = 1 << 50;

/// The lower bound of real server-picked lease ids. It also stands for such an id that was never
/// returned to the client.
pub(crate) const UNKNOWN_LEASE: i64 = 1 << 45;

/// The key of a lease that waits for a lock or an election.
pub(crate) fn candidate_key(name: &[u8], lease: i64) -> Bytes {
    // Go prints negative numbers with a sign.
    let sign = if lease < 0 { "-" } else { "" };
    [name, format!("/{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat().into()
}
