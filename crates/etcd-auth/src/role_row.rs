//! A role in the form of its stored row.
//!
//! etcd's format has one row for all permissions of a role, so each grant writes all of them again. Here it copies them
//! as bytes, and decodes only those that share its start key.

use std::iter::from_fn;
use std::ops::Range;

use bytes::Bytes;
use etcd_proto::authpb::{Permission, Role};
use prost::Message as _;
use prost::encoding::{decode_varint, message};

/// The number of the field `Role.key_permission`.
const PERMISSION_FIELD: u32 = 2;
/// The first bytes of the encoded fields of a role and of a permission.
const NAME_TAG: u8 = 0x0a;
const PERMISSION_TAG: u8 = 0x12;
const TYPE_TAG: u8 = 0x08;
const KEY_TAG: u8 = 0x12;
const RANGE_END_TAG: u8 = 0x1a;

/// An encoded [`Role`], whose permissions are sorted by their start keys.
pub(crate) struct RoleRow {
    row: Bytes,
    /// Where each permission begins in `row`.
    offsets: Vec<usize>,
}

/// A permission inside a row.
pub(crate) struct PermissionView<'r> {
    pub(crate) perm_type: i32,
    pub(crate) key: &'r [u8],
    pub(crate) range_end: &'r [u8],
}

impl RoleRow {
    pub(crate) fn new(role: Role) -> RoleRow {
        let named = Role { name: role.name, key_permission: Vec::new() };
        let empty = RoleRow { row: named.encode_to_vec().into(), offsets: Vec::new() };
        empty.replacing(0..0, &role.key_permission)
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.row
    }

    pub(crate) fn permissions(&self) -> impl Iterator<Item = Permission> {
        self.offsets.iter().map(|&offset| self.permission_at(offset))
    }

    /// The positions of the permissions with this start key, and those permissions.
    pub(crate) fn starting_at(&self, key: &[u8]) -> (Range<usize>, Vec<Permission>) {
        let first = self.offsets.partition_point(|&offset| self.view_at(offset).key < key);
        let rest = &self.offsets[first..];
        let end = first + rest.partition_point(|&offset| self.view_at(offset).key == key);
        let offsets = self.offsets[first..end].iter();
        (first..end, offsets.map(|&offset| self.permission_at(offset)).collect())
    }

    /// The same role with other permissions at some positions.
    pub(crate) fn replacing(&self, positions: Range<usize>, permissions: &[Permission]) -> RoleRow {
        let offset_of = |position| self.offsets.get(position).copied().unwrap_or(self.row.len());
        let head = &self.row[..offset_of(positions.start)];
        let old_tail_start = offset_of(positions.end);
        let tail = &self.row[old_tail_start..];
        let new_bytes = message::encoded_len_repeated(PERMISSION_FIELD, permissions);
        let mut row = Vec::with_capacity(head.len() + new_bytes + tail.len());
        row.extend_from_slice(head);
        let mut offsets = self.offsets[..positions.start].to_vec();
        for permission in permissions {
            offsets.push(row.len());
            message::encode(PERMISSION_FIELD, permission, &mut row);
        }
        let moved = self.offsets[positions.end..].iter();
        let tail_start = row.len();
        offsets.extend(moved.map(|offset| offset - old_tail_start + tail_start));
        row.extend_from_slice(tail);
        RoleRow { row: row.into(), offsets }
    }

    fn view_at(&self, offset: usize) -> PermissionView<'_> {
        take_permission(&mut &self.row[offset..]).expect("a permission was encoded there")
    }

    fn permission_at(&self, offset: usize) -> Permission {
        let PermissionView { perm_type, key, range_end } = self.view_at(offset);
        // A slice of the row would keep all of it alive.
        Permission {
            perm_type,
            key: Bytes::copy_from_slice(key),
            range_end: Bytes::copy_from_slice(range_end),
        }
    }
}

/// The permissions in a stored row. Both etcd and this server write fields in the order of their numbers.
pub(crate) fn permissions_in(mut row: &[u8]) -> impl Iterator<Item = PermissionView<'_>> {
    take_field(&mut row, NAME_TAG);
    from_fn(move || take_permission(&mut row))
}

fn take_permission<'r>(rest: &mut &'r [u8]) -> Option<PermissionView<'r>> {
    let mut fields = take_field(rest, PERMISSION_TAG)?;
    let perm_type = take_number(&mut fields, TYPE_TAG).unwrap_or(0) as i32;
    let key = take_field(&mut fields, KEY_TAG).unwrap_or(&[]);
    let range_end = take_field(&mut fields, RANGE_END_TAG).unwrap_or(&[]);
    Some(PermissionView { perm_type, key, range_end })
}

/// Takes the bytes of the next field, if it has this tag.
fn take_field<'r>(rest: &mut &'r [u8], tag: u8) -> Option<&'r [u8]> {
    let length = take_number(rest, tag)?;
    let (field, after) = rest.split_at_checked(length as usize)?;
    *rest = after;
    Some(field)
}

/// Takes a tag and the varint after it.
fn take_number(rest: &mut &[u8], tag: u8) -> Option<u64> {
    match *rest {
        [first, number @ ..0x80, after @ ..] if *first == tag => {
            *rest = after;
            Some(u64::from(*number))
        }
        [first, after @ ..] if *first == tag => {
            *rest = after;
            decode_varint(rest).ok()
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn permission() -> impl Strategy<Value = Permission> {
        let bytes = || prop_oneof![vec(0..3u8, 0..3), vec(any::<u8>(), 120..140)];
        let perm_type = prop_oneof![0..3, any::<i32>()];
        (perm_type, bytes(), bytes()).prop_map(|(perm_type, key, range_end)| Permission {
            perm_type,
            key: key.into(),
            range_end: range_end.into(),
        })
    }

    proptest! {
        #[test]
        fn a_changed_row_is_the_encoding_of_the_changed_role(
            mut held in vec(permission(), 0..12),
            key in vec(0..3u8, 0..3),
            replacement in vec(permission(), 0..3),
        ) {
            held.sort_by(|one, other| one.key.cmp(&other.key));
            let mut role = Role { name: "r".into(), key_permission: held.clone() };
            let row = RoleRow::new(role.clone());
            let (positions, sharing) = row.starting_at(&key);
            held.retain(|it| it.key == key);
            prop_assert_eq!(sharing, held);

            let changed = row.replacing(positions.clone(), &replacement);
            role.key_permission.splice(positions, replacement);
            prop_assert_eq!(changed.bytes(), role.encode_to_vec());
            prop_assert_eq!(permissions_in(changed.bytes()).count(), role.key_permission.len());
            prop_assert_eq!(Vec::from_iter(changed.permissions()), role.key_permission);
        }
    }
}
