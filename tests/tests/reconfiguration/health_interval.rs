//! A new member counts as healthy five seconds after it was first reached.

use super::membership::{add, id, prepare, start};
use etcd_tests::cluster::eventually;
use etcd_tests::{Cluster, ClusterConfig};
use std::time::Duration;

const HEALTH_INTERVAL: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(60);
/// Also the timeout of connections, none of which may break on a busy machine.
const ELECTION_TIMEOUT: &str = "--election-timeout=5000";

#[test]
fn a_follower_counts_a_connection_from_when_the_new_member_opened_it() {
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(2).flag(ELECTION_TIMEOUT));
    cluster.members[0].set_flag("--strict-reconfig-check", "false");
    cluster.start_all();
    let (leader, follower) = (id(&cluster, 0), id(&cluster, 1));
    eventually(TIMEOUT, "the first member as leader", || {
        cluster.members[cluster.leader()].client().move_leader(leader).ok()
    });
    let new = prepare(&mut cluster, "m3");
    let new_id = add(&mut cluster, 0, new);
    cluster.members[new].arguments.push(ELECTION_TIMEOUT.to_owned());
    start(&mut cluster, new);
    let reached = format!("peer became active\",\"peer-id\":\"{follower:x}");
    cluster.members[new].process().wait_for_line(&reached, TIMEOUT);
    std::thread::sleep(HEALTH_INTERVAL);
    cluster.members[1]
        .client()
        .with_deadline(TIMEOUT)
        .remove_member(new_id)
        .expect("all are healthy");
}
