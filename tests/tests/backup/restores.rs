//! Restores to revisions, times and snapshot files.

use std::fs;

use etcd_proto::etcdserverpb::RangeRequest;
use etcd_tests::backup::{Archive, State};
use etcd_tests::process::server_program;
use etcd_tests::torture::preload;
use etcd_tests::wait::eventually;
use etcd_tests::{Etcdutl, Member, Release, Signal};
use rand::distr::{Alphanumeric, SampleString as _};

use super::setup::{Setup, assert_fails, change_everything, directory_in_memory, now};

#[test]
fn revisions_and_times_are_restored_across_leaders_and_compactions() {
    let mut setup = Setup::start(3);
    let mut states = Vec::new();
    for round in 0..3 {
        let state = change_everything(&setup.client(), round);
        setup.archive.wait_for(state.revision);
        states.push((state, now()));
        let leader = setup.cluster.leader();
        setup.cluster.members[leader].kill();
        setup.cluster.start_all();
    }
    assert_eq!(setup.archive.ranges().len(), 1, "no gap");
    for (state, time) in states {
        assert_eq!(setup.archive.restored(&["--to-revision", &state.revision.to_string()]), state);
        assert_eq!(setup.archive.restored(&["--to-time", &time]), state);
    }
    for target in ["--to-revision=1000", "--to-time=2001-01-01 10:00:00"] {
        let outcome = setup.archive.run(&["restore", "--dry-run", target]);
        assert_fails(outcome, &["restorable from revision 1 "]);
    }
}

#[test]
fn a_destroyed_cluster_comes_back_with_a_bumped_revision_and_a_new_timeline() {
    let mut setup = Setup::start(3);
    let before = change_everything(&setup.client(), 0);
    let timeline = setup.archive.wait_for(before.revision);
    let first = &setup.cluster.members[0];
    assert_fails(setup.archive.restore(first, &["--bump-revision=9"]), &["empty --data-dir"]);
    setup.cluster.members.iter_mut().for_each(Member::kill);
    setup.cluster.members.iter().for_each(Member::delete_data);
    // Each host would read its own clock.
    let refusal = setup.archive.restore(&setup.cluster.members[0], &[]).expect_err("a refusal");
    let flags = refusal.split_whitespace().skip_while(|it| !it.starts_with("--timeline="));
    let flags = Vec::from_iter(flags);
    for member in &setup.cluster.members {
        assert!(!member.data_dir.exists());
        setup.archive.restore(member, &flags).expect("a restore");
    }
    setup.cluster.start_all();
    let client = setup.client();
    let after = eventually("the state", || State::read(&client, 0).ok());
    let bump = flags.iter().find_map(|it| it.strip_prefix("--bump-revision=")?.parse::<i64>().ok());
    let revision = before.revision + bump.expect("a bump");
    assert!(after.leases.len() == 1 && after.leases.is_disjoint(&before.leases), "{after:?}");
    let State { hash, leases, .. } = after.clone();
    assert_eq!(after, State { revision, compact_revision: revision, hash, leases, ..before });
    let read = RangeRequest { key: "key".into(), serializable: true, ..Default::default() };
    assert_eq!(client.range(read).expect("a range").kvs[0].value, "name0");
    assert_ne!(setup.archive.wait_for(revision), timeline);
}

#[test]
fn one_command_restores_a_late_host_but_no_host_after_another_loss() {
    let mut setup = Setup::prepare(3);
    // No upload then looks recent, as if the operator had waited.
    let clocks = preload::install(&mut setup.cluster, None);
    clocks.iter().for_each(|clock| clock.set_offset(-3600));
    setup.cluster.start_all();
    let revision = eventually("a put", || setup.client().put("key", "").ok());
    let timeline = format!("--timeline={}", setup.archive.wait_for(revision));
    let flags = [&timeline, &format!("--to-revision={revision}"), "--bump-revision=1000"];
    setup.cluster.members.iter_mut().for_each(Member::kill);
    setup.cluster.members.iter().for_each(Member::delete_data);
    let [early @ .., late] = &mut setup.cluster.members[..] else { unreachable!() };
    early.iter().for_each(|it| drop(setup.archive.restore(it, &flags).expect("a restore")));
    early.iter_mut().for_each(Member::start);
    setup.archive.wait_for(revision + 1000);
    setup.archive.restore(late, &flags).expect("a late restore");

    early.iter_mut().for_each(Member::kill);
    late.delete_data();
    assert_fails(setup.archive.restore(late, &flags), &["has served", "start them"]);
}

#[test]
fn etcd_starts_from_a_restored_snapshot() {
    let setup = Setup::start(1);
    let state = change_everything(&setup.client(), 0);
    assert_eq!([state.leases.len(), state.users.len(), state.roles.len()], [1; 3]);
    setup.archive.wait_for(state.revision);
    for bump in [0, 1000] {
        let home = tempfile::tempdir().expect("a directory");
        let (file, amount) = (format!("{}/db", home.path().display()), bump.to_string());
        let arguments = ["restore", "--to-snapshot", &file, "--bump-revision", &amount];
        setup.archive.run(&arguments).expect("a snapshot");
        assert_fails(setup.archive.run(&arguments), &["name a new file"]);
        let mut etcd = Member::standalone(home.path());
        etcd.program = Some(Release::V3_7.server());
        let flags = ["--data-dir", "--name", "--initial-cluster", "--initial-advertise-peer-urls"];
        let flags = flags.map(|flag| [flag, etcd.flag(flag)]);
        Etcdutl::newest()
            .succeed(&[&["snapshot", "restore", &file], flags.as_flattened()].concat());
        let client = etcd.start_serving();
        if bump == 0 {
            assert_eq!(State::read(&client, 0).expect("the state"), state);
        }
        assert_eq!(client.put("next", "").expect("a put"), state.revision + bump + 1);
    }
}

#[test]
fn a_stop_uploads_what_a_compaction_has_removed() {
    let mut setup = Setup::prepare(1);
    let directory = directory_in_memory();
    setup.archive = Archive::in_directory(directory.path());
    setup.archive.configure(&mut setup.cluster.members[0], "1h");
    setup.cluster.start_all();
    setup.wait_for_metric("etcd_backup_revision", 1.0);
    let first = change_everything(&setup.client(), 0);
    change_everything(&setup.client(), 1);
    setup.client().defragment().expect("a defragmentation");
    setup.member().stop(Signal::TERM);
    assert_eq!(setup.archive.restored(&["--to-revision", &first.revision.to_string()]), first);
}

#[test]
fn a_command_that_spans_objects_is_restored_whole_or_not_at_all() {
    let mut setup = Setup::start(1);
    let (client, mut random) = (setup.client(), etcd_tests::random::rng());
    // Tombstones have their keys, so the deletion is as large as all puts.
    for _ in 0..5 {
        client
            .put(&format!("/{}", Alphanumeric.sample_string(&mut random, 1 << 20)), "")
            .expect("a put");
    }
    let before = setup.state();
    client.delete_prefix("/").expect("a deletion");
    let after = setup.state();
    setup.archive.wait_for(after.revision);
    setup.member().kill();
    assert_eq!(setup.archive.restored(&[]), after);
    fs::remove_file(setup.objects("changes").pop().expect("an object")).expect("a file");
    assert_eq!(setup.archive.restored(&[]), before);
    setup.cluster.start_all();
    setup.archive.wait_for(after.revision);
    assert_eq!((setup.archive.restored(&[]), setup.archive.ranges().len()), (after, 1));
}

#[test]
fn keys_are_rotated_and_a_wrong_one_is_named() {
    let mut setup = Setup::prepare(1);
    let [old, new] = ["A", "B"].map(|first| format!("{first}{}=\n", "A".repeat(42)));
    let files = [("old", old.clone()), ("new", new.clone()), ("both", new + &old)];
    let [old, new, both] = files.map(|(name, text)| {
        let path = setup.cluster.home.path().join(name);
        fs::write(&path, text).expect("a file");
        path.display().to_string()
    });
    for (bases, file) in [(1, &old), (2, &both)] {
        setup.member().set_flag("--backup-key-file", file);
        setup.cluster.start_all();
        eventually("a base", || (setup.objects("total").len() == bases).then_some(()));
        setup.upload(2);
        setup.member().kill();
    }
    setup.member().set_flag("--backup-key-file", "");
    setup.cluster.start_all();
    setup.member().process().wait_for_line("wrong key");
    for object in setup.objects("") {
        assert!(!fs::read(object).expect("a file").windows(6).any(|it| it == b"secret"));
    }
    assert_eq!(setup.archive.restored(&["--backup-key-file", &new]).revision, 5);
    assert_eq!(
        setup.archive.restored(&["--backup-key-file", &both, "--to-revision=2"]).revision,
        2
    );
    setup.archive.run(&["verify", "--backup-key-file", &both]).expect("no problem");
    assert_fails(setup.archive.run(&["verify", "--backup-key-file", &new]), &["wrong key"]);
    assert_fails(setup.archive.run(&["restore", "--dry-run"]), &["wrong key"]);
}

#[test]
fn invalid_flags_are_refused_before_anything_is_written() {
    let mut setup = Setup::prepare(1);
    for (flag, advice) in [
        ("--backup-url=mnt/backup", "file:///PATH"),
        ("--backup-url=file://mnt/backup", "file:///PATH"),
        ("--backup-url=ftp://user:hunter2@127.0.0.1/", "environment"),
        ("--backup-retention=14", "14d"),
        ("--backup-interval=0", "1ms to 1h"),
        ("--backup-key-file=/dev/null", "openssl rand"),
    ] {
        let mut server = std::process::Command::new(server_program());
        let output = server.args(&setup.member().arguments).arg(flag).output().expect("a server");
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && log.contains(advice), "{flag}: {log}");
        assert!(!log.contains("hunter2") && !setup.member().data_dir.exists(), "{flag}: {log}");
    }
}
