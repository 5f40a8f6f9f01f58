//! A real S3 server that hangs, is full or forbids requests delays no write and loses no change.

use std::fs::File;
use std::net::Ipv4Addr;

use etcd_tests::Process;
use etcd_tests::backup::{Archive, Azurite, BucketFault, BucketProxy, S3Server};
use etcd_tests::wait::eventually;

use super::setup::{Setup, assert_fails, change_everything};

#[test]
fn the_backup_outlasts_the_faults_of_its_bucket() {
    let mut setup = Setup::prepare(1);
    let server = S3Server::start(setup.cluster.home.path());
    let proxy = BucketProxy::start(Ipv4Addr::LOCALHOST.into(), server.address);
    Archive::in_bucket(proxy.address).configure(setup.member(), "10ms");
    setup.archive = Archive::in_bucket(server.address);
    proxy.set(BucketFault::Forbidden);
    setup.cluster.start_all();
    let line = setup.member().process().wait_for_line("backup failed");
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
    eventually("deletions", || (objects(&setup) < unmerged).then_some(()));
    assert_eq!(setup.archive.ranges(), [(timeline, 1..=last)]);
    for state in states {
        assert_eq!(setup.archive.restored(&["--to-revision", &state.revision.to_string()]), state);
    }
}

#[test]
fn a_locked_and_shared_bucket_is_written_merged_without_bases_and_read_through_an_outage() {
    let mut setup = Setup::prepare(1);
    let server = S3Server::start(setup.cluster.home.path());
    let proxy = BucketProxy::start(Ipv4Addr::LOCALHOST.into(), server.address);
    setup.archive = Archive::in_bucket(proxy.address);
    setup.archive.configure(&mut setup.cluster.members[0], "10ms");
    proxy.set(BucketFault::LockedAndShared);
    setup.cluster.start_all();
    setup.archive.wait_for(1);
    let last = setup.upload(40);
    setup.archive.wait_for(last);
    setup.member().kill();

    let log = File::create(setup.cluster.home.path().join("restore.log")).expect("a file");
    proxy.set(BucketFault::Unavailable);
    let mut restore =
        Process::start("restore", &setup.archive.command(&["restore", "--dry-run"]), log);
    restore.wait_for_line("for the bucket");
    proxy.set(BucketFault::None);
    assert!(restore.wait_for_exit().success());

    // A new key needs a new base.
    let keys = setup.cluster.home.path().join("keys");
    std::fs::write(&keys, "A".repeat(43) + "=\nnone").expect("a file");
    setup.member().set_flag("--backup-key-file", &keys.display().to_string());
    proxy.set(BucketFault::NoBases);
    setup.cluster.start_all();
    setup.wait_for_metric("etcd_backup_failing_seconds", 1.0);
    let described = setup.archive.run(&["describe", "--write-out=json"]).expect("a timeline");
    let objects =
        serde_json::from_str::<serde_json::Value>(&described).expect("JSON")[0]["objects"].as_u64();
    assert!(objects < Some(40), "{described}");
}

#[test]
fn a_private_ca_is_trusted_and_slips_in_the_variables_are_named() {
    let mut setup = Setup::prepare(1);
    let server = S3Server::start(setup.cluster.home.path());
    let plain = Archive::in_bucket(server.address);
    let endpoint = "AWS_ENDPOINT_URL_S3";
    let untrusted = plain.clone().with(endpoint, &format!("https://{}\r\n", server.tls_address));
    setup.archive = untrusted.clone().with("AWS_CA_BUNDLE", &server.ca.display().to_string());
    setup.archive.configure(&mut setup.cluster.members[0], "10ms");
    setup.cluster.start_all();
    setup.archive.wait_for(1);
    setup.upload(1);
    assert_eq!(setup.archive.restored(&[]), setup.state());
    let without_roots = untrusted.clone().with("SSL_CERT_FILE", "/dev/null");
    for (archive, name) in [
        (without_roots.with("SSL_CERT_DIR", "/nonexistent"), "ca-certificates"),
        (untrusted.clone(), "AWS_CA_BUNDLE"),
        (untrusted.with("AWS_CA_BUNDLE", "/dev/null"), "AWS_CA_BUNDLE"),
        (plain.clone().with(endpoint, &server.address.to_string()), endpoint),
        (plain.with("AWS_ALLOW_HTTP", "false"), "AWS_ALLOW_HTTP"),
    ] {
        assert_fails(archive.run(&["describe"]), &[name]);
    }
}

#[test]
fn the_secret_key_can_be_in_a_file() {
    let mut setup = Setup::prepare(1);
    let server = S3Server::start(setup.cluster.home.path());
    let file = setup.cluster.home.path().join("bucket.key");
    std::fs::write(&file, format!("{}\r\n", S3Server::SECRET_KEY)).expect("a file");
    let wrong = Archive::in_bucket(server.address).with("AWS_SECRET_ACCESS_KEY", "wrong");
    assert_fails(wrong.run(&["describe"]), &["403"]);
    setup.archive = wrong.with("AWS_SECRET_ACCESS_KEY_FILE", &file.to_string_lossy());
    setup.archive.configure(&mut setup.cluster.members[0], "10ms");
    setup.cluster.start_all();
    setup.archive.wait_for(1);
}

#[test]
fn an_archive_in_azure_is_written_merged_and_restored() {
    let mut setup = Setup::prepare(1);
    let server = Azurite::start(setup.cluster.home.path());
    setup.archive = server.archive();
    setup.archive.configure(&mut setup.cluster.members[0], "10ms");
    setup.cluster.start_all();
    setup.archive.wait_for(1);
    setup.upload(100);
    let state = change_everything(&setup.client(), 0);
    setup.archive.wait_for(state.revision);
    setup.archive.run(&["verify"]).expect("no problem");
    assert_eq!(setup.archive.restored(&[]), state);
}
