//! Restores of the whole cluster before and after those of one tenant.

use etcd_proto::etcdserverpb as pb;
use etcd_proto::etcdserverpb::tenant_keyspace_request::Action;
use etcd_tests::keyspaces::FLAGS;
use etcd_tests::process::server_is_ours;
use etcd_tests::{Fixture, Member, Signal};

use super::{
    add_tenant, assert_closed, assert_has, change, enable_auth, login, ok, run, save_snapshot,
    with_archive, with_restored,
};
use crate::in_place::terminal::paste;

/// The time of the last change of a real key.
fn time_of(member: &Member, key: &str) -> String {
    let history = ok(member, "root", &format!("history {key}"));
    let last = history.lines().last().expect("a change");
    last.split(", ").nth(1).expect("a time").to_owned()
}

#[test]
fn a_restored_keyspace_is_open_only_for_the_tenant_that_had_it() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let (member, archive) = with_archive(&fixture);
    enable_auth(&member);
    add_tenant(&member, "ann", "/a/");
    ok(&member, "ann", "put secret earlier");
    let [earlier, own] = ["earlier", "own"].map(|it| format!("{}/{it}", fixture.home().display()));
    ok(&member, "ann", &format!("snapshot save {earlier}"));
    let migration = format!("--from-snapshot={earlier} --prefix= --keyspace=/b/");
    ok(&member, "root", &format!("tenant restore bob --yes {migration}"));
    let revision = login(&member, "root").put("mark", "").expect("a put");
    add_tenant(&member, "bob", "/b/");
    ok(&member, "root", "tenant delete ann --delete-keys --yes");
    add_tenant(&member, "ann", "/a/");
    archive.wait_for(login(&member, "ann").put("k", "own").expect("a put"));
    ok(&member, "ann", &format!("snapshot save {own}"));

    let flag = format!("--to-revision={revision}");
    let restore = |it: &Member| drop(archive.restore(it, &[&flag]).expect("a restore"));
    with_restored(restore, |restored| {
        assert_eq!(ok(restored, "bob", "get secret"), "secret\nearlier\n");
        assert_closed(restored, "ann");
        let command = format!("tenant restore ann --yes --from-snapshot={own} --prefix=");
        assert_has(run(restored, "root", &format!("{command}k"), ""), "may be another tenant's");
        ok(restored, "root", &command);
        assert_eq!(ok(restored, "ann", "get a z"), "k\nown\n");
    });
}

#[test]
fn a_tenant_moves_into_its_keyspace_again_after_a_restore_to_before_its_move() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let (member, archive) = with_archive(&fixture);
    enable_auth(&member);
    let revision = login(&member, "root").put("/old/k", "moved").expect("a put");
    let move_from = |member: &Member, flags| {
        let source = format!("--from-snapshot={}", save_snapshot(member, fixture.home()));
        run(member, "root", &format!("tenant restore ann --yes {source} {flags}"), "")
    };
    login(&member, "root").put("later", "").expect("a put");
    move_from(&member, "--prefix=/old/ --keyspace=/a/").expect("a move");
    add_tenant(&member, "ann", "/a/");
    archive.wait_for(login(&member, "ann").put("k", "").expect("a put"));

    let flag = format!("--to-revision={revision}");
    let restore = |it: &Member| drop(archive.restore(it, &[&flag]).expect("a restore"));
    with_restored(restore, |restored| {
        assert_has(move_from(restored, "--prefix= --force"), "has no such keys");
        assert_has(move_from(restored, "--prefix=/old/"), "may be another tenant's");
        move_from(restored, "--prefix=/old/ --force").expect("a move");
        assert_eq!(ok(restored, "ann", "get / z"), "/old/k\nmoved\n");
    });
}

#[test]
fn the_printed_commands_open_a_keyspace_that_a_restore_of_the_cluster_has_left_closed() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let (mut member, archive) = with_archive(&fixture);
    enable_auth(&member);
    add_tenant(&member, "ann", "/a/");
    ok(&member, "ann", "put k good");
    let time = time_of(&member, "/a/k");
    ok(&member, "ann", "put k bad");
    change(&member, "/a/", Action::Close(pb::KeyspaceClosure::default()));
    archive.wait_for(login(&member, "root").put("/a/half", "").expect("a put"));
    member.stop(Signal::TERM);
    let said = paste(&member, "etcdutl member restore --to-revision=4").expect("a restore");
    assert!(said.contains("will be closed"), "{said}");
    member.start_serving();
    archive.wait_for(login(&member, "root").put("later", "").expect("a put"));

    let save = "etcdutl backup restore URL --to-time TIME --bump-revision 0 --to-snapshot FILE";
    let restore = "etcdctl tenant restore ann --from-snapshot FILE --prefix ''";
    for command in ["doctor --interval=10ms", &format!("tenant restore ann --to={time}")] {
        let said = run(&member, "root", command, "").expect_err(command);
        assert!(said.contains(save) && said.contains(restore), "{said}");
    }
    let file = format!("{}/earlier", fixture.home().display());
    let flags = ["restore", "--to-time", &time, "--bump-revision", "0", "--to-snapshot", &file];
    archive.run(&flags).expect("a snapshot");
    ok(&member, "root", &format!("tenant restore ann --yes --from-snapshot={file} --prefix="));
    assert_eq!(ok(&member, "ann", "get a z"), "k\ngood\n");
}

#[test]
fn restores_of_a_tenant_and_of_the_cluster_do_not_hinder_each_other() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = fixture.start(&FLAGS);
    enable_auth(&member);
    add_tenant(&member, "ann", "/a/");
    ok(&member, "ann", "put k good");
    let snapshot = save_snapshot(&member, fixture.home());
    ok(&member, "root", &format!("tenant restore ann --yes --from-snapshot={snapshot} --prefix="));
    member.stop(Signal::TERM);
    paste(&member, &format!("etcdutl member restore {snapshot}")).expect("no user has changed");
    member.start_serving();

    // The login is an entry, so the cluster is older than this age. Nothing has been written since its restore.
    login(&member, "root");
    ok(&member, "root", "tenant restore ann --dry-run --to=1ms");
}
