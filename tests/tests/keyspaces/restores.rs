//! `etcdctl tenant restore`, and the commands that read the past as a tenant or with `--tenant`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use etcd_proto::etcdserverpb as pb;
use etcd_tests::backup::Archive;
use etcd_tests::operator::{bootstrap, succeed};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Client, Etcdctl, Fixture, Process, Signal};
use tonic::Code;

use super::snapshots::{Hoster, all_keys, fill, revision};

const CLOSED: &str = "etcdserver: the keyspace is closed for a restore";

pub(super) fn contents(client: &Client) -> BTreeMap<Bytes, Bytes> {
    all_keys(client).into_iter().map(|kv| (kv.key, kv.value)).collect()
}

fn lease_of(client: &Client, key: &str) -> i64 {
    client.get_prefix(key).expect("a range")[0].lease
}

/// Writes a key of root, and returns a flag for the time of that write.
pub(super) fn mark_time(hoster: &Hoster) -> String {
    hoster.client("root").put("mark", "").expect("a put");
    let history = hoster.etcdctl("root").succeed(&["history", "mark"]);
    let last = history.lines().last().expect("a change");
    format!("--to={}", last.split(", ").nth(1).expect("a time"))
}

pub(super) fn words(text: &str) -> Vec<&str> {
    text.split(' ').collect()
}

pub(super) fn restore(hoster: &Hoster, arguments: &str) -> String {
    hoster.etcdctl("root").succeed(&words(&format!("tenant restore --yes {arguments}")))
}

/// Also checks that the restore has written no key, and has left the keyspaces as they were.
#[track_caller]
pub(super) fn assert_refused(hoster: &Hoster, arguments: &str, reason: &str) {
    let root = hoster.client("root");
    let state = || (revision(&root), root.tenant_list().expect("a list").keyspaces);
    let before = state();
    let said = hoster.etcdctl("root").fail(&words(&format!("tenant restore --yes {arguments}")));
    assert!(said.contains(reason), "{said}");
    assert_eq!(state(), before);
}

/// The snapshot of a separate server, which `write` has filled. Returns its path.
fn foreign_snapshot(hoster: &Hoster, flags: &[&str], write: impl FnOnce(&Client)) -> String {
    let fixture = Fixture::new();
    let member = fixture.start(flags);
    write(&member.client());
    let file = hoster.fixture.home().join("foreign.db");
    member.client().save_snapshot(&file).expect("a snapshot");
    file.display().to_string()
}

fn compact(client: &Client) {
    let request = pb::CompactionRequest { revision: revision(client), physical: false };
    client.compact(request).expect("a compaction");
}

#[test]
fn a_tenant_goes_back_to_a_time_while_its_neighbour_writes() {
    if !server_is_ours() {
        return;
    }
    let hoster = Hoster::start();
    let [tenant, neighbour] = ["a", "b"].map(|user| hoster.client(user));
    fill(&tenant, 60, "k8s:enc:aescbc:v1:key:");
    for (key, id) in [("kept-lease", 1), ("revoked-lease", 2)] {
        tenant.grant(id, 1000).expect("a lease");
        tenant.put_leased(key, "held", id).expect("a put");
    }
    tenant.put("compact_rev_key", "1").expect("a put");
    let unchanged = tenant.put("unchanged", "").expect("a put");
    let mut expected = contents(&tenant);
    let time = mark_time(&hoster);
    tenant.delete_prefix("/registry/1").expect("a deletion");
    fill(&tenant, 2, "changed");
    tenant.revoke(2).expect("a revocation");
    tenant.put("added", "").expect("a put");
    tenant.put("compact_rev_key", "2").expect("a put");
    expected.insert("compact_rev_key".into(), "2".into());
    compact(&tenant);
    let seen = tenant.put("added", "again").expect("a put");

    let plan = restore(&hoster, &format!("a {time} --dry-run"));
    assert!(plan.contains("639 to restore, 201 to overwrite, 1 to delete"), "{plan}");
    assert_eq!(revision(&tenant), seen);
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Relaxed) {
                neighbour.put("unchanged", "neighbour").expect("no call of another tenant fails");
            }
        });
        let output = hoster.etcdctl("root").run(&["tenant", "restore", "a", &time, "--yes"], "");
        is_done.store(true, Relaxed);
        assert!(output.status.success(), "{output:?}");
    });

    assert!(contents(&tenant) == expected);
    assert_eq!(tenant.get_prefix("unchanged").expect("a range")[0].mod_revision, unchanged);
    let leases = ["kept-lease", "revoked-lease"].map(|key| lease_of(&tenant, key));
    let granted = leases.map(|id| tenant.time_to_live(id).expect("a lease").granted_ttl);
    assert_eq!(granted, [1000, 60]);
    assert_eq!(tenant.keep_alive(1).expect("an answer"), 0, "the holder learns of its loss");
    let at_seen = pb::RangeRequest { key: "k".into(), revision: seen, ..Default::default() };
    assert_eq!(tenant.range(at_seen.clone()).expect_err("compacted").code, Code::OutOfRange);
    neighbour.range(at_seen).expect("the neighbour keeps its history");
}

#[test]
fn a_tenant_goes_back_to_a_time_that_only_the_archive_has() {
    if !server_is_ours() {
        return;
    }
    let mut archive = None;
    let hoster = Hoster::start_with(|member, home| {
        archive.insert(Archive::in_directory(&home.join("archive"))).configure(member, "10ms");
    });
    let archive = archive.expect("an archive");
    archive.wait_for(1);
    let tenant = hoster.client("a");
    fill(&tenant, 3, "first");
    fill(&tenant, 1, "second");
    tenant.delete_prefix("/registry/7").expect("a deletion");
    let expected = contents(&tenant);
    let time = mark_time(&hoster);
    tenant.delete_prefix("/registry/").expect("a deletion");
    archive.wait_for(revision(&tenant));
    compact(&hoster.client("root"));
    restore(&hoster, &format!("a {time}"));
    assert!(contents(&tenant) == expected);
}

/// Starts a restore that the tenant's rate holds up after it has closed the keyspace. Returns it with its command.
pub(super) fn stalled_restore(hoster: &Hoster, source: &str) -> (Process, String) {
    hoster.limit(pb::PrefixLimit { bytes_per_second: 100, ..Default::default() });
    let command = format!("tenant restore a --yes {source}");
    let process = hoster.etcdctl("root").spawn(&words(&command));
    let line = process.wait_for_line("is closed. If this is interrupted");
    process.wait_for_line("waiting to repeat");
    (process, line.split_once(" etcdctl ").expect("a command").1.to_owned())
}

/// The tenant `a` has lost two large keys. Returns the arguments that bring them back.
pub(super) fn lose_large_keys(hoster: &Hoster) -> String {
    let tenant = hoster.client("a");
    for key in ["one", "two"] {
        tenant.put(key, &"v".repeat(400_000)).expect("a put");
    }
    let file = hoster.save("a");
    tenant.delete_prefix("o").and_then(|_| tenant.delete_prefix("t")).expect("two deletions");
    format!("--from-snapshot={file} --prefix=")
}

#[test]
fn an_interrupted_restore_leaves_the_keyspace_closed_until_it_is_finished() {
    if !server_is_ours() {
        return;
    }
    let hoster = Hoster::start();
    let (mut process, command) = stalled_restore(&hoster, &lose_large_keys(&hoster));
    process.signal(Signal::TERM);
    assert_eq!(process.wait_for_exit().code(), Some(5));
    process.wait_for_line("stays closed");
    hoster.limit(pb::PrefixLimit::default());

    let tenant = hoster.client("a");
    assert_eq!(tenant.get_prefix("one").expect_err("closed").message, CLOSED);
    let file = hoster.fixture.home().join("closed.db");
    assert_eq!(tenant.save_snapshot(&file).expect_err("closed").message, CLOSED);
    tenant.status().expect("the status needs no keys");
    hoster.etcdctl("root").succeed(&words(&command.replace("''", "")));
    assert_eq!(contents(&tenant).len(), 2);
}

#[test]
fn a_restore_that_another_has_overtaken_changes_nothing() {
    if !server_is_ours() {
        return;
    }
    let hoster = Hoster::start();
    let source = lose_large_keys(&hoster);
    let (mut first, _) = stalled_restore(&hoster, &source);
    first.pause();
    hoster.limit(pb::PrefixLimit::default());
    restore(&hoster, &format!("a {source}"));
    let tenant = hoster.client("a");
    tenant.put("one", "later").expect("the keyspace is open");
    // The first restore has planned to write this key if it is absent.
    tenant.delete_prefix("two").expect("a deletion");
    first.signal(Signal::CONT);
    assert!(!first.wait_for_exit().success());
    first.wait_for_line("another restore of this keyspace has begun");
    assert_eq!(Vec::from_iter(contents(&tenant).into_values()), ["later"]);
}

#[test]
fn a_key_whose_new_lease_ends_during_the_restore_does_not_keep_its_later_value() {
    if !server_is_ours() {
        return;
    }
    let hoster = Hoster::start();
    let [tenant, root] = ["a", "root"].map(|user| hoster.client(user));
    tenant.grant(1, 1000).expect("a lease");
    tenant.put("plain", "").expect("a put");
    for number in 100..300 {
        tenant.put_leased(&format!("leased/{number}"), &"v".repeat(1000), 1).expect("a put");
    }
    let source = format!("--from-snapshot={} --prefix=", hoster.save("a"));
    tenant.delete_prefix("leased/").expect("a deletion");
    tenant.put("leased/299", "later").expect("a put");
    // At this rate the restore reaches that key after more than three minutes.
    hoster.limit(pb::PrefixLimit { bytes_per_second: 1000, ..Default::default() });
    let command = format!("tenant restore a --yes {source}");
    let mut process = hoster.etcdctl("root").spawn(&words(&command));
    let new_lease = eventually("the new lease", || {
        root.leases().expect("a list").into_iter().find(|id| *id != 1)
    });
    root.revoke(new_lease).expect("a revocation");
    hoster.limit(pb::PrefixLimit::default());
    assert!(process.wait_for_exit().success(), "{:?}", process.lines());
    assert_eq!(Vec::from_iter(contents(&tenant).into_keys()), ["plain"]);
}

#[test]
fn a_control_plane_migrates_with_its_prefix_and_leases_and_sees_no_revision_fall() {
    if !server_is_ours() {
        return;
    }
    let hoster = Hoster::start();
    let mut expected = BTreeMap::new();
    let mut source_revision = 0;
    let file = foreign_snapshot(&hoster, &[], |client| {
        fill(client, 5, "replaced");
        fill(client, 5, "k8s:enc:aescbc:v1:key:");
        client.delete_prefix("/registry/2").expect("a deletion");
        client.grant(7, 900).expect("a lease");
        client.put_leased("/registry/event", "", 7).expect("a put");
        expected = contents(client);
        source_revision = client.put("/registry-other/secret", "").expect("a put");
    });
    let neighbour = hoster.client("b");
    neighbour.grant(7, 1000).expect("a lease with the same id");
    neighbour.put_leased("lock", "", 7).expect("a put");

    let source = format!("--from-snapshot={file} --prefix=/registry/");
    assert_refused(&hoster, &format!("c {source}"), "--keyspace names a new one");
    assert_refused(&hoster, &format!("c {source} --keyspace=/b/"), "keyspace \"/b/\" of the user");
    assert_refused(&hoster, &format!("a {source} --keyspace=/c/"), "leave out --keyspace");
    assert_refused(&hoster, &format!("c {source} --keyspace=/c/"), "all watchers of the cluster");
    restore(&hoster, &format!("c {source} --keyspace=/c/ --force"));
    let users = "users: {c: {keyspace: /c/}}";
    hoster.client("root").add_user("c", "c").expect("a user");
    assert!(hoster.etcdctl("root").run(&["tenant", "apply", "-"], users).status.success());

    let tenant = hoster.client("c");
    assert!(contents(&tenant) == expected);
    assert!(all_keys(&tenant).iter().all(|kv| kv.mod_revision > source_revision));
    let lease = tenant.time_to_live(lease_of(&tenant, "/registry/event")).expect("a lease");
    assert_eq!(lease.granted_ttl, 900);
    assert_eq!(neighbour.keep_alive(7).expect("a renewal"), 1000);
    assert_eq!(neighbour.get_prefix("lock").expect("a range").len(), 1);

    // The next one needs no bump, and leaves the keys outside its prefix.
    let other = hoster.client("a");
    other.put("outside", "").expect("a put");
    other.put("/registry/inside", "").expect("a put");
    let wide = format!("a --from-snapshot={file} --prefix=/registry");
    assert_refused(&hoster, &wide, "also matches \"/registry-other/secret\"");
    assert_refused(&hoster, &format!("a {source}"), "not from the present keyspace");
    restore(&hoster, &format!("a {source} --force"));
    expected.insert("outside".into(), Bytes::new());
    assert!(contents(&other) == expected);
}

#[test]
fn an_empty_cluster_is_bumped_unasked_but_not_beyond_the_clock() {
    if !server_is_ours() {
        return;
    }
    let hoster = Hoster::start();
    let file = foreign_snapshot(&hoster, &[], |client| fill(client, 2, ""));
    let fixture = Fixture::new();
    let mut far = fixture.member(&[]);
    let bump = "--bump-revision=9000000000000000000 --mark-compacted";
    succeed(&mut bootstrap(&format!("snapshot restore {file} {bump}"), &far));
    let far_file = fixture.home().join("far.db");
    far.start_serving().save_snapshot(&far_file).expect("a snapshot");
    let beyond = format!("a --from-snapshot={} --prefix= --force", far_file.display());
    assert_refused(&hoster, &beyond, "beyond the clock");
    restore(&hoster, &format!("c --from-snapshot={file} --prefix= --keyspace=/c/"));
    assert!(revision(&hoster.client("a")) > 1_000_000);
}

#[test]
fn a_snapshot_of_the_whole_cluster_restores_one_tenant() {
    if !server_is_ours() {
        return;
    }
    let hoster = Hoster::start();
    let [tenant, neighbour] = ["a", "b"].map(|user| hoster.client(user));
    fill(&tenant, 1, "own");
    fill(&neighbour, 2, "neighbour");
    let expected = contents(&tenant);
    let source = format!("--from-snapshot={} --prefix=", hoster.save("root"));
    fill(&tenant, 3, "later");
    assert_refused(&hoster, &format!("c {source} --keyspace=/c/"), "is the keyspace of the user");
    restore(&hoster, &format!("a {source}"));
    assert!(contents(&tenant) == expected);
}

#[test]
fn a_restore_that_cannot_succeed_does_not_close_the_keyspace() {
    if !server_is_ours() {
        return;
    }
    let hoster = Hoster::start();
    let empty = mark_time(&hoster);
    fill(&hoster.client("a"), 5, "");
    assert_refused(&hoster, &format!("a {empty} --force"), "the source has no such keys");
    assert_refused(&hoster, &format!("nobody {empty}"), "no user \"nobody\" with a keyspace");
    assert_refused(&hoster, &format!("a {empty} --prefix=/"), "cannot be set at the same time");

    let file = foreign_snapshot(&hoster, &["--max-request-bytes=3000000"], |client| {
        client.put("/large/key", &"v".repeat(1_700_000)).expect("a put");
        fill(client, 2, "");
    });
    let source = format!("a --force --from-snapshot={file}");
    assert_refused(&hoster, &source, "needs --prefix");
    assert_refused(&hoster, &format!("{source} --prefix=/mistyped/"), "has no such keys");
    assert_refused(&hoster, &format!("{source} --prefix=/large/"), "too large for a request");
    hoster.limit(pb::PrefixLimit { max_bytes: 200_000, ..Default::default() });
    assert_refused(&hoster, &format!("{source} --prefix=/large/"), "max-bytes of the prefix");
}

#[test]
fn a_full_keyspace_is_restored_with_more_values_than_etcdctl_holds_in_memory() {
    if !server_is_ours() {
        return;
    }
    let hoster = Hoster::start();
    let tenant = hoster.client("a");
    let write = |start: &str| {
        for number in 0..20 {
            let value = format!("{start}{number:02}").repeat(333_333);
            tenant.put(&format!("{start}{number:02}"), &value).expect("a put");
        }
    };
    hoster.limit(pb::PrefixLimit { max_bytes: 20_001_000, max_keys: 20, ..Default::default() });
    write("a");
    let time = mark_time(&hoster);
    tenant.delete_prefix("a").expect("a deletion");
    write("z");
    restore(&hoster, &format!("a {time}"));
    for number in 0..20 {
        let key = format!("a{number:02}");
        assert!(tenant.get_prefix(&key).expect("a range")[0].value == key.repeat(333_333));
    }
}

fn config_map(color: &str) -> String {
    let metadata = r#""metadata":{"name":"c","namespace":"default","uid":"1"}"#;
    format!(r#"{{"apiVersion":"v1","kind":"ConfigMap",{metadata},"data":{{"color":"{color}"}}}}"#)
}

#[test]
fn a_tenant_reads_its_past_down_to_its_floor_and_root_further() {
    if !server_is_ours() {
        return;
    }
    const KEY: &str = "/registry/configmaps/default/c";
    let hoster = Hoster::start();
    let [tenant, neighbour] = ["a", "b"].map(|user| hoster.client(user));
    let namespace = r#"{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"default"}}"#;
    tenant.put("/registry/namespaces/default", namespace).expect("a put");
    let red = tenant.put(KEY, &config_map("red")).expect("a put");
    let green = tenant.put(KEY, &config_map("green")).expect("a put");
    compact(&tenant);
    tenant.put(KEY, &config_map("blue")).expect("a put");
    neighbour.put(KEY, &config_map("neighbour")).expect("a put");
    let [own, root] = ["a", "root"].map(|user| hoster.etcdctl(user));
    let run = |etcdctl: &Etcdctl, command: &str| {
        let output = etcdctl.succeed(&words(command));
        assert!(!output.contains("/a/") && !output.contains("neighbour"), "{command}: {output}");
        output
    };

    for command in ["export --prefix /registry/", "kube get cm/c"] {
        assert!(run(&own, &format!("{command} --rev={green}")).contains("green"));
        assert!(own.fail(&words(&format!("{command} --rev={red}"))).contains("compacted"));
        assert!(run(&root, &format!("{command} --rev={red} --tenant=a")).contains("red"));
    }
    let history = run(&own, "kube history cm/c");
    assert!(history.contains("blue") && !history.contains("color: red"), "{history}");
    assert!(run(&root, "kube history cm/c --tenant=a").contains("color: red"));
    assert!(run(&root, "history --prefix /registry/ --tenant=a").contains(KEY));
    assert!(run(&own, "du").contains("/registry/configmaps/"));
    assert!(run(&root, "du --tenant=a").contains("/registry/configmaps/"));

    let value = || contents(&tenant)[KEY.as_bytes()].clone();
    let undo = format!("undo --prefix /registry/ --yes --to-revision={red}");
    assert!(own.fail(&words(&undo)).contains("compacted"));
    let printed = run(&root, &format!("{undo} --tenant=a"));
    assert_eq!(value(), config_map("red"));
    run(
        &root,
        &format!("{} --yes", printed.trim_end().split_once(" etcdctl ").expect("a command").1),
    );
    assert_eq!(value(), config_map("blue"));
    // The quota has no room for a second copy, and needs none.
    hoster.limit(pb::PrefixLimit { max_bytes: 300, ..Default::default() });
    run(&own, &format!("kube undo cm/c --yes --to-revision={green}"));
    assert_eq!(value(), config_map("green"));
    tenant.delete_prefix(KEY).expect("a deletion");
    run(&root, "kube undo cm/c --yes --tenant=a");
    assert_eq!(value(), config_map("green"));

    assert!(own.fail(&words("du --tenant=b")).contains("not root"));
    let from_file = words("export --prefix / --tenant=a --from-snapshot=a.db");
    assert!(root.fail(&from_file).contains("cannot be set at the same time"));
}
