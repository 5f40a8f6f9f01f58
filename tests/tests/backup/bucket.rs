//! A real S3 server that hangs, is full or forbids requests delays no write and loses no change.

use std::net::Ipv4Addr;

use etcd_tests::backup::{Archive, BucketFault, BucketProxy, S3Server};
use etcd_tests::cluster::eventually;

use super::setup::{Setup, change_everything};

#[test]
fn the_backup_outlasts_the_faults_of_its_bucket() {
    let mut setup = Setup::prepare(1);
    let server = S3Server::start(setup.cluster.home.path());
    let proxy = BucketProxy::start(Ipv4Addr::LOCALHOST.into(), server.address);
    Archive::in_bucket(proxy.address).configure(setup.member(), "10ms");
    setup.archive = Archive::in_bucket(server.address);
    proxy.set(BucketFault::Forbidden);
    setup.cluster.start_all();
    let line = setup.member().process().wait_for_line("backup failed", Archive::TIMEOUT);
    assert!(line.contains("403"), "{line}");
    proxy.set(BucketFault::None);
    let timeline = setup.archive.wait_for(1);
    let mut states = Vec::new();
    for (round, fault) in
        (0..).zip([BucketFault::Hanging, BucketFault::Full, BucketFault::Forbidden])
    {
        proxy.set(fault);
        // The second compaction removes the first state from the store.
        states.push(change_everything(&setup.client(), 2 * round));
        let last = change_everything(&setup.client(), 2 * round + 1);
        setup.client().defragment().expect("a defragmentation");
        setup.wait_for_metric("etcd_backup_lag_seconds", 1.0);
        proxy.set(BucketFault::Flaky);
        setup.archive.wait_for(last.revision);
    }
    proxy.set(BucketFault::AppendOnly);
    let last = setup.upload(40);
    let log = setup.member().process().lines();
    assert!(!log.iter().any(|line| line.contains("ignores conditional puts")), "{log:?}");
    setup.member().kill();
    setup.cluster.start_all();
    setup.wait_for_metric("etcd_backup_failures_total", 1.0);
    setup.member().kill();
    let objects = |setup: &Setup| {
        let text = setup.archive.run(&["verify", "--write-out=json"]).expect("no problem");
        serde_json::from_str::<serde_json::Value>(&text).expect("JSON")[0]["objects"].as_u64()
    };
    let unmerged = objects(&setup);
    proxy.set(BucketFault::None);
    setup.cluster.start_all();
    eventually(Archive::TIMEOUT, "deletions", || (objects(&setup) < unmerged).then_some(()));
    assert_eq!(setup.archive.ranges(), [(timeline, 1..=last)]);
    for state in states {
        assert_eq!(setup.archive.restored(&["--to-revision", &state.revision.to_string()]), state);
    }
}
