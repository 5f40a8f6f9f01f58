//! The keys that a user may read and write, by the permissions of all its roles.

use etcd_proto::authpb::Permission;
use etcd_proto::authpb::permission::Type;

use crate::interval_tree::IntervalTree;
use crate::intervals::{Interval, Intervals, OPEN_END};
use crate::role_row::{RoleRow, permissions_in};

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
    pub(crate) fn of<'r>(roles: impl Iterator<Item = &'r RoleRow>) -> Access {
        let (mut read, mut write) = (Vec::new(), Vec::new());
        for permission in roles.flat_map(RoleRow::permissions) {
            let interval = Interval::of(&permission.key, &permission.range_end);
            if grants(permission.perm_type, Right::Read) {
                read.extend(interval.clone());
            }
            if grants(permission.perm_type, Right::Write) {
                write.extend(interval);
            }
        }
        Access { read: Keys::of(read), write: Keys::of(write) }
    }

    /// The access of a user with a keyspace: all keys with its prefix.
    pub(crate) fn of_keyspace(prefix: &str) -> Access {
        let keys = Keys::of(vec![Interval::with_prefix(prefix)]);
        Access { read: keys.clone(), write: keys }
    }

    /// Whether a range starts and ends in the same interval. Unlike [`Access::allows`], it accepts every reversed range
    /// there, as a server without authentication does.
    pub(crate) fn has_both_ends(&self, right: Right, key: &[u8], range_end: &[u8]) -> bool {
        self.around(right, key).is_some_and(|interval| {
            let is_its_end = interval.to.as_deref() == Some(range_end);
            range_end.is_empty() || is_its_end || interval.contains(range_end)
        })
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

/// Encodes the sorted ranges in the row of a role, each with whether the role may read and write it. The result does not
/// depend on the order of the permissions, nor on how many of them share a range. Members of all releases compare its
/// checksum, so it must not change.
pub fn encode_rights(row: &[u8]) -> Vec<u8> {
    let mut permissions = Vec::from_iter(permissions_in(row));
    // They are sorted by their start already, and few share one.
    if !permissions.is_sorted_by(|one, next| one.key < next.key) {
        permissions.sort_by_key(|it| (it.key, it.range_end));
    }
    let mut encoded = Vec::with_capacity(2 * row.len());
    for same in
        permissions.chunk_by(|one, next| one.key == next.key && one.range_end == next.range_end)
    {
        let mut may_read = false;
        let mut may_write = false;
        for permission in same {
            may_read |= grants(permission.perm_type, Right::Read);
            may_write |= grants(permission.perm_type, Right::Write);
        }
        push_bound(&mut encoded, same[0].key);
        push_bound(&mut encoded, same[0].range_end);
        encoded.extend_from_slice(&[u8::from(may_read), u8::from(may_write)]);
    }
    encoded
}

fn push_bound(encoded: &mut Vec<u8>, bound: &[u8]) {
    encoded.extend_from_slice(&(bound.len() as u64).to_be_bytes());
    encoded.extend_from_slice(bound);
}

/// Whether a permission grants a right that another one on the same range does not.
pub(crate) fn exceeds(permission: &Permission, other: &Permission) -> bool {
    [Right::Read, Right::Write]
        .into_iter()
        .any(|right| grants(permission.perm_type, right) && !grants(other.perm_type, right))
}

/// Whether a type of permission grants a right. An unknown type grants none.
fn grants(perm_type: i32, right: Right) -> bool {
    match Type::try_from(perm_type) {
        Ok(Type::Readwrite) => true,
        Ok(Type::Read) => right == Right::Read,
        Ok(Type::Write) => right == Right::Write,
        Err(_) => false,
    }
}
