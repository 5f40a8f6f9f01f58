//! What a member has uploaded before it was outvoted is replaced, and marked.

use etcd_tests::backup::Archive;
use etcd_tests::client::Consistency::Serializable;
use etcd_tests::process::server_is_ours;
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
    eventually("a leadership transfer", || {
        let (id, leads) = cluster.members[0].role().ok()?;
        // It fails if that member does not lead.
        let _ = cluster.members[1].client().move_leader(id);
        leads.then_some(())
    });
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
