//! A hoster's mistakes give no tenant the keys or leases of another, and none a half restored keyspace.

use etcd_proto::etcdserverpb as pb;
use etcd_tests::Signal;
use etcd_tests::process::server_is_ours;

use super::restores::{
    assert_refused, contents, lose_large_keys, mark_time, restore, stalled_restore, words,
};
use super::snapshots::{Hoster, revision};

const BEFORE_KEYSPACE: &str = "before the keyspace was created";
const FOREIGN_FILE: &str = "not from the present keyspace";

fn with_hoster(test: impl FnOnce(&Hoster)) {
    if server_is_ours() {
        test(&Hoster::start());
    }
}

fn as_root(hoster: &Hoster, command: &str) -> String {
    hoster.etcdctl("root").succeed(&words(command))
}

/// Applies users with keyspaces, given as `name=prefix`. Returns standard error, as an error if the command fails.
fn apply(hoster: &Hoster, command: &str, users: &str) -> Result<String, String> {
    let entry = |user: &str| format!("{}}}", user.replace('=', ": {keyspace: "));
    let file = format!("users: {{{}}}", Vec::from_iter(users.split(' ').map(entry)).join(", "));
    let output = hoster.etcdctl("root").run(&words(&format!("tenant {command} -")), &file);
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    if output.status.success() { Ok(said) } else { Err(said) }
}

#[track_caller]
fn assert_applied_without_warning(hoster: &Hoster, users: &str) {
    let said = apply(hoster, "apply", users).expect("no doubt");
    assert!(!said.contains("Warning"), "{said}");
}

#[track_caller]
fn assert_doubted(hoster: &Hoster, users: &str, doubt: &str) {
    let said = apply(hoster, "apply", users).expect_err(doubt);
    assert!(said.contains(doubt), "{said}");
}

/// Returns the arguments that restore a snapshot of the user's keyspace.
fn own_snapshot(hoster: &Hoster, user: &str) -> String {
    hoster.client(user).put("k", user).expect("a put");
    format!("--from-snapshot={} --prefix=", hoster.save(user))
}

#[test]
fn no_command_for_a_tenant_reaches_the_history_of_its_predecessor() {
    with_hoster(|hoster| {
        let earlier = hoster.client("a").put("/secret", "secret").expect("a put");
        let time = mark_time(hoster);
        as_root(hoster, "tenant delete a --delete-keys --yes");
        as_root(hoster, "user add c:c");
        assert_applied_without_warning(hoster, "c=/a/");
        hoster.client("c").put("/own", "").expect("a put");

        assert_refused(hoster, &format!("c {time} --force"), BEFORE_KEYSPACE);
        for command in [
            format!("undo --prefix / --yes {time}"),
            format!("export --prefix / --rev={earlier}"),
            format!("du {}", time.replace("--to", "--until")),
        ] {
            let said = hoster.etcdctl("root").fail(&words(&format!("{command} --tenant=c")));
            assert!(said.contains(BEFORE_KEYSPACE), "{command}: {said}");
        }
        let history = as_root(hoster, "history --prefix / --tenant=c");
        assert!(history.contains("/own") && !history.contains("secret"), "{history}");
    });
}

#[test]
fn a_migrated_keyspace_is_for_the_user_that_the_migration_named() {
    with_hoster(|hoster| {
        let source = own_snapshot(hoster, "a");
        for _ in 0..2 {
            restore(hoster, &format!("c {source} --keyspace=/c/"));
        }
        assert_refused(hoster, &format!("d {source} --keyspace=/c/"), "keys of the user \"c\"");
        assert_doubted(hoster, "c=/typo/", "its keys are in keyspace /c/");
        assert_doubted(hoster, "d=/c/", "the keys of user c");
        for _ in 0..2 {
            assert_applied_without_warning(hoster, "c=/c/");
        }
    });
}

#[test]
fn a_new_user_gets_the_keys_of_another_only_if_that_is_meant() {
    with_hoster(|hoster| {
        for user in ["a", "b"] {
            hoster.client(user).put("k", user).expect("a put");
        }
        assert_doubted(hoster, "c=/a/", "the keys of user a");
        apply(hoster, "apply", "a=/a/ c=/a/ d=/d/ e=/d/").expect("each pair is in the file");

        as_root(hoster, "user delete b");
        assert_doubted(hoster, "f=/b/", "the keys of user b");
        apply(hoster, "apply", "b=/b/").expect("its own keys");
        as_root(hoster, "tenant delete b --yes");
        assert_doubted(hoster, "f=/b/", "already has keys");
        apply(hoster, "apply --force", "f=/b/").expect("forced");
    });
}

#[test]
fn an_undo_from_a_snapshot_writes_into_the_tenants_keyspace() {
    with_hoster(|hoster| {
        let [tenant, neighbour] = ["a", "b"].map(|user| hoster.client(user));
        tenant.put("/k", "own").expect("a put");
        neighbour.put("/k", "foreign").expect("a put");
        let undo = |user| format!("undo --prefix / --yes --from-snapshot={}", hoster.save(user));
        let [own, foreign, whole] = ["a", "b", "root"].map(undo);
        let refusal = |command: &str| hoster.etcdctl("root").fail(&words(command));
        // `--force` overrides all doubts, so none may hide another.
        let said = refusal(&format!("{foreign} --tenant=a"));
        assert!(said.contains(FOREIGN_FILE) && said.contains("of another cluster"), "{said}");
        for undo in [&own, &whole] {
            tenant.delete_prefix("/k").expect("a deletion");
            assert!(refusal(&format!("{foreign} --tenant=a")).contains(FOREIGN_FILE));
            let said = refusal(&format!("{own} --only-deleted"));
            assert!(said.contains("add --tenant a"), "{said}");
            as_root(hoster, &format!("{undo} --tenant=a"));
            assert_eq!(Vec::from_iter(contents(&tenant)), [("/k".into(), "own".into())]);
        }
        assert_eq!(
            Vec::from_iter(contents(&hoster.client("root")).into_keys()),
            ["/a//k", "/b//k"]
        );

        tenant.delete_prefix("/k").expect("a deletion");
        hoster.etcdctl("a").succeed(&words(&own));
        assert_eq!(contents(&tenant).len(), 1);
    });
}

#[test]
fn deleting_a_tenant_with_a_keyspace_keeps_the_keys_of_a_role_that_it_does_not_have() {
    with_hoster(|hoster| {
        assert_applied_without_warning(hoster, "a=/a/");
        // The etcdctl of 0.2.0 leaves this behind when it applies a file from before the keyspace.
        as_root(hoster, "role grant-permission etcdctl-tenant/a readwrite /old/ --prefix");
        let root = hoster.client("root");
        root.put("/old/k", "").expect("a put");
        hoster.client("a").put("k", "").expect("a put");
        as_root(hoster, "tenant delete a --delete-keys --yes");
        assert_eq!(Vec::from_iter(contents(&root).into_keys()), ["/old/k"]);
    });
}

#[test]
fn a_half_restored_state_needs_force() {
    with_hoster(|hoster| {
        let source = lose_large_keys(hoster);
        hoster.client("a").put("kept", "").expect("a put");
        let before = mark_time(hoster);
        let (mut process, _) = stalled_restore(hoster, &source);
        process.signal(Signal::TERM);
        process.wait_for_exit();
        hoster.limit(pb::PrefixLimit::default());
        let meanwhile = format!("a {}", mark_time(hoster));

        assert_refused(hoster, &meanwhile, "closed for a restore at that time");
        assert_refused(hoster, &format!("a {source}one"), "is unfinished");
        let half = format!("a --from-snapshot={} --prefix=", hoster.save("root"));
        restore(hoster, &format!("a {source}"));
        assert_refused(hoster, &half, "closed when the snapshot was saved");
        let after = mark_time(hoster);
        assert_refused(hoster, &meanwhile, "closed for a restore at that time");
        restore(hoster, &format!("a {after}"));
        restore(hoster, &format!("a {before}"));
        assert_eq!(Vec::from_iter(contents(&hoster.client("a")).into_keys()), ["kept"]);
    });
}

#[test]
fn the_keys_of_a_tenant_are_deleted_also_after_its_user() {
    with_hoster(|hoster| {
        hoster.client("b").put("k", "").expect("a put");
        as_root(hoster, "user delete b");
        as_root(hoster, "tenant delete b --delete-keys --yes");
        let root = hoster.client("root");
        assert!(contents(&root).is_empty());
        assert_eq!(root.tenant_list().expect("a list").keyspaces.len(), 1);
    });
}

#[test]
fn the_snapshot_of_a_neighbour_needs_force() {
    with_hoster(|hoster| {
        let [own, foreign] = ["a", "b"].map(|user| own_snapshot(hoster, user));
        assert_refused(hoster, &format!("a {foreign}"), FOREIGN_FILE);
        apply(hoster, "apply", "a=/a/ c=/a/").expect("a shared keyspace");
        restore(hoster, &format!("c {own}"));

        let forced = format!("tenant restore a {foreign} --yes --force");
        let output = hoster.etcdctl("root").run(&words(&forced), "");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && said.contains("because of --force"), "{said}");
    });
}

#[test]
fn a_new_tenant_gets_no_lease_of_its_predecessor() {
    with_hoster(|hoster| {
        let earlier = hoster.client("a");
        for id in [1, 2] {
            earlier.grant(id, 9000).expect("a lease");
        }
        earlier.put_leased("kept", "", 2).expect("a put");
        as_root(hoster, "tenant delete a --yes");
        as_root(hoster, "user add c:c");
        apply(hoster, "apply --force", "c=/a/").expect("forced");
        assert!(hoster.client("c").leases().expect("a list").is_empty());
        assert_eq!(hoster.client("root").leases().expect("a list"), [2]);
    });
}

#[test]
fn a_restore_of_two_keys_leaves_the_tenants_watchers_below_the_floor() {
    with_hoster(|hoster| {
        let tenant = hoster.client("a");
        tenant.put("deleted", "").expect("a put");
        let source = own_snapshot(hoster, "a");
        tenant.delete_prefix("deleted").expect("a deletion");
        tenant.put("k", "later").expect("a put");
        let resumed_at = revision(&tenant) + 1;
        restore(hoster, &format!("a {source}"));
        let keyspaces = hoster.client("root").tenant_list().expect("a list").keyspaces;
        assert!(keyspaces[0].floor > resumed_at, "{keyspaces:?}");
    });
}

#[test]
fn the_snapshots_from_the_time_of_a_predecessor_with_the_same_name_need_force() {
    with_hoster(|hoster| {
        let own = own_snapshot(hoster, "a");
        let whole = format!("--from-snapshot={} --prefix=", hoster.save("root"));
        as_root(hoster, "tenant delete a --delete-keys --yes");
        apply(hoster, "apply", "a=/a/").expect("a new tenant");
        for source in [own, whole] {
            assert_refused(hoster, &format!("a {source}"), FOREIGN_FILE);
        }
    });
}

#[test]
fn a_restore_writes_nothing_for_the_successor_of_its_tenant() {
    with_hoster(|hoster| {
        let (mut process, _) = stalled_restore(hoster, &lose_large_keys(hoster));
        process.pause();
        hoster.limit(pb::PrefixLimit::default());
        as_root(hoster, "tenant delete a --delete-keys --yes");
        as_root(hoster, "user add c:c");
        apply(hoster, "apply", "c=/a/").expect("a new tenant");
        process.signal(Signal::CONT);
        assert!(!process.wait_for_exit().success());
        process.wait_for_line("the keyspace was removed");
        assert!(contents(&hoster.client("c")).is_empty());
    });
}

#[test]
fn an_interrupted_migration_is_finished_also_after_its_user_has_got_the_keyspace() {
    with_hoster(|hoster| {
        let source = own_snapshot(hoster, "a");
        let closure = pb::KeyspaceClosure { user: "c".to_owned(), ..Default::default() };
        let action = Some(pb::tenant_keyspace_request::Action::Close(closure));
        let request = pb::TenantKeyspaceRequest { prefix: "/c/".to_owned(), action };
        hoster.client("root").tenant_keyspace(request).expect("a closure");
        apply(hoster, "apply", "c=/c/").expect("it is reserved for this user");
        restore(hoster, &format!("c {source} --keyspace=/c/"));
    });
}
