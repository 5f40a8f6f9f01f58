//! Ranges of keys, and an index that finds the users who have a permission in one.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::iter::successors;

use bytes::Bytes;
use etcd_client_core::key_range::{NUL, successor, with_prefix};
use etcd_console::output::word;
use etcd_proto::authpb::Permission;
use etcd_proto::authpb::permission::Type;

/// The permissions of all roles of each user, by its name.
pub(super) type Access = BTreeMap<String, Vec<Permission>>;

/// The keys from `start` up to `end`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Range {
    start: Bytes,
    end: End,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Before(Bytes),
    Open,
}

impl Range {
    pub(super) fn of(permission: &Permission) -> Range {
        Range::new(permission.key.clone(), permission.range_end.clone())
    }

    pub(super) fn of_prefix(prefix: &[u8]) -> Range {
        let (key, range_end) = with_prefix(prefix);
        Range::new(key, range_end)
    }

    /// The arguments are those of a request.
    pub(super) fn new(key: Bytes, range_end: Bytes) -> Range {
        let end = match &range_end[..] {
            [] => End::Before(successor(&key)),
            [0] => End::Open,
            _ => End::Before(range_end),
        };
        Range { start: key, end }
    }

    /// The prefix of its keys, if it has exactly the keys of one.
    pub(super) fn prefix(&self) -> Option<Bytes> {
        [Bytes::new(), self.start.clone()].into_iter().find(|it| Range::of_prefix(it) == *self)
    }

    /// Whether it has all keys, or all that start with a slash. Such a range is an operator's, and no team's.
    pub(super) fn is_everything(&self) -> bool {
        self.contains(&Range::of_prefix(b"/"))
    }

    pub(super) fn contains(&self, other: &Range) -> bool {
        self.start <= other.start && other.end <= self.end
    }

    /// Whether it contains another range, and more.
    pub(super) fn exceeds(&self, other: &Range) -> bool {
        self != other && self.contains(other)
    }

    fn ends_after(&self, key: &[u8]) -> bool {
        match &self.end {
            End::Before(end) => key < &end[..],
            End::Open => true,
        }
    }
}

impl fmt::Display for Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let start = word(&self.start);
        match (self.prefix(), &self.end) {
            (Some(prefix), _) if prefix.is_empty() => f.write_str("all keys"),
            (Some(_), _) => f.write_str(&start),
            (None, End::Before(end)) if *end == successor(&self.start) => {
                write!(f, "the key {start}")
            }
            (None, End::Before(end)) => write!(f, "from {start} before {}", word(end)),
            (None, End::Open) => write!(f, "from {start} before {}", word(NUL)),
        }
    }
}

/// The permissions for two lists of prefixes.
pub(crate) fn permissions(read: &[String], read_write: &[String]) -> Vec<Permission> {
    let read = read.iter().map(|prefix| (prefix, Type::Read));
    let kinds = BTreeMap::from_iter(read.chain(read_write.iter().map(|it| (it, Type::Readwrite))));
    let permission = |(prefix, kind): (&String, Type)| {
        let (key, range_end) = with_prefix(prefix.as_bytes());
        Permission { perm_type: kind.into(), key, range_end }
    };
    kinds.into_iter().map(permission).collect()
}

pub(super) fn allows_writes(permission: &Permission) -> bool {
    permission.perm_type() != Type::Read
}

/// The ranges of permissions, sorted. A search takes time for the ranges that it finds, and hardly any for the others.
pub(super) struct RangeIndex<'a>(Vec<Entry<'a>>);

/// A range, and the users who have a permission for exactly that.
pub(super) struct Entry<'a> {
    pub(super) range: Range,
    pub(super) users: BTreeSet<&'a str>,
    /// The position of the nearest earlier entry that contains the start of this one.
    outer: Option<usize>,
}

impl<'a> RangeIndex<'a> {
    /// Indexes the permissions that `counts`.
    pub(super) fn new(access: &'a Access, counts: fn(&Permission) -> bool) -> RangeIndex<'a> {
        let mut users = BTreeMap::<Range, BTreeSet<&str>>::new();
        for (user, permissions) in access {
            for permission in permissions.iter().filter(|it| counts(it)) {
                users.entry(Range::of(permission)).or_default().insert(user.as_str());
            }
        }
        let mut index = RangeIndex(Vec::new());
        for (range, users) in users {
            let outer = index.positions_around(&range.start).next();
            index.0.push(Entry { range, users, outer });
        }
        index
    }

    /// The entries that share a key with a range.
    pub(super) fn overlapping(&self, range: &Range) -> impl Iterator<Item = &Entry<'a>> {
        let around = self.positions_around(&range.start).map(|position| &self.0[position]);
        let later = &self.0[self.0.partition_point(|it| it.range.start <= range.start)..];
        around.chain(later.iter().take_while(|it| range.ends_after(&it.range.start)))
    }

    /// The entries that contain a whole range.
    pub(super) fn containing(&self, range: &Range) -> impl Iterator<Item = &Entry<'a>> {
        let around = self.positions_around(&range.start).map(|position| &self.0[position]);
        around.filter(|it| it.range.contains(range))
    }

    /// The positions of the entries that contain a key, from the last to the first.
    fn positions_around(&self, key: &[u8]) -> impl Iterator<Item = usize> {
        let last = self.0.partition_point(|it| &it.range.start[..] <= key).checked_sub(1);
        let candidates = successors(last, |&position| self.0[position].outer);
        candidates.filter(move |&position| self.0[position].range.ends_after(key))
    }
}

impl<'a> Entry<'a> {
    /// Its users, except for one.
    pub(super) fn others(&self, user: &str) -> impl Iterator<Item = &'a str> {
        self.users.iter().copied().filter(move |it| *it != user)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_index_finds_what_a_scan_of_all_ranges_finds() {
        let keys = ["a", "aa", "ab", "b", "ba", "c"];
        let permissions = keys.iter().enumerate().flat_map(|(position, key)| {
            let ends = keys[position + 1..].iter().chain(&["", "\0"]);
            ends.map(|end| Permission {
                perm_type: 0,
                key: (*key).into(),
                range_end: (*end).into(),
            })
        });
        let permissions = Vec::from_iter(permissions);
        for step in 1..permissions.len() {
            let held = Vec::from_iter(permissions.iter().step_by(step).cloned());
            let access = Access::from([("ann".to_owned(), held.clone())]);
            let index = RangeIndex::new(&access, |_| true);
            for asked in permissions.iter().map(Range::of) {
                let overlaps =
                    |it: &Range| it.ends_after(&asked.start) && asked.ends_after(&it.start);
                let expected = BTreeSet::from_iter(held.iter().map(Range::of).filter(overlaps));
                let mut found = Vec::from_iter(index.overlapping(&asked).map(|it| &it.range));
                found.sort();
                assert_eq!(found, Vec::from_iter(&expected), "{asked}");
            }
        }
    }
}
