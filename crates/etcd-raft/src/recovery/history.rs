//! The identity of a history. Member and cluster ids are hashes of flags, so a second bootstrap, a restore and a
//! forced cluster repeat them, with other entries at the same positions.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The lowest term of a history that begins at this Unix time with the data of another one: the time in seconds. Clients
/// such as Patroni refuse a known cluster id with a lower term, and the data do not show which terms the other history
/// went on to use. But no cluster holds an election in every second.
pub fn first_term(now_micros: i64) -> u64 {
    u64::try_from(now_micros / 1_000_000).unwrap_or(0)
}

/// Identifies the sequence of entries that a member's data belong to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct History {
    pub(crate) origin: Origin,
    /// Tells histories of one origin apart. The leader that commits the first entry draws it; 0 until it is known.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) id: u64,
    /// Drawn by the last `--force-new-cluster`; 0 if there was none.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) fork: u64,
    /// Whether a release that records no history has taken part. Its data have an unknown history after an upgrade.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) is_mixed: bool,
}

/// The state before the first entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) enum Origin {
    /// The member has no data, so it can join any history.
    #[default]
    None,
    /// The data come from etcd, or have the format 1 or 2.
    Unknown,
    /// An empty state.
    Bootstrap,
    /// The snapshot with this number.
    Restore(u64),
}

impl History {
    pub(crate) fn of(origin: Origin) -> History {
        History { origin, ..History::default() }
    }

    /// Whether members with these histories may exchange messages.
    pub(crate) fn matches(self, other: History) -> bool {
        let is_same_id = self.id == other.id || self.id == 0 || other.id == 0;
        let is_same = (self.origin, self.fork) == (other.origin, other.fork) && is_same_id;
        is_same || self.yields_to(other) || other.yields_to(self)
    }

    /// Whether a member that this history has removed is the one that has `other`, and not a later one with its id.
    pub(crate) fn shares_members_with(self, other: History) -> bool {
        History { fork: other.fork, ..self }.matches(other) || other.is_unknown()
    }

    /// This history, completed by that of a leader which it matches.
    #[must_use]
    pub(crate) fn following(self, leader: History) -> History {
        let known = if self.yields_to(leader) { leader } else { self };
        History { id: self.id.max(leader.id), is_mixed: self.is_mixed || leader.is_mixed, ..known }
    }

    /// One number for all that tells this history from others.
    pub(crate) fn digest(self) -> u64 {
        let restored = if let Origin::Restore(revision) = self.origin { revision } else { 0 };
        self.id ^ self.fork ^ restored
    }

    pub(crate) fn is_unknown(self) -> bool {
        self.origin == Origin::Unknown && self.fork == 0
    }

    fn yields_to(self, other: History) -> bool {
        self.origin == Origin::None || self.is_unknown() && other.is_mixed
    }
}

impl fmt::Display for History {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.origin {
            Origin::None => formatter.write_str("no data")?,
            Origin::Unknown => formatter.write_str("from etcd, or unknown")?,
            Origin::Bootstrap => formatter.write_str("bootstrapped")?,
            Origin::Restore(revision) => write!(formatter, "restored at revision {revision}")?,
        }
        if self.id != 0 {
            write!(formatter, ", id {:x}", self.id)?;
        }
        if self.fork != 0 {
            write!(formatter, ", forced as {:x}", self.fork)?;
        }
        Ok(())
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bootstrap_a_restore_and_a_fork_each_begin_a_history() {
        let first = History { id: 1, ..History::of(Origin::Bootstrap) };
        let all = [
            first,
            History { id: 2, ..first },
            History { fork: 1, ..first },
            History::of(Origin::Restore(5)),
            History::of(Origin::Restore(6)),
            History::of(Origin::Unknown),
        ];
        for one in all {
            assert_eq!(all.into_iter().filter(|other| one.matches(*other)).count(), 1, "{one}");
            assert!(one.matches(History::default()) && one.matches(History { id: 0, ..one }));
            assert_eq!(History::default().following(one), one);
        }
        let told = all.map(|other| History { fork: 1, ..first }.shares_members_with(other));
        assert_eq!(told, [true, false, true, false, false, true]);
    }

    #[test]
    fn an_upgraded_member_takes_the_history_that_it_was_part_of() {
        let mixed = History { id: 1, is_mixed: true, ..History::of(Origin::Bootstrap) };
        let upgraded = History::of(Origin::Unknown);
        assert!(mixed.matches(upgraded) && upgraded.matches(mixed));
        assert_eq!((upgraded.following(mixed), mixed.following(upgraded)), (mixed, mixed));
    }
}
