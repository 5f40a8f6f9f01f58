//! The properties that are checked, and their violations.

use etcd_proto::mvccpb::KeyValue;

/// Evidence may quote large values. Only this many bytes of its beginning and of its end are kept.
const EVIDENCE_EDGE_BYTES: usize = 2000;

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
    /// A user that has lost a permission gets no later write, and changes nothing.
    Access,
    /// A tenant sees and changes the keys, leases and compactions of its own keyspace, and no others.
    Isolation,
    /// All members have the same events, keys and hash.
    Agreement,
    /// Every member serves again by itself after a fault.
    Recovery,
    /// A power cut, a full disk or a failed write leaves data that the member can start from.
    Durability,
    /// A member that exits because of its disk does so in order, and logs the path that has failed.
    ExplainedExit,
    /// No member or tool panics, or dies of a signal that it was not sent.
    NoCrash,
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
    pub(super) fn violated(self, mut evidence: String) -> Violation {
        if evidence.len() > 2 * EVIDENCE_EDGE_BYTES {
            let head = evidence.floor_char_boundary(EVIDENCE_EDGE_BYTES);
            let tail = evidence.ceil_char_boundary(evidence.len() - EVIDENCE_EDGE_BYTES);
            evidence.replace_range(head..tail, " […] ");
        }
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

/// Describes the first place at which two lists differ, if there is one.
pub(super) fn first_difference(
    found: impl IntoIterator<Item = KeyValue>,
    expected: impl IntoIterator<Item = KeyValue>,
) -> Option<String> {
    let mut found = found.into_iter();
    let mut expected = expected.into_iter();
    let pairs = std::iter::repeat_with(|| (found.next(), expected.next()));
    let mut pairs = pairs.take_while(|(one, other)| one.is_some() || other.is_some());
    let (one, other) = pairs.find(|(one, other)| one != other)?;
    Some(format!("{} in place of {}", describe(one), describe(other)))
}

fn describe(kv: Option<KeyValue>) -> String {
    const VALUE_BYTES: usize = 32;
    let Some(mut kv) = kv else { return "nothing".to_owned() };
    let length = kv.value.len();
    kv.value.truncate(VALUE_BYTES);
    format!("{kv:?} (a value of {length} bytes)")
}
