//! The disk space that the log may use.

use super::{Raft, RaftInternals};

impl<R> Raft<R> {
    /// Sets the free bytes on the log's disk. While a member receives a snapshot, the log keeps the entries after it:
    /// up to 1 GiB or the size of the state, but no more than these bytes. If they are few, it is purged sooner.
    pub fn set_free_bytes(&self, bytes: u64) {
        self.shared.log.set_free_bytes(bytes);
        self.shared.peers.disk_spaces().set_free_bytes(bytes);
    }
}

impl<R> RaftInternals<R> {
    /// The last value of [`Raft::set_free_bytes`].
    pub fn free_bytes(&self) -> Option<u64> {
        self.shared.peers.disk_spaces().free_bytes()
    }
}
