//! What a member has uploaded before it was outvoted is replaced, and marked.

use std::fs;

use etcd_proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{Compare, PutRequest, RequestOp, TxnRequest};
use etcd_tests::backup::Archive;
use etcd_tests::client::Consistency::Serializable;
use etcd_tests::process::server_is_ours;
use etcd_tests::revision_files::{INDEX, ROWS, files};
use etcd_tests::wait::eventually;
use etcd_tests::{Client, Cluster, ClusterConfig, Member, Signal, data_directory};

/// Restores a member from a snapshot of one put with this value.
fn restore(member: &Member, value: &str) {
    let home = tempfile::tempdir().expect("a directory");
    let (mut source, file) = (Member::standalone(home.path()), home.path().join("db"));
    let client = source.start_serving();
    client.put("key", value).expect("a put");
    client.save_snapshot(&file).expect("a snapshot");
    data_directory::restore(member, &file);
}

/// Only the first two members run.
fn lead_with_first(cluster: &Cluster) {
    eventually("a leadership transfer", || {
        let (id, leads) = cluster.members[0].role().ok()?;
        // It fails if that member does not lead.
        let _ = cluster.members[1].client().move_leader(id);
        leads.then_some(())
    });
}

/// Changes the value of a stopped member's only put to "wrong", so that no checksum of its files notices.
fn falsify(member: &Member) {
    let home = tempfile::tempdir().expect("a directory");
    let mut source = Member::standalone(home.path());
    source.start_serving().put("key", "wrong").expect("a put");
    source.stop(Signal::TERM);
    for prefix in [ROWS, INDEX] {
        for (from, to) in files(&source, prefix).values().zip(files(member, prefix).values()) {
            fs::copy(from, to).expect("a file");
        }
    }
}

/// Puts into the key "seen" whether the member has the value "right".
fn copy_value() -> TxnRequest {
    let put = |value: &'static str| {
        let put = PutRequest { key: "seen".into(), value: value.into(), ..Default::default() };
        vec![RequestOp { request: Some(Request::RequestPut(put)) }]
    };
    let compare = Compare {
        key: "key".into(),
        target: CompareTarget::Value.into(),
        target_union: Some(TargetUnion::Value("right".into())),
        ..Default::default()
    };
    TxnRequest { compare: vec![compare], success: put("right"), failure: put("wrong") }
}

#[test]
fn a_leader_that_has_restarted_marks_the_uploads_of_an_outvoted_one() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
    let archive = Archive::in_directory(&cluster.home.path().join("archive"));
    cluster.members.iter_mut().for_each(|member| archive.configure(member, "10ms"));
    cluster.start_all();
    archive.wait_for(cluster.members[0].client().put("key", "right").expect("a put"));
    cluster.wait_for_same_revision();
    cluster.members[2].stop(Signal::TERM);
    cluster.members[0].stop(Signal::TERM);
    falsify(&cluster.members[0]);
    let odd = cluster.members[0].start_serving();
    lead_with_first(&cluster);
    // Until then, the former leader may still upload its own result of the txn.
    cluster.members[0].process().wait_for_line("uploading changes to the backup archive");
    let revision = odd.txn(copy_value()).expect("a txn").header.expect("a header").revision;
    archive.wait_for(revision);
    let seen = |it: &Client| it.get("seen", Serializable).expect("a read").expect("the key").value;
    assert_eq!(archive.with_restored(&[], seen), "wrong");

    // No upload follows this entry, so the next leader's stored checksum is a later one than the archive's.
    cluster.members[1].client().delete_prefix("nothing").expect("a deletion");
    cluster.members[0].kill();
    cluster.members[1].stop(Signal::TERM);
    cluster.members[1..].iter_mut().for_each(Member::start);
    archive.wait_for(eventually("a put", || cluster.members[1].client().put("a", "").ok()));
    assert_eq!(archive.with_restored(&[], seen), "right");
    let report = archive.run(&["verify"]).expect_err("a problem");
    assert!(report.contains("are doubtful"), "{report}");
}

#[test]
fn the_base_of_an_outvoted_leader_is_replaced_and_marked() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
    let archive = Archive::in_directory(&cluster.home.path().join("archive"));
    for (member, value) in cluster.members.iter().zip(["wrong", "right", "right"]) {
        restore(member, value);
    }
    // Only the odd member backs up at first, so the base is its own whoever is elected.
    archive.configure(&mut cluster.members[0], "10ms");
    cluster.members[..2].iter_mut().for_each(Member::start);
    cluster.members[..2].iter().for_each(Member::wait_until_ready);
    let put = |member: &Member| eventually("a put", || member.client().put("a", "").ok());
    lead_with_first(&cluster);
    archive.wait_for(2);
    archive.wait_for(put(&cluster.members[0]));

    cluster.members[1].stop(Signal::TERM);
    for member in &mut cluster.members[1..] {
        archive.configure(member, "10ms");
        member.start();
    }
    cluster.members[0].process().wait_for_line("the data of this member differ");
    cluster.members[0].kill();
    put(&cluster.members[1]);
    archive.wait_for(put(&cluster.members[1]));

    let value = |it: &Client| it.get("key", Serializable).expect("a read").expect("the key").value;
    assert_eq!(archive.with_restored(&[], value), "right");
    let report = archive.run(&["verify"]).expect_err("a problem");
    assert!(report.contains("are doubtful"), "{report}");
    let refusal = archive.run(&["restore", "--dry-run", "--to-revision=2"]).expect_err("a refusal");
    assert!(refusal.contains("this state is doubtful"), "{refusal}");
    assert_eq!(archive.with_restored(&["--to-revision=2", "--accept-doubtful"], value), "wrong");
}
