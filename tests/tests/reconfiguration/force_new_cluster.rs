//! `--force-new-cluster` turns the last surviving member into a single-member cluster.

use super::membership;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, History, Signal, process};

const PREFIX: &str = "solitude/";

#[test]
fn the_last_member_of_three_becomes_a_cluster_of_one_with_all_its_data() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    let history = History::start(&cluster.client_urls(), 4, PREFIX);
    history.wait_for_more(200);
    let record = history.finish();
    // A member can apply entries before its own log has them. Without the third one, a commit needs that log.
    cluster.members[2].stop(Signal::KILL);
    eventually("a put", || cluster.members[0].client().put("last", "").ok());
    let before = cluster.members[0].client().status().expect("a status").header;
    for member in &mut cluster.members[..2] {
        member.stop(Signal::KILL);
    }
    cluster.members.truncate(1);
    cluster.members[0].arguments.push("--force-new-cluster".to_owned());
    cluster.start_all();

    let client = cluster.members[0].client();
    let after = client.put("a", "1").map(|_| client.status().expect("a status").header);
    let (before, after) = (before.expect("a header"), after.expect("one serves").expect("one"));
    assert_eq!((before.member_id, before.cluster_id), (after.member_id, after.cluster_id));
    assert_eq!(membership::member_list(&cluster, 0), [("m1".to_owned(), false)]);
    // etcd drops entries that its log does not mark as committed, even acknowledged ones.
    if process::server_is_ours() {
        record.check("m1", &client.get_prefix(PREFIX).expect("a serializable read"));
    }

    // The cluster can grow again, also after a restart without the flag.
    cluster.members[0].stop(Signal::KILL);
    cluster.members[0].arguments.pop();
    cluster.start_all();
    let index = membership::prepare(&mut cluster, "new");
    membership::add(&mut cluster, 0, index);
    membership::start(&mut cluster, index);
    cluster.wait_for_same_revision();
    let stored = |index: usize| cluster.members[index].client().get_prefix(PREFIX).expect("a read");
    assert_eq!(stored(index), stored(0));
}
