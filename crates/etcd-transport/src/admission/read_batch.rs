//! The bytes that h2 reads in one poll of its connection.
//!
//! h2 reads all that has arrived before it opens streams, and does not tell whose bytes those are.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// After this many bytes, further reads in the same poll return `Pending`. h2 would otherwise fill its whole window before any request
/// can be refused.
const MAX_BYTES: usize = 128 << 10;
/// A request takes about as long as reading this many bytes, and counts as that towards [`MAX_BYTES`].
const REQUEST_COST: usize = 2 << 10;
/// The largest request that services do not count themselves.
const SMALL_REQUEST_BYTES: usize = 32 << 10;

/// Limits the reads of one poll, and divides their bytes among the new streams. Only the connection's task uses it.
#[derive(Default)]
pub(crate) struct ReadBatch {
    /// The bytes that were read, and [`REQUEST_COST`] for each request.
    cost: AtomicUsize,
    unclaimed: AtomicUsize,
}

impl ReadBatch {
    /// Call it before each poll of the connection.
    pub(crate) fn start(&self) {
        self.cost.store(0, Relaxed);
        self.unclaimed.store(0, Relaxed);
    }

    pub(crate) fn add(&self, bytes: usize, requests: usize) {
        let cost = bytes + REQUEST_COST * requests;
        self.cost.store(self.cost.load(Relaxed) + cost, Relaxed);
        self.unclaimed.store(self.unclaimed.load(Relaxed) + bytes, Relaxed);
    }

    pub(crate) fn end(&self) {
        self.cost.store(MAX_BYTES, Relaxed);
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.cost.load(Relaxed) >= MAX_BYTES
    }

    /// The cost of the batch, as a number of requests.
    pub(crate) fn as_requests(&self) -> usize {
        self.cost.load(Relaxed) / REQUEST_COST
    }

    /// The bytes that a new stream counts as its request. Each claims up to 32 KiB of what is left.
    pub(crate) fn claim(&self) -> usize {
        let unclaimed = self.unclaimed.load(Relaxed);
        let bytes = unclaimed.min(SMALL_REQUEST_BYTES);
        self.unclaimed.store(unclaimed - bytes, Relaxed);
        bytes
    }
}
