//! One host decides a restore for all, and each command that it prints can be pasted.

use super::steps::{keys, on, put};
use super::terminal::{command_after, home, paste};
use etcd_tests::backup::Archive;
use etcd_tests::operator::{add_wal_dir, assert_fails, etcdutl, lone_member, succeed};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Etcdctl, Fixture, Member, Release, Signal};
use std::fs;

pub(super) const RESTORE: &str = "etcdutl member restore backup.db";

pub(super) fn save(member: &Member) {
    member.client().save_snapshot(&home(member).join("backup.db")).expect("a snapshot");
}

/// Does on `other` what the restore on `first` has printed.
pub(super) fn follow(printed: &str, first: &Member, other: &Member) -> Result<String, String> {
    if let Some((_, rest)) = printed.split_once("with a copy of ") {
        let file = rest.split(',').next().expect("a name");
        fs::copy(home(first).join(file), home(other).join(file)).expect("a copy");
    }
    paste(other, command_after(printed, ", run:"))
}

/// Runs a restore on the first of two members, and follows it on the other.
pub(super) fn restore_both(cluster: &Cluster, line: &str) {
    let first = paste(&cluster.members[0], line).expect("a restore");
    follow(&first, &cluster.members[0], &cluster.members[1]).expect("a restore");
}

/// How many commands an output offers.
fn commands(printed: &str) -> usize {
    printed.lines().filter(|line| line.starts_with("  etcdutl ")).count()
}

/// The manual's command that takes back the restore that has printed this.
pub(super) fn way_back(printed: &str) -> String {
    assert!(printed.contains("restore-details.md#undo-a-restore"), "{printed}");
    let after = |words| printed.lines().find_map(|line| Some(line.split_once(words)?.1));
    let kept = after("The earlier data are now in ").expect("a directory");
    let members = after(", and the members ").map(|list| format!(" --initial-cluster {list}"));
    format!("etcdutl member restore {kept}{}", members.unwrap_or_default())
}

pub(super) fn pair() -> Cluster {
    Cluster::prepare(&ClusterConfig::loopback(2).default_timeouts())
}

#[track_caller]
fn assert_serve(cluster: &mut Cluster, expected: &str) {
    cluster.start_all();
    cluster.members.iter().for_each(|member| assert_eq!(keys(&member.client()), expected));
}

#[test]
fn no_revision_and_no_token_is_used_twice() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    member.start_serving();
    save(&member);
    member.kill();
    let mut seen = 0;
    let mut write = |member: &mut Member| {
        let revision = member.start_serving().put("k", "").expect("a put");
        assert!(revision > seen, "{revision} after {seen}");
        seen = revision;
        member.kill();
    };
    paste(&member, &format!("{RESTORE} --initial-cluster-token=a")).expect("a restore");
    write(&mut member);
    for token in ["a", "b --bump-revision=9"] {
        let again = paste(&member, &format!("{RESTORE} --initial-cluster-token={token}"));
        assert!(again.expect_err("a refusal of the same restore").contains("has served"));
    }
    // The second time, the data that have served are no longer the member's.
    for _ in 0..2 {
        paste(&member, RESTORE).expect("a restore");
    }
    write(&mut member);
    for (flags, reason) in [
        ("--initial-cluster-token=a --bump-revision=9000000000", "under the token a"),
        ("--initial-cluster-token=b --bump-revision=9", "has served up to revision"),
    ] {
        let refusal = paste(&member, &format!("{RESTORE} {flags}")).expect_err("a refusal");
        assert!(refusal.contains(reason), "{refusal}");
        paste(&member, command_after(&refusal, "For a new restore")).expect("a restore");
    }
    write(&mut member);
}

#[test]
fn a_snapshot_without_any_change_of_a_key_has_the_revision_of_its_cluster() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    member.start_serving();
    save(&member);
    member.kill();
    let printed = paste(&member, &format!("{RESTORE} --bump-revision=9")).expect("a restore");
    assert!(printed.contains("restored revision 1 as revision 10\n"), "{printed}");
    assert!(!printed.contains("another one has more"), "{printed}");
    assert_eq!(member.start_serving().put("k", "").expect("a put"), 11);

    // etcd's restore counts such a snapshot as revision 0, and some members may be restored by it.
    let line =
        "etcdutl snapshot restore backup.db --data-dir=new --bump-revision=9 --mark-compacted";
    let logged = paste(&member, line).expect("a restore");
    assert!(logged.contains(r#""new-latest-revision": 9}"#), "{logged}");
}

#[test]
fn a_restore_is_taken_back_though_the_members_stopped_at_different_revisions() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3).default_timeouts());
    cluster.members.iter_mut().for_each(add_wal_dir);
    cluster.start_all();
    put(&cluster.members[0], "k1");
    save(&cluster.members[0]);
    cluster.members[0].stop(Signal::TERM);
    put(&cluster.members[1], "k2");
    cluster.members.iter_mut().for_each(Member::kill);
    let [behind, ahead, third] = &cluster.members[..] else { unreachable!() };
    let members = cluster.initial_cluster();
    let flags = format!("--bump-revision=9 --initial-cluster={members} --initial-cluster-token=");
    let restored = paste(behind, &format!("{RESTORE} {flags}a")).expect("a restore");
    let kept = behind.data_dir.join("replaced-1");
    assert_fails(&mut on(behind, &format!("restore {} {flags}b", kept.display())), "same state");

    // The wrong host takes it back, and the next one says so.
    let printed = paste(behind, &way_back(&restored)).expect("a restore");
    let warned = follow(&printed, behind, ahead).expect("a restore");
    assert!(warned.contains("another one has more"), "{warned}");
    let printed = paste(ahead, &way_back(&warned)).expect("a restore");
    for other in [behind, third] {
        follow(&printed, ahead, other).expect("a restore");
    }
    assert_serve(&mut cluster, "k1 k2");
}

#[test]
fn a_cluster_that_serves_is_neither_forced_nor_restored() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).tls());
    save(&cluster.members[0]);
    cluster.members[0].stop(Signal::TERM);
    put(&cluster.members[1], "k1");
    let peer = cluster.members[1].peer_url.clone();
    let member = &mut cluster.members[0];
    assert_fails(&mut on(member, "force-new-cluster"), "still has a leader");
    let refusal = paste(member, RESTORE).expect_err("a refusal");

    // At another address, these data are a copy, which takes no members from them.
    let elsewhere = format!("ETCD_INITIAL_ADVERTISE_PEER_URLS=https://127.0.0.1:1 {RESTORE}");
    assert!(paste(member, &elsewhere).expect_err("a refusal").contains("has peers"));
    paste(member, &format!("{elsewhere} --initial-cluster m1=https://127.0.0.1:1"))
        .expect("a rehearsal");

    // The others may have been started by mistake, and joining them would undo the restore.
    assert!(refusal.ends_with("stop all members, and repeat this command\n"), "{refusal}");
    assert_eq!(commands(&refusal), 0, "{refusal}");
    let empty = format!("etcdutl member empty --peer-urls {peer}");
    paste(member, &empty).expect("an empty member");
    assert_eq!(keys(&member.start_serving()), "k1");
}

#[test]
fn only_one_of_two_survivors_is_forced() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = pair();
    cluster.start_all();
    put(&cluster.members[0], "k1");
    cluster.wait_for_same_revision();
    cluster.members.iter_mut().for_each(Member::kill);
    let [first, second] = &mut cluster.members[..] else { unreachable!() };
    succeed(&mut on(first, "force-new-cluster"));
    let client = first.start_serving();
    put(first, "k2");
    let refusal = paste(second, "etcdutl member force-new-cluster").expect_err("a refusal");
    eventually("an addition", || client.add_member(second.advertised_peer_url()).ok());
    paste(second, command_after(&refusal, "etcdctl member add")).expect("an empty member");
    assert_eq!(keys(&second.start_serving()), "k1 k2");
}

#[test]
fn a_restore_is_refused_beside_a_forced_or_a_restored_peer() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = pair();
    cluster.start_all();
    cluster.members.iter().for_each(save);
    cluster.members.iter_mut().for_each(Member::kill);
    let line = format!("{RESTORE} --initial-cluster={}", cluster.initial_cluster());
    let [first, second] = &mut cluster.members[..] else { unreachable!() };
    succeed(&mut on(first, "force-new-cluster"));
    first.start_serving();
    let refusal = paste(second, &line).expect_err("a refusal");
    let reason = format!("still leads a cluster at {}", first.peer_url);
    assert!(refusal.contains(&reason) && !second.data_dir.join("replaced-1").exists(), "{refusal}");
    let printed = paste(second, &format!("{line} --accept-second-cluster")).expect("a restore");
    assert!(command_after(&printed, ", run:").contains("--accept-second-cluster"), "{printed}");

    first.kill();
    serve_alone(first);
    first.start_serving();
    assert!(paste(second, &line).expect_err("a refusal").contains("still leads"));
}

#[test]
fn a_member_is_forced_beside_a_restored_peer_only_if_asked() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = pair();
    cluster.start_all();
    save(&cluster.members[0]);
    cluster.members.iter_mut().for_each(Member::kill);
    serve_alone(&mut cluster.members[0]);
    cluster.members[0].start_serving();
    assert_fails(&mut on(&cluster.members[1], "force-new-cluster"), "--accept-second-cluster");
    succeed(&mut on(&cluster.members[1], "force-new-cluster --accept-second-cluster"));
}

#[test]
fn a_bump_that_is_too_small_is_corrected_by_a_host_that_has_served() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = pair();
    cluster.start_all();
    put(&cluster.members[0], "k1");
    save(&cluster.members[0]);
    put(&cluster.members[1], "k2");
    save(&cluster.members[1]);
    cluster.members.iter_mut().for_each(Member::kill);
    let printed = paste(&cluster.members[0], RESTORE).expect("a restore");
    // It has replaced later writes, and still its only command is that for the other host.
    assert_eq!(commands(&printed), 1, "{printed}");
    let other_file = paste(&cluster.members[1], command_after(&printed, ", run:"));
    assert!(other_file.expect_err("a refusal").contains("copy the file"));
    restore_both(&cluster, RESTORE);
    assert_serve(&mut cluster, "k1");
    let served = cluster.wait_for_same_revision();

    cluster.members.iter_mut().for_each(Member::kill);
    cluster.members[0].delete_data();
    let line = format!("{RESTORE} --bump-revision=1000000000");
    let printed = paste(&cluster.members[0], &line).expect("a restore");
    let refusal =
        follow(&printed, &cluster.members[0], &cluster.members[1]).expect_err("a refusal");
    assert_eq!(commands(&refusal), 1, "{refusal}");
    cluster.members.swap(0, 1);
    restore_both(&cluster, command_after(&refusal, "For a new restore"));
    assert_serve(&mut cluster, "k1");
    assert!(cluster.wait_for_same_revision() > served);
}

#[test]
fn a_snapshot_is_refused_only_if_the_member_has_closed_access_since() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    member.set_flag("--bcrypt-cost", "4");
    member.start_serving().put("k1", "").expect("a put");
    let etcdctl = Etcdctl::ours().with_endpoints(&[&member.client_url]);
    let directory = home(&member);
    for (name, change) in
        [("open", "user add root:secret"), ("old", "auth enable"), ("new", "role add reader")]
    {
        for line in [change, &format!("snapshot save {}/{name}.db", directory.display())] {
            etcdctl.succeed(&Vec::from_iter(line.split(' ').chain(["--user=root:secret"])));
        }
    }
    member.kill();
    let assert_refused = |line: &str, reason: &str| {
        let refusal = paste(&member, line).expect_err("a refusal");
        assert!(refusal.contains(reason) && refusal.contains("--old-users"), "{refusal}");
    };
    assert_refused("etcdutl member restore open.db", "off in this copy");
    assert_refused("etcdutl member restore old.db", "users or roles have changed");

    // The chart's jobs restore beside the data, and know those or the running cluster from variables.
    for known in ["RESTORE_MEMBER_DIR=$ETCD_DATA_DIR", "RESTORE_RUNNING_CLUSTER='2 1000'"] {
        let job = format!("{known} ETCD_DATA_DIR=beside etcdutl member restore old.db");
        assert_refused(&job, "users or roles have changed");
    }
    let job = "RESTORE_MEMBER_DIR=$ETCD_DATA_DIR etcdutl member restore new.db";
    let printed = paste(&member, job).expect("a restore");
    assert!(printed.contains("\nplan: --to-revision=2 --initial-cluster="), "{printed}");

    // An empty, open cluster does not stand in for the data that the restore has replaced.
    fs::remove_dir_all(member.data_dir.join("member")).expect("a directory");
    member.start_serving().put("anew", "").expect("a put");
    member.kill();
    assert!(paste(&member, "etcdutl member restore open.db").is_err());
    paste(&member, "etcdutl member restore open.db --old-users").expect("a restore");
    assert_eq!(keys(&member.start_serving()), "k1");
    member.kill();
    paste(&member, "etcdutl member restore open.db").expect("a restore of what is open already");
}

#[test]
fn a_forced_member_says_that_the_backup_has_more() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
    let archive = Archive::in_directory(&cluster.home.path().join("archive"));
    cluster.members.iter_mut().for_each(|member| archive.configure(member, "10ms"));
    cluster.start_all();
    put(&cluster.members[0], "k1");
    // A member can apply entries before its own log has them, so a kill could lose the last ones.
    cluster.members[0].stop(Signal::TERM);
    put(&cluster.members[1], "k2");
    let timeline = archive.wait_for(3);
    cluster.members[1..].iter_mut().for_each(Member::kill);
    let member = &mut cluster.members[0];
    let printed = paste(member, "etcdutl member force-new-cluster").expect("a forced cluster");
    assert!(printed.contains(&format!("has more. Revision 3: timeline {timeline}")), "{printed}");
    paste(member, "etcdutl member force-new-cluster").expect("a repetition");
    let revision = member.start_serving().put("k3", "").expect("a put");
    assert!(printed.contains(&format!("the revision is now {},", revision - 1)), "{printed}");
    assert_ne!(archive.wait_for(revision), timeline);
}

#[test]
fn a_time_is_enough_also_after_an_earlier_restore() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    let archive = Archive::in_directory(&fixture.home().join("archive"));
    archive.configure(&mut member, "10ms");
    for key in ["k1", "k2"] {
        let client = member.start_serving();
        archive.wait_for(client.put(key, "").expect("a put"));
        let time = chrono::Utc::now().to_rfc3339();
        archive.wait_for(client.put("k3", "").expect("a put"));
        member.stop(Signal::TERM);
        paste(&member, &format!("etcdutl member restore --to-time {time}")).expect("a restore");
    }
    assert_eq!(keys(&member.start_serving()), "k1 k2");
}

#[test]
fn a_restore_keeps_which_etcd_the_data_came_from_and_guesses_none() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = pair();
    cluster.start_all();
    put(&cluster.members[0], "k1");
    save(&cluster.members[0]);
    cluster.members.iter_mut().for_each(|member| member.stop(Signal::TERM));
    succeed(&mut etcdutl("rollback --target-version 3.5", &cluster.members[0]));
    let line = format!(
        "etcdutl member restore {}/backup.db --initial-cluster-token=a --initial-cluster={}",
        home(&cluster.members[0]).display(),
        cluster.initial_cluster()
    );
    for member in &cluster.members {
        // Each host would read its own clock, so each advises the bump of release 0.2.0.
        let refusal = paste(member, &line).expect_err("a refusal");
        assert!(!member.data_dir.join("replaced-1").exists());
        paste(member, command_after(&refusal, "finish that restore")).expect("a restore");
    }
    assert_serve(&mut cluster, "k1");
    cluster.members.iter_mut().for_each(|member| member.stop(Signal::TERM));
    let said = succeed(&mut etcdutl("rollback --dry-run", &cluster.members[0]));
    assert!(said.contains("to etcd 3.5"), "{said}");
    assert_fails(&mut etcdutl("rollback", &cluster.members[1]), "give --target-version");
}

#[test]
fn replaced_data_do_not_stand_in_for_unreadable_ones() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    member.start_serving();
    save(&member);
    member.kill();
    paste(&member, RESTORE).expect("a restore");
    member.start_serving().add_member("http://127.0.0.1:1").expect("an addition");
    eventually("a list of peers", || {
        fs::read(member.data_dir.join("member/peers")).ok().filter(|it| !it.is_empty())
    });
    member.kill();
    let state = member.data_dir.join("member/state");
    fs::remove_dir_all(&state).and_then(|()| fs::create_dir(&state)).expect("an empty state");
    assert!(paste(&member, RESTORE).expect_err("a refusal").contains("has peers"));
    let two = format!("{}={},b=http://127.0.0.1:1", member.name, member.peer_url);
    let printed = paste(&member, &format!("{RESTORE} --initial-cluster={two}")).expect("a restore");
    assert!(!printed.contains("This member had revision"), "{printed}");
    // The unreadable data are replaced now, and the settings still list only this member.
    assert!(paste(&member, RESTORE).expect_err("a refusal").contains("has peers"));
}

#[test]
fn a_blank_host_that_has_joined_asks_for_the_members() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = pair();
    cluster.start_all();
    save(&cluster.members[0]);
    cluster.members.iter_mut().for_each(Member::kill);
    let member = &mut cluster.members[0];
    member.delete_data();
    member.set_flag("--initial-cluster-state", "existing");
    assert!(paste(member, RESTORE).expect_err("a refusal").contains("with --initial-cluster"));
}

#[test]
fn the_way_back_from_a_cluster_of_one_has_the_earlier_members() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = pair();
    cluster.start_all();
    save(&cluster.members[0]);
    put(&cluster.members[0], "k1");
    cluster.members.iter_mut().for_each(Member::kill);
    let printed = serve_alone(&mut cluster.members[0]);
    restore_both(&cluster, &way_back(&printed));
    assert_serve(&mut cluster, "k1");
}

/// Restores a cluster of one, and runs it once. Returns what the restore has printed.
fn serve_alone(member: &mut Member) -> String {
    let line = format!("{RESTORE} --initial-cluster={}={}", member.name, member.peer_url);
    let printed = paste(member, &line).expect("a restore");
    member.start_serving();
    member.kill();
    printed
}

#[test]
fn a_member_that_has_used_the_revision_can_join_the_restored_ones() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).default_timeouts());
    put(&cluster.members[0], "earlier");
    cluster.wait_for_same_revision();
    cluster.members.iter().for_each(save);
    put(&cluster.members[0], "k0");
    cluster.members.iter_mut().for_each(Member::kill);
    let [first, second, late] = &mut cluster.members[..] else { unreachable!() };
    let printed = paste(first, RESTORE).expect("a restore");
    serve_alone(late);
    follow(&printed, first, second).expect("a restore");
    second.start();
    first.start_serving();
    put(first, "k1");
    let refusal = follow(&printed, first, late).expect_err("a refusal");
    assert_eq!(commands(&refusal), 1, "{refusal}");
    paste(late, command_after(&refusal, "discards their writes")).expect("an empty member");
    assert_eq!(keys(&late.start_serving()), "k1");
}

#[test]
fn a_majority_of_etcd_3_4_counts_as_serving() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3).default_timeouts());
    cluster.members.iter_mut().for_each(|it| it.program = Some(Release::V3_4.server()));
    cluster.start_all();
    cluster.members[0].kill();
    assert_fails(&mut on(&cluster.members[0], "force-new-cluster"), "still has a leader");
    cluster.members[1].kill();
    succeed(&mut on(&cluster.members[0], "force-new-cluster"));
}

#[test]
fn a_lone_member_with_a_wal_dir_restores_its_own_directory() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    add_wal_dir(&mut member);
    member.start_serving().put("k1", "").expect("a put");
    member.kill();
    paste(&member, "etcdutl member restore $ETCD_DATA_DIR").expect("a restore");
    assert_eq!(fs::read_dir(&member.data_dir).expect("a directory").count(), 2);
    assert_eq!(keys(&member.start_serving()), "k1");
}

#[test]
fn a_rollback_to_the_original_says_that_it_returns_to_a_restore() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    member.start_serving().put("k1", "").expect("a put");
    save(&member);
    member.kill();
    paste(&member, RESTORE).expect("a restore");
    member.start_serving().put("k2", "").expect("a put");
    member.kill();
    let said = succeed(&mut etcdutl("rollback --to-original", &member));
    assert!(said.contains("the data of the last restore"), "{said}");
    assert_eq!(keys(&member.start_serving()), "k1");
}
