//! The commands' effects and refusals.

use super::steps::{hash, keys, on, put};
use etcd_tests::backup::Archive;
use etcd_tests::operator::{
    add_wal_dir, assert_fails, assert_refuses, command, listing, lone_member, succeed,
};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Fixture, Signal, SmallDisk};
use std::fs;
use std::path::Path;

#[test]
fn a_survivor_becomes_a_cluster_that_an_emptied_member_joins_with_unchanged_flags() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
    cluster.members.iter_mut().for_each(add_wal_dir);
    cluster.start_all();
    put(&cluster.members[0], "k1");

    // It keeps its id.
    let id = cluster.members[2].id();
    cluster.members[2].stop(Signal::TERM);
    succeed(&mut on(&cluster.members[2], "empty"));
    assert_fails(&mut on(&cluster.members[2], "force-new-cluster"), "has no data");
    assert_eq!(keys(&cluster.members[2].start_serving()), "k1");
    assert_eq!(cluster.members[2].id(), id);

    cluster.members[2].stop(Signal::KILL);
    put(&cluster.members[0], "k2");
    cluster.members[..2].iter_mut().for_each(|member| member.stop(Signal::KILL));
    let [survivor, other, _] = &mut cluster.members[..] else { unreachable!() };
    assert!(succeed(&mut on(survivor, "force-new-cluster")).contains("is now a cluster of one"));
    assert!(
        succeed(&mut on(survivor, "force-new-cluster"))
            .starts_with("m1 is a cluster of one already")
    );
    let client = survivor.start_serving();
    put(survivor, "k3");

    succeed(&mut on(other, "empty"));
    assert_refuses(other, None, "add it with `etcdctl member add`");
    eventually("an addition", || client.add_member(other.advertised_peer_url()).ok());
    assert_eq!(keys(&other.start_serving()), "k1 k2 k3");
    survivor.stop(Signal::TERM);
    assert_eq!(survivor.start_serving().members().expect("the members").members.len(), 2);
}

#[test]
fn a_lone_member_is_restored_from_its_backup_and_from_what_that_has_replaced() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    let directory = fixture.home().join("archive");
    let archive = Archive::in_directory(&directory);
    archive.configure(&mut member, "100ms");
    let client = member.start_serving();
    let revision = client.put("k1", "").expect("a put");
    archive.wait_for(revision);
    client.put("k2", "").expect("a put");
    member.stop(Signal::TERM);

    let output =
        on(&member, &format!("restore --to-revision={revision}")).output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("another one has more"), "{output:?}");
    assert_eq!(keys(&member.start_serving()), "k1");
    assert!(member.client().put("k3", "").expect("a put") > 1_000_000_000);
    member.stop(Signal::TERM);

    let kept = member.data_dir.join("replaced-1");
    succeed(&mut on(&member, &format!("restore {}", kept.display())));
    assert_eq!(keys(&member.start_serving()), "k1 k2");
}

#[test]
fn the_advice_leads_to_the_writes_that_were_replaced() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    add_wal_dir(&mut member);
    let snapshot = fixture.home().join("snapshot.db");
    member.start_serving().save_snapshot(&snapshot).expect("a snapshot");
    put(&member, "k1");
    member.stop(Signal::TERM);
    let output = on(&member, &format!("restore {}", snapshot.display())).output().expect("it runs");
    let kept = member.data_dir.join("replaced-1");
    let more = format!("Revision 2: the earlier data of this member, in {}\n", kept.display());
    assert!(String::from_utf8_lossy(&output.stderr).ends_with(&more), "{output:?}");

    member.start_serving();
    member.stop(Signal::TERM);
    let compare = |path: &Path| {
        let wal_dir = ["--wal-dir", member.flag("--wal-dir")];
        command("compare").arg(path).args(wal_dir).output().expect("it runs")
    };
    let output = compare(&member.data_dir);
    let hint = format!("not compared with {}", kept.display());
    assert!(String::from_utf8_lossy(&output.stderr).contains(&hint), "{output:?}");
    let output = compare(&kept);
    let advice =
        format!("revision 2: restore them with `etcdutl member restore {}`", kept.display());
    assert!(String::from_utf8_lossy(&output.stdout).contains(&advice), "{output:?}");
}

#[test]
fn a_disk_without_room_for_the_earlier_log_changes_nothing() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    add_wal_dir(&mut member);
    let disk = SmallDisk::mount(fixture.home().join("disk"), 160);
    member.set_data_dir(disk.path.join("data"));
    member.start_serving();
    put(&member, "k1");
    member.stop(Signal::TERM);
    let large = Path::new(member.flag("--wal-dir")).join("0.tmp");
    fs::File::create(&large).and_then(|file| file.set_len(1 << 30)).expect("a file");
    assert_fails(&mut on(&member, "empty --peer-urls=http://127.0.0.1:1"), "nothing was changed");
    fs::remove_file(large).expect("the file");
    assert_eq!(keys(&member.start_serving()), "k1");
    member.kill();
}

#[test]
fn a_slip_changes_nothing() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    let snapshot = fixture.home().join("snapshot.db");
    member.start_serving().save_snapshot(&snapshot).expect("a snapshot");
    put(&member, "k1");
    let restore = format!("restore {}", snapshot.display());
    member.process().pause();
    let before = listing(&member);
    for words in [&restore, "force-new-cluster", "empty --peer-urls=http://127.0.0.1:1"] {
        assert_fails(
            &mut on(&member, &format!("{words} --timeout=1ms")),
            "in use by a running etcd",
        );
    }
    assert_eq!(listing(&member), before);
    member.stop(Signal::KILL);

    let before = hash(&member.data_dir);
    let two = format!("{}={},b=http://127.0.0.1:1", member.name, member.peer_url);
    assert_fails(&mut command(&format!("member {restore}")), "name the member");
    for (words, reason) in [
        ("empty", "no other member is known"),
        ("empty now", "unexpected argument"),
        ("restore", "no --backup-url"),
        ("restore missing.db", "no such file"),
        (&format!("{restore} --to-revision=7"), "is for a backup"),
        (&format!("{restore} --to-index=1"), "is for a backup"),
        (&format!("{restore} --initial-cluster=b=http://127.0.0.1:1"), "is not among"),
        (
            &format!("restore file:///a --initial-cluster={two} --initial-cluster-token=a"),
            "same state",
        ),
    ] {
        assert_fails(&mut on(&member, words), reason);
    }
    assert_eq!(fs::read_dir(&member.data_dir).expect("a directory").count(), 1);
    assert_eq!(hash(&member.data_dir), before);
}
