//! Tests of keyspaces: their rules, their stored rows, and the permissions that they give.

use etcd_proto::MAX_KEYSPACE_BYTES;
use etcd_proto::etcdserverpb::KeyspaceClosure;

use super::*;
use crate::Auth;

const FLOOR: i64 = 5;

impl Harness {
    /// Like [`Harness::enabled`], with the user bob in the keyspace `/a/`, and the user cid without roles.
    fn hosting() -> Harness {
        let mut harness = Harness::enabled();
        harness.add_user("bob").expect("added");
        harness.add_user("cid").expect("added");
        harness.assign("bob", "/a/").expect("assigned");
        harness
    }

    fn assign(&mut self, user: &str, prefix: &str) -> Result<(), Refusal> {
        self.change(|store, batch| {
            let proposal_id = 1000 * store.revision();
            store.assign_keyspace(user, prefix, FLOOR, proposal_id, batch)
        })
    }

    fn close(&mut self, prefix: &str) -> Result<(), Refusal> {
        self.close_at(prefix, 1)
    }

    fn close_at(&mut self, prefix: &str, epoch: u64) -> Result<(), Refusal> {
        self.change(|store, batch| {
            store.close_keyspace(prefix, KeyspaceClosure::default(), FLOOR, epoch, batch)
        })
    }

    fn open(&mut self, epoch: u64, floor: i64) -> Result<(), Refusal> {
        self.change(|store, batch| store.open_keyspace("/a/", epoch, floor, batch))
    }

    fn remove(&mut self, prefix: &str) -> Result<(), Refusal> {
        self.change(|store, batch| store.remove_keyspace(prefix, batch))
    }

    /// Changes the stored rows, as a restore or another server does, and loads them.
    fn edit(&mut self, edit: impl FnOnce(&mut Batch)) {
        let mut batch = Batch::new();
        edit(&mut batch);
        self.storage.commit(batch).expect("the storage works");
        self.store = Store::open(&self.storage).expect("the rows are valid");
    }

    fn check_bob(&self) -> Result<(), Refusal> {
        self.check(&self.identity("bob"), Right::Write, "/a/k", "")
    }
}

fn breaks_rule(result: Result<(), Refusal>, words: &str) -> bool {
    matches!(result, Err(Refusal::KeyspaceRule(rule)) if rule.contains(words))
}

#[test]
fn a_keyspace_grants_exactly_the_ranges_inside_it() {
    let harness = Harness::hosting();
    let table: [(&[u8], &[u8], bool); _] = [
        (b"/a/k", b"", true),
        (b"/a/\0", b"/a0", true),
        (b"/a/\xff\xff", b"/a0", true),
        (b"/a/k", b"/a/k", true),
        (b"/a/l", b"/a/k", true),
        (b"", b"", false),
        (b"/a", b"", false),
        (b"/a0", b"", false),
        (b"/a", b"/a0", false),
        (b"/a/k", b"\0", false),
        (b"/a/k", b"/a0\0", false),
        (b"/a/k", b"/a", false),
    ];
    for (key, end, is_allowed) in table {
        let expected = if is_allowed { Ok(()) } else { Err(Refusal::PermissionDenied) };
        for right in [Right::Read, Right::Write] {
            let result = harness.store.check_keys(&harness.identity("bob"), right, key, end);
            assert_eq!(result, expected, "{key:?} {end:?}");
        }
    }
}

#[test]
fn a_set_is_checked_beyond_the_keyspace() {
    let harness = Harness::hosting();
    let check = |keys: &[&'static str]| {
        let first_from = |from: &[u8]| {
            keys.iter().find(|key| key.as_bytes() >= from).map(|key| bytes::Bytes::from(*key))
        };
        harness.store.check_set(&harness.identity("bob"), Right::Write, first_from)
    };
    assert_eq!(check(&["/a/1", "/a/2"]), Ok(()));
    assert_eq!(check(&["/a/1", "/a0"]), Err(Refusal::PermissionDenied));
}

#[test]
fn a_request_is_granted_only_for_the_keyspace_that_it_was_translated_for() {
    let harness = Harness::hosting();
    for (user, keyspace, refusal) in [
        ("bob", "", Refusal::KeyspaceChanged),
        ("bob", "/b/", Refusal::KeyspaceChanged),
        ("root", "/a/", Refusal::KeyspaceChanged),
        ("deleted", "/a/", Refusal::PermissionDenied),
    ] {
        let caller = Identity { keyspace: keyspace.to_owned(), ..harness.identity(user) };
        assert_eq!(harness.check(&caller, Right::Read, "/a/k", ""), Err(refusal), "{caller:?}");
    }
}

#[test]
fn only_the_latest_closure_is_opened_and_only_once() {
    let mut harness = Harness::hosting();
    harness.close("/a/").expect("closed");
    harness.close_at("/a/", 2).expect("closed again");
    assert!(breaks_rule(harness.open(1, 8), "another restore"));
    harness.assign("cid", "/a/").expect("shared");
    assert_eq!(harness.check_bob(), Err(Refusal::KeyspaceClosed));
    harness.open(2, 8).expect("opened");
    let revision = harness.store.revision();
    harness.open(2, 9).expect("repeated");
    assert_eq!(harness.check_bob(), Ok(()));
    assert_eq!(harness.store.floor(&harness.identity("bob")), 8);
    assert_eq!(harness.store.revision(), revision);
}

#[test]
fn a_keyspace_without_its_row_is_closed_and_still_counts() {
    let mut harness = Harness::hosting();
    harness.edit(|batch| batch.delete(Table::Cluster, b"keyspace//a/"));
    assert_eq!(harness.check_bob(), Err(Refusal::KeyspaceClosed));
    assert!(breaks_rule(harness.change(Store::disable), "while a keyspace exists"));
    assert!(breaks_rule(harness.assign("cid", "/a/b/"), "inside or around"));
    harness.assign("bob", "/a/b/").expect("no other user has /a/");
}

#[test]
fn a_role_does_not_count_beside_a_keyspace() {
    let mut harness = Harness::hosting();
    assert!(breaks_rule(harness.grant_role("bob", "r"), "cannot have a role"));
    let bob = harness.store.account("bob").expect("a user").row.clone();
    harness.edit(|batch| rows::put_user(batch, &User { roles: vec![ROOT.to_owned()], ..bob }));
    let bob = harness.identity("bob");
    assert_eq!(harness.store.check_admin(&bob), Err(Refusal::PermissionDenied));
    assert_eq!(harness.check(&bob, Right::Read, "/b", ""), Err(Refusal::PermissionDenied));
}

#[test]
fn an_assignment_follows_the_rules() {
    let mut harness = Harness::hosting();
    let longest = "é".repeat(MAX_KEYSPACE_BYTES / 2);
    for (user, prefix, words) in [
        ("root", "/b/", "root"),
        ("ann", "/b/", "with a role"),
        ("cid", "/a", "inside or around"),
        ("cid", "/a/b", "inside or around"),
        ("cid", "/b\0", "NUL"),
        ("cid", &format!("{longest}/"), "128 bytes"),
    ] {
        assert!(breaks_rule(harness.assign(user, prefix), words), "{user} {prefix}");
    }
    assert!(breaks_rule(harness.close("/"), "inside or around"));
    assert!(breaks_rule(harness.close(""), "128 bytes"));
    assert_eq!(harness.assign("nobody", "/b/"), Err(Refusal::UserNotFound));
    harness.assign("cid", "/a0").expect("it begins where /a/ ends");
    harness.assign("cid", &longest).expect("short enough");
    assert!(breaks_rule(Harness::new().close("/a/"), "authentication"));
}

#[test]
fn authentication_stays_enabled_until_the_last_user_and_the_row_are_gone() {
    let mut harness = Harness::hosting();
    harness.assign("cid", "/a/").expect("shared");
    harness.assign("bob", "").expect("taken away");
    assert!(breaks_rule(harness.remove("/a/"), "still has"));
    harness.change(|store, batch| store.delete_user("cid", batch)).expect("deleted");
    assert!(breaks_rule(harness.change(Store::disable), "while a keyspace exists"));
    harness.remove("/a/").expect("removed");
    harness.edit(|_| ());
    harness.change(Store::disable).expect("disabled");
}

#[test]
fn a_floor_is_stored_and_neither_it_nor_a_repeated_assignment_disturbs_clients() {
    let mut harness = Harness::hosting();
    let before = harness.store.clone();
    assert_eq!(before.floor(&harness.identity("bob")), FLOOR);
    let set_floor = |store: &mut Store, batch: &mut Batch| {
        store.set_floor("/a/", 9, batch);
        Ok(())
    };
    harness.change(set_floor).expect("never refused");
    harness.assign("bob", "/a/").expect("repeated");
    assert!(harness.store.keeps_rights_of(&before));
    harness.edit(|_| ());
    assert_eq!(harness.store.revision(), before.revision());
    assert_eq!(harness.store.floor(&harness.identity("bob")), 9);
    assert_eq!(harness.store.floor(&harness.identity("ann")), -1);
    assert_eq!(harness.check_bob(), Ok(()));
}

#[test]
fn readers_learn_of_a_keyspace_when_it_is_announced() {
    let mut harness = Harness::enabled();
    let auth = Auth::new(Arc::new(harness.store.clone()));
    assert!(!auth.has_keyspaces());
    harness.close("/a/").expect("created");
    auth.announce(&Arc::new(harness.store.clone()));
    assert!(auth.has_keyspaces());
    assert_ne!(auth.revocations(), 0);
}

#[test]
fn a_keyspace_keeps_its_id_until_it_gets_another_tenant() {
    let mut harness = Harness::hosting();
    let id = |harness: &Harness| harness.store.keyspace("/a/").expect("a row").id;
    let first = id(&harness);
    harness.edit(|batch| batch.delete(Table::Cluster, b"keyspace//a/"));
    harness.close("/a/").expect("created for its user");
    assert_eq!([id(&harness), harness.store.keyspace_id_of("bob")], [first; 2]);

    harness.change(|store, batch| store.delete_user("bob", batch)).expect("deleted");
    let mut close = |user: &str, id, proposal_id| {
        let closure = KeyspaceClosure { user: user.to_owned(), id, ..KeyspaceClosure::default() };
        harness.change(|store, batch| {
            store.close_keyspace("/a/", closure.clone(), FLOOR, proposal_id, batch)
        })
    };
    close("bob", Some(first), 2).expect("its own");
    close("cid", Some(first), 3).expect("taken over");
    assert!(breaks_rule(close("bob", Some(first), 4), "another restore"));
    assert_eq!(id(&harness), 3);
}
