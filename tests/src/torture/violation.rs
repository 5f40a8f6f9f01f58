//! The properties that are checked, and their violations.

/// What a cluster guarantees.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Property {
    /// A response matches the store's history at its revision.
    ResponseMatchesHistory,
    /// Each revision comes from one request, and a request takes effect at most once.
    AtMostOnce,
    /// A request takes effect after all that were answered before it was sent.
    RealTimeOrder,
    /// A watcher gets every revision once and in order.
    WatchOrder,
    /// A progress notification comes after all events up to its revision.
    WatchProgress,
    /// A lease lives for its time to live after each renewal, and expires without renewals.
    LeaseLifetime,
    /// A lock is granted only to the oldest of its keys.
    MutualExclusion,
    /// All members have the same events, keys and hash.
    Agreement,
    /// Every member serves again by itself after a fault.
    Recovery,
    /// A power cut, a full disk or a failed write leaves data that the member can start from.
    Durability,
    /// A member that exits because of its disk does so in order, and logs the path that has failed.
    ExplainedExit,
    /// Members keep no files, threads or memory from faults that are over.
    NoLeak,
    /// A restore from the continuous backup has the state that the cluster had.
    Restorable,
    /// After a recovery, no revision and no lease id that a client has seen means something else.
    NoReuse,
}

/// A property that does not hold.
#[derive(Debug, Clone)]
pub struct Violation {
    /// The property.
    pub property: Property,
    /// The observations that contradict it.
    pub evidence: String,
}

impl Property {
    pub(super) fn violated(self, evidence: String) -> Violation {
        Violation { property: self, evidence }
    }

    /// Returns a violation unless `holds`.
    pub(super) fn require(
        self,
        holds: bool,
        evidence: impl FnOnce() -> String,
    ) -> Result<(), Violation> {
        if holds { Ok(()) } else { Err(self.violated(evidence())) }
    }
}
