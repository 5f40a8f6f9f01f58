//! The keys that a user may read and write, by the permissions of all its roles.

use etcd_proto::authpb::permission::Type;
use etcd_proto::authpb::{Permission, Role};

use crate::interval_tree::IntervalTree;
use crate::intervals::{Interval, Intervals, OPEN_END};

/// A way to access a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Right {
    /// Reading and watching.
    Read,
    /// Putting and deleting.
    Write,
}

/// The keys of several permissions together.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Keys {
    union: Intervals,
    /// Used only for ranges that end before their start.
    tree: IntervalTree,
}

/// The keys that a user may read, and those that it may write.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Access {
    read: Keys,
    write: Keys,
}

impl Access {
    /// The access that these roles grant together.
    pub(crate) fn of<'r>(roles: impl Iterator<Item = &'r Role>) -> Access {
        let (mut read, mut write) = (Vec::new(), Vec::new());
        for permission in roles.flat_map(|role| &role.key_permission) {
            let interval = Interval::of(&permission.key, &permission.range_end);
            if grants(permission, Right::Read) {
                read.extend(interval.clone());
            }
            if grants(permission, Right::Write) {
                write.extend(interval);
            }
        }
        Access { read: Keys::of(read), write: Keys::of(write) }
    }

    /// Whether the user may access all keys of a range.
    pub(crate) fn allows(&self, right: Right, key: &[u8], range_end: &[u8]) -> bool {
        match right {
            Right::Read => self.read.cover(key, range_end),
            Right::Write => self.write.cover(key, range_end),
        }
    }

    /// The longest interval around a key in which the user may access all keys.
    pub(crate) fn around(&self, right: Right, key: &[u8]) -> Option<&Interval> {
        match right {
            Right::Read => self.read.union.around(key),
            Right::Write => self.write.union.around(key),
        }
    }
}

impl Keys {
    fn of(intervals: Vec<Interval>) -> Keys {
        let tree = IntervalTree::of(&intervals);
        Keys { union: Intervals::union(intervals), tree }
    }

    fn cover(&self, key: &[u8], range_end: &[u8]) -> bool {
        let is_reversed = !range_end.is_empty() && range_end != OPEN_END && range_end < key;
        match is_reversed {
            true => self.tree.finds(key, range_end),
            false => self.union.cover(key, range_end),
        }
    }
}

/// The start and the end of each range of a role, sorted, and whether the role may read and write it. The result does
/// not depend on the order of the permissions, nor on how many of them share a range.
pub fn rights_by_range(role: &Role) -> Vec<([&[u8]; 2], [bool; 2])> {
    let mut ranges = Vec::from_iter(role.key_permission.iter().map(|it| {
        ([&it.key[..], &it.range_end[..]], [grants(it, Right::Read), grants(it, Right::Write)])
    }));
    // They are sorted by their start already, so this takes about one comparison for each.
    ranges.sort();
    ranges.dedup_by(|(range, [may_read, may_write]), (first, rights)| {
        let is_same = range == first;
        if is_same {
            *rights = [rights[0] || *may_read, rights[1] || *may_write];
        }
        is_same
    });
    ranges
}

/// Whether a permission grants a right that another one on the same range does not.
pub(crate) fn exceeds(permission: &Permission, other: &Permission) -> bool {
    [Right::Read, Right::Write]
        .into_iter()
        .any(|right| grants(permission, right) && !grants(other, right))
}

/// Whether a permission grants a right. An unknown type grants none.
fn grants(permission: &Permission, right: Right) -> bool {
    match Type::try_from(permission.perm_type) {
        Ok(Type::Readwrite) => true,
        Ok(Type::Read) => right == Right::Read,
        Ok(Type::Write) => right == Right::Write,
        Err(_) => false,
    }
}
