//! A new member counts as healthy five seconds after it was first reached.

use super::membership::{add, prepare, start};
use etcd_tests::cluster::LONG_ELECTION_TIMEOUT;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig};
use std::time::Duration;

const HEALTH_INTERVAL: Duration = Duration::from_secs(5);

#[test]
fn a_follower_counts_a_connection_from_when_the_new_member_opened_it() {
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(2));
    cluster.members[0].set_flag("--strict-reconfig-check", "false");
    cluster.start_all();
    let (leader, follower) = (cluster.members[0].id(), cluster.members[1].id());
    eventually("the first member as leader", || {
        cluster.members[cluster.leader()].client().move_leader(leader).ok()
    });
    let new = prepare(&mut cluster, "m3");
    let new_id = add(&mut cluster, 0, new);
    // It is also the timeout of connections, none of which may break on a busy machine.
    cluster.members[new].arguments.push(LONG_ELECTION_TIMEOUT.to_owned());
    start(&mut cluster, new);
    let reached = format!("peer became active\",\"peer-id\":\"{follower:x}");
    cluster.members[new].process().wait_for_line(&reached);
    std::thread::sleep(HEALTH_INTERVAL);
    cluster.members[1].client().remove_member(new_id).expect("all are healthy");
}
