//! Helpers for the tests in which members lose data or meet another history.

use etcd_tests::client::Consistency;
use etcd_tests::history::Record;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, History, Member};
use std::time::Duration;

/// How long a test watches for an election that must not happen. A slow machine can only hide one.
pub(crate) const ELECTIONS: Duration = Duration::from_secs(4);

pub(crate) const LOST_DATA: &str = "this member has lost data";
pub(crate) const CAUGHT_UP: &str = "this member has caught up";
pub(crate) const CANNOT_REJOIN: &str = "cannot rejoin";

/// Members that change their membership without waiting for five healthy seconds.
pub(crate) fn config(size: usize) -> ClusterConfig {
    ClusterConfig::loopback(size).default_timeouts().flag("--strict-reconfig-check=false")
}

/// Puts under one prefix.
pub(crate) struct Writes {
    pub(crate) prefix: &'static str,
    pub(crate) record: Record,
}

impl Writes {
    /// Makes at least `count` acknowledged puts through a member.
    pub(crate) fn through(member: &Member, prefix: &'static str, count: usize) -> Writes {
        let history = writers(member, prefix);
        while history.acknowledged() < count {
            history.wait_for_more(1);
        }
        Writes { prefix, record: history.finish() }
    }

    /// Checks that each member has them all as soon as it answers a linearizable read.
    #[track_caller]
    pub(crate) fn check(&self, members: &[Member]) {
        for member in members {
            let client = member.client();
            eventually("a read", || client.get("a", Consistency::Linearizable).ok());
            self.record.check(&member.name, &client.get_prefix(self.prefix).expect("a read"));
        }
    }
}

/// Starts writers that use only this member.
pub(crate) fn writers(member: &Member, prefix: &str) -> History {
    History::start(std::slice::from_ref(&member.client_url), 16, prefix)
}

/// Makes a member the leader.
pub(crate) fn lead(cluster: &Cluster, index: usize) {
    eventually("a leadership transfer", || {
        let (id, leads) = cluster.members[index].role().ok()?;
        if !leads {
            let _ = cluster.members[cluster.leader()].client().move_leader(id);
        }
        leads.then_some(())
    });
}

/// Keeps the members running, as a supervisor does, until each acknowledges a put.
#[track_caller]
pub(crate) fn supervise_until_serving(members: &mut [Member]) {
    eventually("a put through each member", || {
        members.iter_mut().for_each(Member::keep_running);
        let serves = |member: &Member| member.is_ready() && member.client().put("a", "").is_ok();
        members.iter().all(serves).then_some(())
    });
}

/// Checks that the first of three members counts towards the quorum. Kills the last.
#[track_caller]
pub(crate) fn check_first_member_votes(cluster: &mut Cluster) {
    cluster.members[2].kill();
    let client = cluster.members[0].client();
    eventually("a quorum of two", || client.put("a", "").ok());
}
