//! `etcdutl backup run` continues a timeline only for the cluster that has written it, whatever the ids.

use std::fs::File;

use etcd_proto::etcdserverpb::CompactionRequest;
use etcd_tests::backup::{Archive, State};
use etcd_tests::{Client, Fixture, Member, Process, Signal};

use super::setup::{assert_fails, directory_in_memory};

/// `key=value` is a put, `-key` a deletion, and `compact` a compaction of all so far.
fn write(client: &Client, script: &str) {
    for word in script.split_whitespace() {
        let revision = State::read(client, 0).expect("the state").revision;
        let result = match (word.split_once('='), word.strip_prefix('-')) {
            (Some((key, value)), _) => client.put(key, value).map(drop),
            (_, Some(key)) => client.delete_prefix(key).map(drop),
            _ => client.compact(CompactionRequest { revision, physical: true }),
        };
        result.expect("a write");
    }
}

/// Runs the command while `script` is written, and returns the timeline that it has written.
fn back_up(fixture: &Fixture, source: &Member, archive: &Archive, script: &str) -> String {
    let mut command =
        archive.command(&["run", "--backup-interval=10ms", "--from", &source.client_url]);
    command.arg("--data-dir").arg(fixture.home().join("copy"));
    let log = File::create(fixture.home().join("run.log")).expect("a file");
    let mut run = Process::start("backup", &command, log);
    let uploaded =
        || archive.wait_for(State::read(&source.client(), 0).expect("the state").revision);
    uploaded();
    write(&source.client(), script);
    let timeline = uploaded();
    run.stop(Signal::KILL);
    timeline
}

/// The first backup has `base` in its base, and `changes` after it. The source is then created anew with `other`.
#[track_caller]
fn check_other_cluster(base: &str, changes: &str, other: &str) {
    let fixture = Fixture::new();
    let directory = directory_in_memory();
    let archive = Archive::in_directory(directory.path());
    let mut source = fixture.start(&[]);
    write(&source.client(), base);
    let first = back_up(&fixture, &source, &archive, changes);
    let state = State::read(&source.client(), 0).expect("the state");
    source.kill();
    source.delete_data();
    write(&source.start_serving(), other);
    assert_ne!(back_up(&fixture, &source, &archive, ""), first);
    assert_fails(archive.run(&["restore", "--dry-run"]), &["--timeline"]);
    assert_eq!(archive.restored(&["--timeline", &first]), state);
}

#[test]
fn a_cluster_with_another_earlier_value_gets_its_own_timeline() {
    check_other_cluster("a=1 ready=yes", "", "a=2 ready=yes b=1");
}

#[test]
fn a_cluster_that_has_missed_a_change_gets_its_own_timeline() {
    check_other_cluster("a=1", "a=2", "a=1 b=1 b=2 compact");
}

#[test]
fn a_cluster_that_has_compacted_all_earlier_revisions_gets_its_own_timeline() {
    check_other_cluster("a=1", "", "b=1 b=2 b=3 compact");
}

#[test]
fn the_same_cluster_keeps_its_timeline_whatever_it_has_done_meanwhile() {
    let fixture = Fixture::new();
    let directory = directory_in_memory();
    let archive = Archive::in_directory(directory.path());
    let source = fixture.start(&[]);
    write(&source.client(), "a=1 b=1 c=1 -c a=2 compact");
    let first = back_up(&fixture, &source, &archive, "d=1 -b d=2");
    for unseen in ["e=1", "a=3 -d compact", "a=4 e=2 a=5 compact", "-a -e a=6 a=7 compact"] {
        write(&source.client(), unseen);
        assert_eq!(back_up(&fixture, &source, &archive, ""), first, "{unseen}");
    }
}
