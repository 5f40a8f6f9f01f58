//! A live bump raises the revision by far, and all that counts revisions goes on.

use etcd_proto::etcdserverpb::tenant_keyspace_request::Action;
use etcd_tests::keyspaces::FLAGS;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Etcdctl, Fixture, Member};

use super::{
    assert_filled, change, enable_auth, fill, login, ok, run, with_archive, with_restored,
};

const BUMPED: i64 = 1_000_000_000_000;

#[test]
fn a_bump_ends_watches_and_outlasts_a_crash_right_after_it() {
    if !server_is_ours() {
        return;
    }
    let config = FLAGS.into_iter().fold(ClusterConfig::loopback(3), ClusterConfig::flag);
    let mut cluster = Cluster::start(&config);
    let member = &cluster.members[0];
    fill(member);
    let etcdctl = Etcdctl::ours().with_endpoints(&[&member.client_url]).with_user("ann", "ann");
    let watch = etcdctl.spawn(&["watch", "last", "--rev=4"]);
    watch.wait_for_line("PUT");
    change(member, "", Action::BumpRevision(BUMPED));
    watch.wait_for_line("compacted");
    cluster.members.iter_mut().for_each(Member::kill);
    cluster.start_all();
    cluster.members.iter().for_each(assert_filled);
    assert_eq!(login(&cluster.members[1], "ann").put("later", "").expect("a put"), BUMPED + 1);
    let hashes = cluster.members.iter().map(|member| {
        let root = login(member, "root");
        root.get_prefix("/a/").expect("a linearizable read");
        root.hash_kv(BUMPED + 1).expect("a hash").hash
    });
    let hashes = Vec::from_iter(hashes);
    assert_eq!(hashes, [hashes[0]; 3]);
}

#[test]
fn the_archive_has_the_states_on_both_sides_of_a_bump() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let (member, archive) = with_archive(&fixture);
    fill(&member);
    change(&member, "", Action::BumpRevision(BUMPED));
    archive.wait_for(BUMPED);
    ok(&member, "ann", "put later value");
    archive.wait_for(BUMPED + 1);
    archive.run(&["verify"]).expect("a whole archive");
    let ranges = archive.ranges().into_iter().map(|it| it.1.into_inner());
    assert_eq!(Vec::from_iter(ranges), [(1, BUMPED + 1)]);
    let history = ok(&member, "root", "history --prefix /a/ --diff");
    assert!(["old", "new", "later"].iter().all(|it| history.contains(it)), "{history}");

    for (wanted, revision) in [(4, 4), (BUMPED / 2, 4), (BUMPED, BUMPED), (BUMPED + 1, BUMPED + 1)]
    {
        let target = format!("--to-revision={wanted}");
        let flags = [&*target, "--bump-revision=0"];
        let restore = |it: &Member| drop(archive.restore(it, &flags).expect("a restore"));
        with_restored(restore, |restored| {
            assert_filled(restored);
            assert_eq!(login(restored, "ann").put("next", "").expect("a put"), revision + 1);
        });
    }
}

#[test]
fn auto_compaction_goes_on_after_a_bump() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--auto-compaction-retention=1s", FLAGS[1]]);
    member.client().tenant_upgrade().expect("the rules");
    enable_auth(&member);
    let root = login(&member, "root");
    root.put("k", "").expect("a put");
    change(&member, "", Action::BumpRevision(BUMPED));
    let first = root.put("k", "").expect("a put");
    root.put("k", "").expect("a put");
    let read_first = || run(&member, "root", &format!("get k --rev={first}"), "");
    let refusal = eventually("a compaction", || read_first().err());
    assert!(refusal.contains("compacted"), "{refusal}");
}
