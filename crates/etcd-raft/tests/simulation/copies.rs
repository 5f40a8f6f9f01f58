//! A copy of a member's directory runs beside its original.

use std::time::Duration;

use tokio::time::sleep;

use crate::cluster::{Cluster, Config};
use crate::scenarios::{PAIR, check};

#[test]
fn a_copy_of_a_follower_gets_no_entries_while_its_original_is_down() {
    check(1, async {
        let cluster = Cluster::new(Config { members: 3, snapshot_entries: 5000, ..PAIR }).await;
        let follower = cluster.leader() % 3 + 1;
        cluster.run_copy_beside(follower, &[follower].into()).await;
    });
}

#[test]
fn a_copy_neither_votes_nor_is_elected_where_the_quorum_lacks_its_original() {
    check(2, async {
        let cluster = Cluster::new(Config { is_framed: false, pre_vote: false, ..PAIR }).await;
        for original in [1, 2] {
            sleep(Duration::from_secs(1)).await;
            cluster.run_copy_beside(original, &[original].into()).await;
            cluster.recover().await;
        }
    });
}
