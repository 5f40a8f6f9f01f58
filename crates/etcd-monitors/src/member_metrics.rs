//! The metrics that `etcdctl doctor` needs beside etcd's.

use std::time::UNIX_EPOCH;

use etcd_config::{AutoCompaction, Clustering, Role};
use etcd_gateway::AppState;
use etcd_metrics::families;
use etcd_raft::Agreement;

/// Registers the gauges `etcd_member_…`.
pub fn register(state: &AppState, role: Role, clustering: &Clustering) {
    let compacts = !matches!(clustering.auto_compaction(), Ok(AutoCompaction::Off));
    let (raft, views) = (state.raft.clone(), state.views.clone());
    families::register(&state.registry, "role", move |families| {
        let mut gauge = |name: &str, help, value: Option<f64>| {
            families.gauges(&format!("etcd_member_{name}"), help, value.map(|it| (Vec::new(), it)));
        };
        gauge(
            "leader_priority",
            "The value of --leader-priority.",
            Some(role.leader_priority.into()),
        );
        gauge("read_replica", "Whether --read-replica is set.", Some(role.read_replica.into()));
        gauge("auto_compaction", "Whether automatic compaction is on.", Some(compacts.into()));
        let awaits = Some(raft.awaits_promotion().into());
        gauge("awaits_promotion", "Whether the leader is to promote this learner.", awaits);
        let is = |agreement| Some((raft.agreement() == agreement).into());
        gauge(
            "checksum_agreed",
            "Whether a majority has this member's data.",
            is(Agreement::Agreed),
        );
        let help = "Whether another member has different data, and no majority has this member's.";
        gauge("checksum_disputed", help, Some(raft.agreement().has_difference().into()));
        let help =
            "Whether this member's data came with a snapshot, and no majority has confirmed them.";
        gauge("copied_data", help, Some(raft.has_copied_state().into()));
        let free = raft.free_bytes().map(|bytes| bytes as f64);
        gauge("disk_free_bytes", "Free space on the fuller of this member's disks.", free);
        let writing = Some(raft.log_write_time().as_secs_f64());
        gauge("log_write_seconds", "How long the current write to the log has taken.", writing);
        let now = UNIX_EPOCH.elapsed().ok().map(|time| time.as_secs_f64());
        gauge("time_seconds", "This member's clock, in Unix time.", now);
        let cluster = views.cluster();
        let members = Vec::from_iter(cluster.members.iter().map(|it| (it.id.to_string(), it.id)));
        families.gauges(
            "etcd_member_history_mismatch",
            "Whether this member refuses that one, since its data have another past.",
            members.iter().map(|(name, id)| {
                (vec![("Remote", name.as_str())], raft.has_other_history(*id).into())
            }),
        );
        families.gauges(
            "etcd_member_too_old",
            "Whether this member refuses that one, since its release is too old.",
            members
                .iter()
                .map(|(name, id)| (vec![("Remote", name.as_str())], raft.is_too_old(*id).into())),
        );
        families.gauges(
            "etcd_member_copy_refused",
            "Whether this member refuses a process that has that one's id, since another process has answered as that member.",
            members.iter().map(|(name, id)| {
                (vec![("Remote", name.as_str())], raft.refuses_copy_of(*id).into())
            }),
        );
        families.gauges(
            "etcd_member_peer_urls_unconfirmed",
            "Whether that member is connected, but this one cannot dial it, or has not done so at its current peer URLs.",
            members.iter().map(|(name, id)| {
                (vec![("Remote", name.as_str())], raft.doubts_peer_urls_of(*id).into())
            }),
        );
    });
}
