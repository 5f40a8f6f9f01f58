//! Takeover of a data directory that etcdutl restored from a snapshot.

use super::source_cluster::{ClusterSpec, SourceCluster};
use super::successor;
use etcd_tests::{Cluster, Contents, Etcdctl, Etcdutl, Release, Signal, random};

/// The restore options that keep clients from seeing a revision twice, and the resulting increase
/// of the revision.
const BUMP: [&str; 2] = ["--bump-revision=1000000", "--mark-compacted"];
const BUMPED: i64 = 1_000_000;

#[test]
fn a_directory_restored_by_etcdutl_is_taken_over() {
    // The tools may have to be built, so get them before the load starts.
    let (etcdctl, etcdutl) = (Etcdctl::newest(), Etcdutl::of(Release::V3_7));
    let mut random = random::rng();
    let source = SourceCluster::start(ClusterSpec::new(Release::V3_7, 1), &mut random);
    source.wait_for_puts(300);
    let file = source.cluster.home.path().join("snapshot.db");
    let etcdctl = etcdctl.with_endpoints(&source.cluster.client_urls());
    etcdctl.succeed(&["snapshot", "save", &file.to_string_lossy()]);
    let mut cluster = source.kill(&mut random).cluster;
    let saved = etcdutl.snapshot_status(&file).revision;

    for (options, revision) in [(&[][..], saved), (&BUMP, saved + BUMPED)] {
        restore(&etcdutl, &cluster, &file.to_string_lossy(), options);
        // Move to a new revision: for one that is being compacted, HashKV may return the old hash.
        let next = |cluster: &Cluster| {
            let put = cluster.members[0].client().put("restored", "").expect("a put");
            assert_eq!(put, revision + 1);
            put
        };
        let expected = successor::contents_in_etcd(&mut cluster, Release::V3_7, next);
        successor::start(&mut cluster, Release::V3_7);
        let revision = next(&cluster);
        let contents = Contents::of(&cluster, revision);
        contents.assert_same("the server under test", &expected, "etcd");
        cluster.members[0].stop(Signal::KILL);
    }
}

/// Replaces the data of the cluster's first member with the snapshot.
pub(super) fn restore(etcdutl: &Etcdutl, cluster: &Cluster, file: &str, options: &[&str]) {
    let member = &cluster.members[0];
    member.delete_data();
    let arguments = [
        format!("--name={}", member.name),
        format!("--data-dir={}", member.data_dir.display()),
        format!("--initial-cluster={}", cluster.initial_cluster()),
        format!("--initial-advertise-peer-urls={}", member.peer_url),
    ];
    let arguments = arguments.iter().map(String::as_str).chain(options.iter().copied());
    let arguments: Vec<&str> = ["snapshot", "restore", file].into_iter().chain(arguments).collect();
    etcdutl.succeed(&arguments);
}
