//! Takeover of the last of three members with `--force-new-cluster`.

use super::source_cluster::{self, ClusterSpec};
use super::successor;
use etcd_tests::wait::eventually;
use etcd_tests::{History, Release, Signal};

const PREFIX: &str = "survivor/";

#[test]
fn the_last_member_of_an_etcd_becomes_a_single_member_cluster() {
    let mut cluster = source_cluster::start(&ClusterSpec::new(Release::V3_7, 3));
    let history = History::start(&cluster.client_urls(), 2, PREFIX);
    history.wait_for_more(200);
    let record = history.finish();
    // A member can apply entries before its own log has them. Without the third one, a commit needs that log.
    cluster.members[2].stop(Signal::KILL);
    eventually("a put", || cluster.members[0].client().put("last", "").ok());
    for member in &mut cluster.members[..2] {
        member.stop(Signal::KILL);
    }
    cluster.members.truncate(1);
    cluster.members[0].arguments.push("--force-new-cluster".to_owned());
    successor::start(&mut cluster, Release::V3_7);
    // The cluster keeps its single member after a restart without the flag.
    cluster.members[0].stop(Signal::KILL);
    cluster.members[0].arguments.pop();
    cluster.start_all();
    let client = cluster.members[0].client();
    client.put("k", "v").expect("it is a quorum");
    assert_eq!(client.members().expect("a response").members.len(), 1);
    record.check("m1", &client.get_prefix(PREFIX).expect("a serializable read"));
}
