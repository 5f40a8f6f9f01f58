//! Generates requests of the Auth service.

use super::fields::{enum_value, key};
use crate::parity::call::Call;
use crate::parity::caller::TOKEN_SLOTS;
use bytes::Bytes;
use etcd_proto::authpb::{Permission, UserAddOptions};
use etcd_proto::etcdserverpb as pb;
use proptest::prelude::*;

/// The users that sequences add and delete.
pub(super) const USERS: [&str; 4] = ["ann", "bob", "cat", "dan"];

/// The only user that may be added without a password. Its password is never changed, since this server refuses that
/// for such a user, and etcd ignores it.
const WITHOUT_PASSWORD: &str = "dan";

/// The roles that sequences add and delete.
pub(super) const ROLES: [&str; 3] = ["r1", "r2", "r3"];

/// The password that most users have.
pub(super) const PASSWORD: &str = "1";

pub(super) fn call() -> impl Strategy<Value = Call> {
    prop_oneof![
        6 => Just(Call::AuthEnable),
        2 => Just(Call::AuthDisable),
        4 => Just(Call::AuthStatus),
        90 => authenticate(),
        20 => user_change(),
        30 => role_change(),
        12 => query(),
    ]
}

/// Generates a login that fills a token slot, mostly the user's own slot.
fn authenticate() -> impl Strategy<Value = Call> {
    let slot = prop_oneof![2 => Just(0), 3 => 1..TOKEN_SLOTS];
    let fitting = slot.prop_map(|slot| {
        let name = if slot == 0 { "root" } else { USERS[(slot - 1) % USERS.len()] };
        (slot, name.to_owned())
    });
    let who = prop_oneof![4 => fitting, 1 => (0..TOKEN_SLOTS, user())];
    let password =
        prop_oneof![180 => Just(PASSWORD.to_owned()), 30 => password(), 1 => Just(String::new())];
    (who, password).prop_map(|((slot, name), password)| {
        Call::Authenticate(slot, pb::AuthenticateRequest { name, password })
    })
}

fn user_change() -> impl Strategy<Value = Call> {
    let add = (user(), password(), prop::option::weighted(0.6, any::<bool>()));
    let changed = user().prop_filter("it may have no password", |name| name != WITHOUT_PASSWORD);
    let granted = (user(), role());
    prop_oneof![
        6 => add.prop_map(|(name, password, no_password)| {
            let no_password = no_password.map(|it| it && name == WITHOUT_PASSWORD);
            let options = no_password.map(|no_password| UserAddOptions { no_password });
            let hashed_password = String::new();
            let user = pb::AuthUserAddRequest { name, password, options, hashed_password };
            Call::UserAdd(user)
        }),
        2 => user().prop_map(|name| Call::UserDelete(pb::AuthUserDeleteRequest { name })),
        3 => (changed, password()).prop_map(|(name, password)| {
            let hashed_password = String::new();
            let user = pb::AuthUserChangePasswordRequest { name, password, hashed_password };
            Call::UserChangePassword(user)
        }),
        8 => granted.prop_map(|(user, role)| {
            Call::UserGrantRole(pb::AuthUserGrantRoleRequest { user, role })
        }),
        5 => (user(), role()).prop_map(|(name, role)| {
            Call::UserRevokeRole(pb::AuthUserRevokeRoleRequest { name, role })
        }),
    ]
}

fn role_change() -> impl Strategy<Value = Call> {
    prop_oneof![
        5 => role().prop_map(|name| Call::RoleAdd(pb::AuthRoleAddRequest { name })),
        2 => role().prop_map(|role| Call::RoleDelete(pb::AuthRoleDeleteRequest { role })),
        14 => grant_permission(),
        8 => (role(), permission_range()).prop_map(|(role, (key, range_end))| {
            let revoke = pb::AuthRoleRevokePermissionRequest { role, key, range_end };
            Call::RoleRevokePermission(revoke)
        }),
    ]
}

pub(super) fn grant_permission() -> impl Strategy<Value = Call> {
    let permission = (enum_value(3), permission_range())
        .prop_map(|(perm_type, (key, range_end))| Permission { perm_type, key, range_end });
    (role(), prop::option::weighted(0.98, permission)).prop_map(|(name, perm)| {
        Call::RoleGrantPermission(pb::AuthRoleGrantPermissionRequest { name, perm })
    })
}

fn query() -> impl Strategy<Value = Call> {
    prop_oneof![
        3 => user().prop_map(|name| Call::UserGet(pb::AuthUserGetRequest { name })),
        3 => role().prop_map(|role| Call::RoleGet(pb::AuthRoleGetRequest { role })),
        1 => Just(Call::UserList),
        1 => Just(Call::RoleList),
        1 => Just(Call::MemberList),
    ]
}

fn user() -> impl Strategy<Value = String> {
    prop_oneof![
        16 => prop::sample::select(USERS.to_vec()),
        2 => Just("root"),
        1 => Just("nobody"),
        1 => Just(""),
    ]
    .prop_map(str::to_owned)
}

fn role() -> impl Strategy<Value = String> {
    prop_oneof![
        20 => prop::sample::select(ROLES.to_vec()),
        1 => Just("root"),
        1 => Just("none"),
        1 => Just(""),
    ]
    .prop_map(str::to_owned)
}

/// The long passwords are around bcrypt's limit of 72 bytes. None is empty, since only etcd accepts that.
fn password() -> impl Strategy<Value = String> {
    prop_oneof![
        30 => Just(PASSWORD.to_owned()),
        3 => Just("2".to_owned()),
        1 => Just("1\0".to_owned()),
        1 => (71..75usize).prop_map(|length| "x".repeat(length)),
    ]
}

/// Generates ranges that overlap, touch or contain each other, and some inverted ones. No two valid
/// ranges start at the same key: etcd may then keep a permission beside the weaker one that should
/// replace it, and this server does not.
fn permission_range() -> impl Strategy<Value = (Bytes, Bytes)> {
    let of = |key: &'static str| Just(Bytes::from(key));
    let key = prop_oneof![
        6 => of("a"),
        4 => of("b"),
        2 => of("k"),
        3 => of("l/"),
        2 => of("\0"),
        4 => key(),
    ];
    (key, prop::bool::weighted(0.05)).prop_map(|(key, ends_before)| {
        let range_end = match &key[..] {
            [b'a'..=u8::MAX, ..] if ends_before => "a",
            b"a" => "b",
            b"ab" | b"\0" => "\0",
            b"b" => "c",
            b"c" => "k20",
            b"k" => "l",
            b"l/" => "l0",
            _ => "",
        };
        (key, Bytes::from(range_end))
    })
}
