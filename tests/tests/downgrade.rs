//! Members report the right versions during a downgrade, and lose no data.

use etcd_bolt::{BoltReader, Content};
use etcd_proto::etcdserverpb::DowngradeInfo;
use etcd_tests::client::Consistency;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Etcdctl, Fixture, Member, Scrape, Signal, http_client};
use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::path::Path;

/// The length of the checksum at the end of a snapshot file.
const CHECKSUM_BYTES: u64 = 32;

/// Returns the cluster version and the storage version.
fn versions(member: &Member) -> (String, String) {
    let response = http_client::request("GET", &format!("{}/version", member.client_url), &[]);
    let body = response.expect("a response").body;
    let body: serde_json::Value = serde_json::from_str(&body).expect("JSON");
    let text = |name: &str| body[name].as_str().expect("text").to_owned();
    (text("etcdcluster"), text("storage"))
}

#[track_caller]
fn wait_for(member: &Member, version: &str) {
    let wanted = (version.to_owned(), version.to_owned());
    eventually(version, || (versions(member) == wanted).then_some(()));
    let status = member.client().status().expect("a status");
    assert_eq!(status.storage_version, version);
}

fn etcdctl(member: &Member) -> Etcdctl {
    Etcdctl::newest().with_endpoints(std::slice::from_ref(&member.client_url))
}

fn downgrade_of(member: &Member) -> DowngradeInfo {
    let status = member.client().status().expect("a status");
    status.downgrade_info.expect("it is always there")
}

fn downgrade_to(version: &str) -> DowngradeInfo {
    DowngradeInfo { enabled: true, target_version: version.to_owned() }
}

/// Returns the body of `/downgrade/enabled`, which joining members query on the peer listener.
fn enabled_for_peers(member: &Member) -> String {
    let url = format!("{}/downgrade/enabled", member.peer_url);
    let response = http_client::request("GET", &url, &[]).expect("a response");
    assert_eq!((response.status, response.header("content-type")), (200, "text/plain"));
    assert!(!response.header("x-etcd-cluster-id").is_empty(), "{response:?}");
    response.body
}

/// Saves a snapshot and returns its `cluster` bucket and its storage version.
fn snapshot_versions(member: &Member, home: &Path) -> (BTreeMap<String, String>, String) {
    let file = home.join("snapshot.db");
    // An existing file of the same name would be kept.
    let _ = fs::remove_file(&file);
    etcdctl(member).succeed(&["snapshot", "save", &file.to_string_lossy()]);
    let file = OpenOptions::new().read(true).write(true).open(&file).expect("a snapshot");
    let length = file.metadata().expect("its length").len();
    file.set_len(length - CHECKSUM_BYTES).expect("the checksum is removed");
    let reader = BoltReader::of(file).expect("a valid bbolt file");
    let bucket = |name: &str| -> BTreeMap<String, String> {
        let mut buckets =
            reader.entries(&reader.root()).map(|bucket| bucket.expect("a valid entry"));
        let bucket = buckets.find(|bucket| bucket.key == name).expect("a bucket");
        let Content::Bucket(pairs) = bucket.content else { panic!("{bucket:?}") };
        let pairs = reader.entries(&pairs).map(|pair| {
            let pair = pair.expect("a valid entry");
            let Content::Value(value) = pair.content else { panic!("{pair:?}") };
            (text(&pair.key), text(&value))
        });
        pairs.collect()
    };
    (bucket("cluster"), bucket("meta").remove("storageVersion").unwrap_or_default())
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn enabling_and_canceling_a_downgrade_keeps_all_data() {
    let fixture = Fixture::new();
    let mut member = fixture.start(&[]);
    wait_for(&member, "3.7.0");
    member.client().put("key", "value").expect("the member serves");
    assert_eq!(enabled_for_peers(&member), "false");
    let post = http_client::request("POST", &format!("{}/downgrade/enabled", member.peer_url), &[]);
    assert_eq!(post.expect("a response").status, 405);

    let output = etcdctl(&member).succeed(&["downgrade", "enable", "3.6"]);
    assert_eq!(output, "Downgrade enable success, cluster version 3.7\n");
    assert_eq!(downgrade_of(&member), downgrade_to("3.6.0"));
    assert_eq!(enabled_for_peers(&member), "true");
    wait_for(&member, "3.6.0");
    let metrics = Scrape::of(&member.client_url);
    assert_eq!(metrics.value("etcd_cluster_version{cluster_version=\"3.6\"}"), 1.0);
    assert_eq!(metrics.value("etcd_cluster_version{cluster_version=\"3.7\"}"), 0.0);
    let rejected = etcdctl(&member).fail(&["downgrade", "validate", "3.6"]);
    assert!(rejected.contains("etcdserver: invalid downgrade target version"), "{rejected}");
    let rejected = etcdctl(&member).fail(&["downgrade", "enable", "3.5"]);
    assert!(rejected.contains("etcdserver: cluster has a downgrade job in progress"), "{rejected}");
    let (cluster, storage) = snapshot_versions(&member, fixture.home());
    assert_eq!(cluster["clusterVersion"], "3.6.0");
    assert_eq!(cluster["downgrade"], r#"{"target-version":"3.6.0","enabled":true}"#);
    assert_eq!(storage, "3.6.0");

    member.stop(Signal::TERM);
    member.start();
    member.wait_until_ready();
    assert_eq!(
        (downgrade_of(&member), versions(&member).0),
        (downgrade_to("3.6.0"), "3.6.0".to_owned())
    );
    let output = etcdctl(&member).succeed(&["downgrade", "cancel"]);
    assert_eq!(output, "Downgrade cancel success, cluster version 3.6\n");
    assert_eq!(downgrade_of(&member), DowngradeInfo::default());
    wait_for(&member, "3.7.0");
    let (cluster, storage) = snapshot_versions(&member, fixture.home());
    assert_eq!(cluster["downgrade"], r#"{"target-version":"","enabled":false}"#);
    assert_eq!(storage, "3.7.0");
    let kept = member.client().get("key", Consistency::Linearizable).expect("the member serves");
    assert_eq!(kept.expect("the key exists").value, "value");
}

#[test]
fn a_downgrade_enabled_through_a_follower_reaches_all_members() {
    let cluster = Cluster::start(&ClusterConfig::loopback(3));
    cluster.members.iter().for_each(|member| wait_for(member, "3.7.0"));
    let follower = &cluster.members[(cluster.leader() + 1) % 3];
    etcdctl(follower).succeed(&["downgrade", "enable", "3.6.0"]);
    for member in &cluster.members {
        wait_for(member, "3.6.0");
        assert_eq!(downgrade_of(member), downgrade_to("3.6.0"));
        assert_eq!(enabled_for_peers(member), "true");
    }
    // The downgrade cannot complete, because no member runs the target version.
    etcdctl(follower).succeed(&["downgrade", "cancel"]);
    for member in &cluster.members {
        wait_for(member, "3.7.0");
        assert_eq!(downgrade_of(member), DowngradeInfo::default());
    }
}
