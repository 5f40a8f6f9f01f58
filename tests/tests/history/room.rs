//! An undo never fills the quota, which would stop all writes.

use etcd_proto::etcdserverpb::CompactionRequest;
use etcd_tests::backup::Archive;
use etcd_tests::process::server_is_ours;
use etcd_tests::{Fixture, Member, Signal};

use super::{contents, etcdctl, fill};

#[test]
fn an_undo_that_does_not_fit_writes_nothing_until_the_quota_is_raised() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = fixture.start(&["--quota-backend-bytes=2200000"]);
    let (client, etcdctl) = (member.client(), etcdctl(&member));
    fill(&client);
    let before = contents(&client);
    client.delete_prefix("k/").expect("a deletion");
    let undo = ["undo", "--prefix", "k/", "--to-revision=13", "--yes"];
    let error = etcdctl.fail(&undo);
    assert_eq!(contents(&client).len(), 0, "{error}");
    assert!(
        error.contains("Raise --quota-backend-bytes") && error.contains("Do not compact"),
        "{error}"
    );
    client.put("other", "").expect("the cluster still takes writes");
    etcdctl.succeed(&["undo", "--prefix", "k/0/", "--to-revision=13", "--yes"]);

    member.stop(Signal::TERM);
    member.set_flag("--quota-backend-bytes", "3000000");
    let client = member.start_serving();
    etcdctl.succeed(&undo);
    assert!(contents(&client) == before);
}

#[test]
fn a_compaction_makes_room_if_the_archive_has_the_values() {
    if !server_is_ours() {
        return;
    }
    let home = tempfile::tempdir().expect("a directory");
    let mut member = Member::standalone(home.path());
    member.set_flag("--quota-backend-bytes", "2200000");
    let archive = Archive::in_directory(&home.path().join("archive"));
    archive.configure(&mut member, "10ms");
    let client = member.start_serving();
    let etcdctl = etcdctl(&member);
    archive.wait_for(1);
    fill(&client);
    let before = contents(&client);
    client.delete_prefix("k/").expect("a deletion");
    let revision = client.put("other", "").expect("a put");
    archive.wait_for(revision);
    let undo = ["undo", "--revision=14", "--yes"];
    let error = etcdctl.fail(&undo);
    assert!(error.contains("Compact and defragment") && !error.contains("Do not"), "{error}");

    client.compact(CompactionRequest { revision, physical: true }).expect("a compaction");
    etcdctl.succeed(&["defrag"]);
    etcdctl.succeed(&undo);
    assert!(contents(&client) == before);
}
