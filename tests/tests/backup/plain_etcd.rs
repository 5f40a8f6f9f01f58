//! `etcdutl backup run` backs up an etcd from outside.

use std::fs::File;

use etcd_proto::etcdserverpb::CompactionRequest;
use etcd_tests::backup::{Archive, State};
use etcd_tests::wait::eventually;
use etcd_tests::{Fixture, Process, Release, Signal};

use super::setup::directory_in_memory;

#[test]
fn an_etcd_is_restored_with_its_leases_and_users() {
    let fixture = Fixture::new();
    let mut etcd = fixture.member(&[]);
    etcd.program = Some(Release::V3_7.server());
    let client = etcd.start_serving();
    let directory = directory_in_memory();
    let archive = Archive::in_directory(directory.path());
    let mut command =
        archive.command(&["run", "--backup-interval=10ms", "--from", &etcd.client_url]);
    command.arg("--data-dir").arg(fixture.home().join("copy"));
    let log = || File::create(fixture.home().join("run.log")).expect("a file");
    let mut run = Process::start("backup", &command, log());
    let timeline = archive.wait_for(1);

    client.grant(7, 3600).expect("a lease");
    for key in ["a", "b"] {
        client.put_leased(key, "leased", 7).expect("a put");
    }
    let leased = State::read(&client, 0).expect("the state");
    archive.wait_for(leased.revision);
    client.revoke(7).expect("a revocation");
    client.grant(8, 3600).expect("a lease");
    archive.wait_for(client.put("c", "").expect("a put"));
    client.compact(CompactionRequest { revision: 4, physical: true }).expect("a compaction");
    let is_restorable = || {
        let state = State::read(&client, 0).expect("the state");
        archive.run(&["restore", "--dry-run"]).ok()?;
        (archive.restored(&[]) == state).then_some(())
    };
    eventually("the leases and the compaction", is_restorable);
    assert_eq!(archive.restored(&["--to-revision=3"]), leased);

    // Each new copy begins a range.
    let wait_for_ranges = |count| eventually("a base", || archive.ranges().get(count - 1).cloned());
    client.add_user("ann", "password").expect("a user");
    wait_for_ranges(2_usize);
    run.stop(Signal::KILL);
    let mut run = Process::start("backup", &command, log());
    assert_eq!(wait_for_ranges(3).0, timeline);
    run.signal(Signal::TERM);
    assert!(run.wait_for_exit().success());
    assert_eq!(is_restorable(), Some(()));
    let verdict = archive.run(&["verify", "--max-age=1h"]).expect("these gaps are no fault");
    assert!(verdict.ends_with("no problem found\n"), "{verdict}");
}
