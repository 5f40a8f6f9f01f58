//! A damaged value or a bad sector costs only the requests that need it.

use super::marked_store::{
    KEYS, LARGE, SMALL, VICTIM, compact, fill, locate, overwrite, put, remove_indexes, served,
};
use etcd_proto::etcdserverpb::compare::CompareTarget;
use etcd_proto::etcdserverpb::{Compare, DeleteRangeRequest, TxnRequest};
use etcd_tests::client::Consistency::Linearizable;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{
    BadSector, Cluster, ClusterConfig, Etcdctl, Fixture, Member, Release, Signal, http_client,
};

/// In place of a dot, this is one flipped bit.
const ONE_BIT: &[u8] = b"/";
const ZEROS: &[u8] = &[0; 100];

fn status(member: &Member, path: &str) -> u16 {
    http_client::request("GET", &format!("{}{path}", member.client_url), &[])
        .expect("a response")
        .status
}

#[test]
fn a_lone_member_serves_as_many_keys_as_etcd_after_the_same_damage() {
    if !server_is_ours() {
        return;
    }
    for (bytes, damage, is_indexed) in [
        (SMALL, ONE_BIT, false),
        (SMALL, ZEROS, true),
        (LARGE, ONE_BIT, true),
        (LARGE, ONE_BIT, false),
        (LARGE, ZEROS, true),
    ] {
        let [etcd, ours] = [Some(Release::V3_7.server()), None].map(|program| {
            let fixture = Fixture::new();
            let mut member = fixture.member(&[]);
            member.program = program;
            fill(&member.start_serving(), bytes);
            member.stop(Signal::TERM);
            if !is_indexed {
                remove_indexes(&member);
            }
            overwrite(locate(&member), damage);
            compact(&member.start_serving()).expect("a compaction");
            member.stop(Signal::KILL);
            served(&member.start_serving(), bytes)
        });
        assert_eq!(etcd, (KEYS - 1, 1), "etcd serves the damaged value");
        assert!(ours.0 >= etcd.0 && ours.1 == 0, "{ours:?} of {bytes} bytes, index: {is_indexed}");
    }
}

#[test]
fn damage_of_a_compacted_value_costs_nothing_and_is_rewritten() {
    if !server_is_ours() {
        return;
    }
    for is_sector in [false, true] {
        let fixture = Fixture::new();
        let mut member = fixture.member(&[]);
        let mut sector = BadSector::under(&mut member, fixture.home());
        let client = member.start_serving();
        fill(&client, LARGE);
        client.delete_prefix(VICTIM).expect("a delete");
        compact(&client).expect("a compaction");
        member.stop(Signal::TERM);
        let (file, offset) = locate(&member);
        if is_sector {
            sector.fail(&file, offset)
        } else {
            overwrite((file.clone(), offset), ZEROS)
        }
        let client = member.start_serving();
        client.save_snapshot(&fixture.home().join("snapshot")).expect("a snapshot");
        assert_eq!(status(&member, "/readyz/data_corruption"), 200);
        eventually("the rewrite", || (!file.exists()).then_some(()));
        assert_eq!(served(&client, LARGE), (KEYS - 1, 0));
    }
}

#[test]
fn a_lost_value_fails_only_its_requests_until_it_is_deleted() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = fixture.member(&[]);
    let mut sector = BadSector::under(&mut member, fixture.home());
    fill(&member.start_serving(), LARGE);
    member.stop(Signal::TERM);
    let (file, offset) = locate(&member);
    sector.fail(&file, offset);
    let client = member.start_serving();
    let compare =
        Compare { key: VICTIM.into(), target: CompareTarget::Value as i32, ..Compare::default() };
    let txn = TxnRequest {
        compare: vec![compare],
        success: vec![put("a", "b")],
        ..TxnRequest::default()
    };
    for failure in [
        client.txn(txn).err(),
        client.get(VICTIM, Linearizable).err(),
        client.get_prefix("k").err(),
    ] {
        assert!(failure.as_ref().is_some_and(|it| it.message.contains(VICTIM)), "{failure:?}");
    }
    let etcdctl = Etcdctl::ours().with_endpoints(&[&member.client_url]);
    let watched = etcdctl.run_until(2, &["watch", "k051", "--rev=1"], "");
    assert!(watched.stdout.starts_with(b"PUT\nk051\n"), "{watched:?}");
    assert_eq!(
        ["/readyz/data_corruption", "/readyz", "/livez"].map(|it| status(&member, it)),
        [503, 200, 200]
    );
    member.process().wait_for_line("keeps running");
    client.delete_prefix("padding").expect("a delete");
    compact(&client).expect("a compaction");
    client.defragment().expect("a defragmentation");
    assert_eq!(served(&client, LARGE), (KEYS - 1, 0));

    let delete = DeleteRangeRequest { key: VICTIM.into(), prev_kv: true, ..Default::default() };
    assert!(client.delete(delete).expect_err("no previous value").message.contains("was applied"));
    compact(&client).expect("a compaction");
    assert_eq!(status(&member, "/readyz/data_corruption"), 200);
    client.save_snapshot(&fixture.home().join("snapshot")).expect("a snapshot");
    member.stop(Signal::KILL);
    assert_eq!(member.start_serving().get_prefix("k").expect("a list").len(), KEYS - 1);
}

#[test]
fn a_delete_under_a_prefix_quota_reads_no_value() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let limits = fixture.home().join("limits.yaml");
    std::fs::write(&limits, format!("prefixes:\n  k: {{max-keys: {KEYS}}}\n")).expect("a file");
    let mut member = fixture.member(&[&format!("--limits-file={}", limits.display())]);
    let mut sector = BadSector::under(&mut member, fixture.home());
    let client = member.start_serving();
    member.process().wait_for_line("updated the quotas of prefixes");
    fill(&client, LARGE);
    client.put("k", "").expect_err("the prefix is full");
    let (file, offset) = locate(&member);
    sector.fail(&file, offset);
    client.delete_prefix("k").expect("a delete");
    client.put("k", "").expect("the prefix is empty");
}

#[test]
fn read_errors_that_pass_lose_nothing_and_bring_no_deleted_key_back() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = fixture.member(&[]);
    let mut sector = BadSector::under(&mut member, fixture.home());
    let client = member.start_serving();
    fill(&client, SMALL);
    let (file, offset) = locate(&member);
    sector.fail(&file, offset);
    // Then the compaction cannot find the row of the value.
    remove_indexes(&member);
    client.get(VICTIM, Linearizable).expect_err("the sector is bad");
    client.delete_prefix(VICTIM).expect("a delete");
    client.put("padding", "").expect("a put");
    compact(&client).expect("a compaction");
    member.stop(Signal::TERM);
    sector.repair();
    assert_eq!(served(&member.start_serving(), SMALL), (KEYS - 1, 0));
}

#[test]
fn a_member_with_a_bad_sector_recovers_from_its_peers() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    fill(&cluster.members[0].client(), LARGE);
    cluster.wait_for_same_revision();
    let member = &mut cluster.members[2];
    member.stop(Signal::TERM);
    let mut sector = BadSector::under(member, cluster.home.path());
    let (file, offset) = locate(member);
    sector.fail(&file, offset);
    member.start();
    assert_eq!(member.take_process().wait_for_exit().code(), Some(1));
    assert_eq!(served(&member.start_serving(), LARGE), (KEYS, 0));
}

#[test]
fn a_survivor_whose_oldest_value_is_damaged_is_forced() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    let client = cluster.members[0].client();
    client.put(VICTIM, &format!("value of {VICTIM}{:.<LARGE$}", "")).expect("a put");
    client.put("padding", &"x".repeat(1 << 20)).expect("a put");
    cluster.members.iter_mut().for_each(|member| member.stop(Signal::TERM));
    let survivor = &mut cluster.members[0];
    overwrite(locate(survivor), ONE_BIT);
    crate::in_place::terminal::paste(survivor, "etcdutl member force-new-cluster")
        .expect("a forced cluster");
    assert!(survivor.start_serving().get("padding", Linearizable).expect("a read").is_some());
}
