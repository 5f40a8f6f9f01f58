//! Rejects commands while many committed entries are not applied yet.

use etcd_apply::Kind;

/// Commands are rejected while more committed entries than this are unapplied (etcd: 5000).
const MAX_ENTRIES: u64 = 5000;
/// The same limit for commands with priority.
const MAX_ENTRIES_WITH_PRIORITY: u64 = 2 * MAX_ENTRIES;

/// Which commands have priority over the limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Overload {
    /// None: the limit is the same for all.
    #[default]
    ForAll,
    /// Revocations of leases, since they free resources (feature gate `PriorityRequest`).
    RevokesFirst,
}

impl Overload {
    /// Whether a command is accepted while `entries` committed entries are unapplied.
    pub(crate) fn admits(self, kind: Kind, entries: u64) -> bool {
        entries <= MAX_ENTRIES
            || self == Overload::RevokesFirst
                && kind == Kind::LeaseRevoke
                && entries <= MAX_ENTRIES_WITH_PRIORITY
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revocations_have_priority_if_configured() {
        for (overload, kind, limit) in [
            (Overload::ForAll, Kind::Put, 5000),
            (Overload::ForAll, Kind::LeaseRevoke, 5000),
            (Overload::RevokesFirst, Kind::Put, 5000),
            (Overload::RevokesFirst, Kind::LeaseRevoke, 10_000),
        ] {
            assert!(overload.admits(kind, limit), "{overload:?} {kind:?}");
            assert!(!overload.admits(kind, limit + 1), "{overload:?} {kind:?}");
        }
    }
}
