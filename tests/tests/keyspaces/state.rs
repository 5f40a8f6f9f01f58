//! Keyspaces and their floors outlast restarts, snapshots and restores, and no restore shows a tenant an empty store.

mod bump;
mod doctor;
mod recoveries;

use std::path::Path;

use etcd_proto::etcdserverpb as pb;
use etcd_tests::backup::Archive;
use etcd_tests::keyspaces::FLAGS;
use etcd_tests::operator::{
    assert_fails, bootstrap, command, etcdutl, lone_member, serve, succeed,
};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{
    Cluster, ClusterConfig, Etcdctl, Etcdutl, Fixture, Member, Release, Scrape, Signal,
};
use pb::tenant_keyspace_request::Action;

use crate::in_place::terminal::paste;

const CLOSED: &str = "the keyspace is closed";

/// Runs etcdctl as a user whose password is its name. Returns its output, or all that it has printed if it fails.
fn run(member: &Member, user: &str, words: &str, input: &str) -> Result<String, String> {
    let etcdctl = Etcdctl::ours().with_endpoints(&[&member.client_url]).with_user(user, user);
    let output = etcdctl.run(&Vec::from_iter(words.split(' ')), input);
    let [out, error] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    if output.status.success() { Ok(out.into()) } else { Err(format!("{out}{error}")) }
}

#[track_caller]
fn ok(member: &Member, user: &str, words: &str) -> String {
    run(member, user, words, "").expect(words)
}

fn login(member: &Member, user: &str) -> etcd_tests::Client {
    member.client().login(user, user).expect("a login")
}

#[track_caller]
fn assert_has(outcome: Result<String, String>, part: &str) {
    let said = outcome.expect_err(part);
    assert!(said.contains(part), "{part} in {said}");
}

/// etcdctl must ask only once. If it went on until its deadline, it would report that instead of the reason.
#[track_caller]
fn assert_closed(member: &Member, user: &str) {
    let ranges = || {
        let scrape = Scrape::of(&member.client_url);
        let started = scrape.with_prefix(r#"grpc_server_started_total{grpc_method="Range","#);
        started.map(|(_, count)| count as u64).sum::<u64>()
    };
    let before = ranges();
    assert_has(run(member, user, "get k", ""), CLOSED);
    assert_eq!(ranges(), before + 1);
}

fn enable_auth(member: &Member) {
    let client = member.client();
    client.add_user("root", "root").expect("a user");
    client.grant_role("root", "root").expect("a role");
    client.enable_auth().expect("authentication");
}

fn apply(member: &Member, user: &str, prefix: &str) -> Result<String, String> {
    run(member, "root", "tenant apply -", &format!("users: {{{user}: {{keyspace: {prefix}}}}}"))
}

fn add_tenant(member: &Member, user: &str, prefix: &str) {
    ok(member, "root", &format!("user add {user}:{user}"));
    apply(member, user, prefix).expect("a keyspace");
}

fn change(member: &Member, prefix: &str, action: Action) {
    let request = pb::TenantKeyspaceRequest { prefix: prefix.to_owned(), action: Some(action) };
    login(member, "root").tenant_keyspace(request).expect("a change");
}

/// Gives ann a leased key, and the floor 3. The keyspace of bob is closed. The last revision is 4.
fn fill(member: &Member) {
    enable_auth(member);
    add_tenant(member, "ann", "/a/");
    add_tenant(member, "bob", "/b/");
    change(member, "/b/", Action::Close(pb::KeyspaceClosure::default()));
    let ann = login(member, "ann");
    let lease = ann.grant(0, 3600).expect("a lease");
    for value in ["old", "new"] {
        ann.put_leased("k", value, lease).expect("a put");
    }
    ok(member, "ann", "compact 3");
    ann.put("last", "").expect("a put");
}

#[track_caller]
fn assert_filled(member: &Member) {
    let ann = login(member, "ann");
    let [kv] = &ann.get_prefix("k").expect("a range")[..] else { panic!("ann has one such key") };
    assert_eq!([&kv.key, &kv.value], ["k", "new"]);
    assert_eq!(ann.leases().expect("her leases"), [kv.lease]);
    assert_has(run(member, "ann", "get k --rev=2", ""), "compacted");
    assert_closed(member, "bob");
}

fn with_archive(fixture: &Fixture) -> (Member, Archive) {
    let archive = Archive::in_directory(&fixture.home().join("archive"));
    let mut member = fixture.member(&FLAGS);
    archive.configure(&mut member, "10ms");
    member.start_serving();
    archive.wait_for(1);
    (member, archive)
}

/// Starts a new member on what `restore` writes, and passes it to `check`.
fn with_restored(restore: impl FnOnce(&Member), check: impl FnOnce(&Member)) {
    let fixture = Fixture::new();
    let mut member = fixture.member(&FLAGS);
    restore(&member);
    member.start_serving();
    check(&member);
}

fn save_snapshot(member: &Member, directory: &Path) -> String {
    let file = format!("{}/snapshot", directory.display());
    ok(member, "root", &format!("snapshot save {file}"));
    file
}

#[test]
fn keyspaces_outlast_a_restart_and_reach_a_member_in_a_raft_snapshot() {
    if !server_is_ours() {
        return;
    }
    let flags = FLAGS.into_iter().chain(["--snapshot-count=5", "--snapshot-catchup-entries=2"]);
    let mut cluster = Cluster::start(&flags.fold(ClusterConfig::loopback(3), ClusterConfig::flag));
    let leader = cluster.leader();
    let lagging = (leader + 1) % 3;
    cluster.members[leader].client().tenant_upgrade().expect("all members run");
    cluster.members[lagging].stop(Signal::TERM);
    fill(&cluster.members[leader]);
    cluster.members.iter_mut().filter(|it| it.is_started()).for_each(|it| it.stop(Signal::TERM));
    cluster.start_all();
    cluster.members[lagging].process().wait_for_line("applied snapshot");
    cluster.members.iter().for_each(assert_filled);
}

#[test]
fn keyspaces_outlast_each_kind_of_restore() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let (mut member, archive) = with_archive(&fixture);
    fill(&member);
    archive.wait_for(4);
    let snapshot = save_snapshot(&member, fixture.home());
    member.stop(Signal::TERM);
    let [of_archive, salvaged] =
        ["archived", "salvaged"].map(|name| format!("{}/{name}", fixture.home().display()));
    archive.run(&["restore", "--to-snapshot", &of_archive]).expect("a snapshot");
    let salvage = |words| {
        let mut salvage = command(words);
        salvage.arg(&salvaged).arg(&member.data_dir);
        salvage
    };
    assert_fails(&mut salvage("salvage --auth=off --to"), "have keyspaces");
    succeed(&mut salvage("salvage --to"));

    for file in [&snapshot, &of_archive, &salvaged] {
        with_restored(
            |it| drop(succeed(bootstrap("snapshot restore", it).arg(file))),
            assert_filled,
        );
    }
    for flags in [&[][..], &["--bump-revision=0"]] {
        with_restored(|it| drop(archive.restore(it, flags).expect("a restore")), assert_filled);
    }
    paste(&member, &format!("etcdutl member restore {snapshot}")).expect("a restore in place");
    member.start_serving();
    assert_filled(&member);
}

#[test]
fn a_restore_to_before_a_tenant_got_its_keyspace_leaves_it_closed() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let (member, archive) = with_archive(&fixture);
    member.client().put("before authentication", "").expect("a put");
    enable_auth(&member);
    add_tenant(&member, "ann", "/a/");
    add_tenant(&member, "earlier", "/b/");
    for user in ["ann", "earlier"] {
        ok(&member, user, &format!("put k {user}"));
    }
    ok(&member, "root", "tenant delete earlier --delete-keys --yes");
    add_tenant(&member, "bob", "/b/");
    archive.wait_for(login(&member, "bob").put("k", "bob").expect("a put"));

    let archive = &archive;
    let to = |flag| move |it: &Member| drop(archive.restore(it, &[flag]).expect("a restore"));
    with_restored(to("--to-revision=4"), |restored| {
        assert_eq!(ok(restored, "ann", "get k"), "k\nann\n");
        assert_closed(restored, "bob");
    });
    with_restored(to("--to-revision=2"), |restored| {
        assert_closed(restored, "ann");
        assert_has(run(restored, "root", "doctor --interval=10ms -w=json", ""), "keyspace-missing");
        assert_has(apply(restored, "ann", "/a/"), "Doubt: keyspace /a/ of user ann is missing");
        run(restored, "root", "tenant apply - --force", "users: {ann: {keyspace: /a/}}")
            .expect("an empty keyspace");
        assert_eq!(ok(restored, "ann", "get k"), "");
    });
}

#[test]
fn etcd_denies_a_tenant_all_keys_of_a_restored_snapshot() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&FLAGS);
    fill(&member);
    let file = save_snapshot(&member, fixture.home());
    let other = Fixture::new();
    let mut etcd = other.member(&[]);
    etcd.program = Some(Release::V3_7.server());
    let flags = ["--data-dir", "--name", "--initial-cluster", "--initial-advertise-peer-urls"];
    let flags = flags.map(|flag| [flag, etcd.flag(flag)]);
    Etcdutl::newest().succeed(&[&["snapshot", "restore", &file], flags.as_flattened()].concat());
    etcd.start_serving();
    assert_eq!(ok(&etcd, "root", "get /a/k"), "/a/k\nnew\n");
    for words in ["get k", "get /a/k", "put k value"] {
        assert_has(run(&etcd, "ann", words, ""), "permission denied");
    }
}

#[test]
fn no_rollback_to_etcd_is_made_while_a_keyspace_exists() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    member.arguments.extend(FLAGS.map(str::to_owned));
    serve(&mut member, Some(Release::V3_7));
    member.kill();
    serve(&mut member, None);
    enable_auth(&member);
    add_tenant(&member, "ann", "/a/");
    member.kill();
    for words in ["rollback", "rollback --dry-run", "rollback --to-original"] {
        assert_fails(&mut etcdutl(words, &member), "it has keyspaces");
    }
    member.start_serving();
    ok(&member, "root", "tenant delete ann --yes");
    member.kill();
    succeed(&mut etcdutl("rollback", &member));
}

#[test]
fn the_first_keyspace_needs_all_members_and_a_retention() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3).flag(FLAGS[1]));
    for (member, retention) in cluster.members.iter_mut().zip(["10m", "599s", "1h"]) {
        member.set_flag("--auto-compaction-retention", retention);
    }
    cluster.start_all();
    cluster.members[2].stop(Signal::TERM);
    cluster.leader();
    enable_auth(&cluster.members[0]);
    assert_has(apply(&cluster.members[0], "ann", "/a/"), "keyspaces need the new rules");
    cluster.start_all();
    let [long, short, _] = &cluster.members[..] else { panic!("three members") };
    assert_has(apply(short, "ann", "/a/"), "10m or more");
    assert_eq!(ok(long, "root", "user list"), "root\n");

    let root = login(short, "root");
    eventually("the new rules", || root.tenant_upgrade().ok());
    let close = pb::TenantKeyspaceRequest {
        prefix: "/a/".into(),
        action: Some(Action::Close(pb::KeyspaceClosure::default())),
    };
    assert!(root.tenant_keyspace(close).expect_err("the first").message.contains("10m or more"));
    apply(long, "ann", "/a/").expect("the first");
    apply(short, "bob", "/b/").expect("a further one");
    let finding = format!("{} has no periodic retention", short.name);
    assert_has(run(long, "root", "doctor --interval=10ms", ""), &finding);
}
