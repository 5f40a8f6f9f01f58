//! Metrics of Raft and of the traffic between members.

use std::sync::Arc;

use etcd_membership::MemberId;
use etcd_metrics::families::{Families, Labels};
use etcd_metrics::{Counter, Distribution};
use etcd_raft::{PeerMetrics, Transfers};

use crate::components::Components;

pub(super) fn collect(member: &Components, families: &mut Families) {
    collect_leader(member, families);
    collect_proposals(member, families);
    collect_reads(member, families);
    collect_queues(member, families);
    let metrics = member.raft.metrics();
    let peers: Vec<Peer> = metrics.peers().into_iter().map(Peer::new).collect();
    collect_members(member, &peers, families);
    collect_traffic(&peers, families);
    collect_round_trips(&peers, families);
    collect_snapshots(&peers, families);
}

fn collect_leader(member: &Components, families: &mut Families) {
    let status = member.raft.status();
    let flag = |is: bool| u64::from(is);
    let gauges = [
        ("has_leader", "Whether a leader is known.", flag(status.leader.is_some())),
        ("is_leader", "Whether this member leads.", flag(status.is_leader())),
        ("is_learner", "Whether this member has no vote.", flag(status.is_learner)),
    ];
    for (name, help, value) in gauges {
        families.int_gauge(&format!("etcd_server_{name}"), help, value);
    }
    families.counters(
        "etcd_server_leader_changes_seen_total",
        "Leader changes that this member has seen.",
        [(Labels::new(), member.raft.leader_changes())],
    );
    families.int_gauge("etcd_raft_term", "The current term.", status.term);
    let late = "Heartbeats that this member sent late as the leader.";
    let late_heartbeats = &member.raft.metrics().late_heartbeats;
    families.counter("etcd_server_heartbeat_send_failures_total", late, late_heartbeats);
    families.int_gauge(
        "etcd_server_snapshot_apply_in_progress_total",
        "Whether a received snapshot is being installed.",
        member.raft.metrics().installing.get(),
    );
}

fn collect_proposals(member: &Components, families: &mut Families) {
    let status = member.raft.status();
    let gauges = [
        ("applied_total", "Index of the last applied entry.", status.applied.index),
        ("committed_total", "Index of the last committed entry.", status.committed),
        (
            "pending",
            "Proposals of this member that are not applied yet.",
            member.raft.proposals_pending() as u64,
        ),
    ];
    for (name, help, value) in gauges {
        families.int_gauge(&format!("etcd_server_proposals_{name}"), help, value);
    }
    families.counter(
        "etcd_server_proposals_failed_total",
        "Proposals of this member that failed, or whose outcome is unknown.",
        &member.raft.metrics().proposals_failed,
    );
}

fn collect_reads(member: &Components, families: &mut Families) {
    let metrics = member.raft.metrics();
    families.counter(
        "etcd_server_read_indexes_failed_total",
        "Read index requests that failed because the leader changed.",
        &metrics.barriers_failed,
    );
    families.counter(
        "etcd_server_slow_read_indexes_total",
        "Read index requests that timed out.",
        &metrics.barriers_slow,
    );
}

fn collect_queues(member: &Components, families: &mut Families) {
    let (proposals, reads) = member.raft.queues();
    let mut gauges = vec![
        ("queue_proposals", "Proposals in the queue for the log.", proposals as u64),
        ("queue_reads", "Reads in the queue for a read index.", reads as u64),
        ("backlog_entries", "Committed entries that are not applied yet.", member.raft.backlog()),
    ];
    if let Some(log) = member.raft.log_stats() {
        gauges.extend([
            ("log_queue", "Operations in the queue of the log's writer.", log.queue),
            ("log_first_index", "Index of the first entry of the log.", log.first),
            ("log_last_index", "Index of the last entry of the log.", log.last),
            ("log_entries_in_memory", "Log entries in memory.", log.entries_in_memory),
            ("log_bytes_in_memory", "Bytes of log entries in memory.", log.bytes_in_memory),
        ]);
    }
    for (name, help, value) in gauges {
        families.int_gauge(&format!("etcd_raft_{name}"), help, value);
    }
}

/// Another member that this one has had a connection with.
struct Peer {
    id: String,
    metrics: Arc<PeerMetrics>,
}

impl Peer {
    fn new((id, metrics): (MemberId, Arc<PeerMetrics>)) -> Peer {
        Peer { id: id.to_string(), metrics }
    }
}

fn collect_members(member: &Components, peers: &[Peer], families: &mut Families) {
    let local = member.member_id.to_string();
    let pair = |remote| vec![("Local", &*local), ("Remote", remote)];
    let cluster = member.views.cluster();
    let members = cluster.members.iter().map(|member| (member.id.to_string(), 1.0));
    let removed = cluster.members.removed().map(|id| (id.to_string(), 0.0));
    let known: Vec<(String, f64)> = members.chain(removed).collect();
    families.gauges(
        "etcd_network_known_peers",
        "1 for each member of the cluster, 0 for each removed one.",
        known.iter().map(|(id, value)| (pair(id), *value)),
    );
    let active = peers.iter().map(|peer| {
        let is_active = peer.metrics.connections.get() > 0;
        (pair(&peer.id), f64::from(u8::from(is_active)))
    });
    families.gauges(
        "etcd_network_active_peers",
        "Peers with a connection in either direction.",
        active,
    );
    let lost = peers.iter().map(|peer| (pair(&peer.id), peer.metrics.losses.get()));
    families.counters(
        "etcd_network_disconnected_peers_total",
        "Times that the last connection with a peer was lost.",
        lost.filter(|(_, times)| *times > 0),
    );
}

fn collect_traffic(peers: &[Peer], families: &mut Families) {
    type Counted = fn(&PeerMetrics) -> &Counter;
    let counters: [(&str, &str, &'static str, Counted); 4] = [
        ("sent_bytes", "Bytes sent to a peer.", "To", |peer| &peer.sent_bytes),
        ("sent_failures", "Failed connections to a peer.", "To", |p| &p.send_failures),
        ("received_bytes", "Bytes received from a peer.", "From", |p| &p.received_bytes),
        ("received_failures", "Failed connections from a peer.", "From", |peer| {
            &peer.receive_failures
        }),
    ];
    for (name, help, label, counted) in counters {
        let samples =
            peers.iter().map(|peer| (vec![(label, &*peer.id)], counted(&peer.metrics).get()));
        let samples = samples.filter(|(_, count)| *count > 0);
        families.counters(&format!("etcd_network_peer_{name}_total"), help, samples);
    }
}

fn collect_round_trips(peers: &[Peer], families: &mut Families) {
    let trips =
        peers.iter().map(|peer| (vec![("To", &*peer.id)], peer.metrics.round_trips.distribution()));
    families.histograms(
        "etcd_network_peer_round_trip_time_seconds",
        "Round-trip time of heartbeats.",
        trips.filter(|(_, times)| times.count > 0),
    );
}

fn collect_snapshots(peers: &[Peer], families: &mut Families) {
    type TransfersOf = fn(&PeerMetrics) -> &Transfers;
    let directions: [(&str, &'static str, TransfersOf); 2] = [
        ("send", "To", |peer| &peer.snapshots_sent),
        ("receive", "From", |peer| &peer.snapshots_received),
    ];
    for (direction, label, transfers_of) in directions {
        let peers = peers.iter().map(|peer| (&*peer.id, transfers_of(&peer.metrics)));
        let peers: Vec<(&str, &Transfers, Distribution)> = peers
            .map(|(id, transfers)| (id, transfers, transfers.times.distribution()))
            .filter(|(_, transfers, times)| {
                times.count + transfers.failed.get() + transfers.under_way.get() > 0
            })
            .collect();
        let labels = |id| vec![(label, id)];
        let name = |what: &str| format!("etcd_network_snapshot_{direction}_{what}");
        let under_way = peers.iter().map(|(id, t, _)| (labels(*id), t.under_way.get() as f64));
        families.gauges(&name("inflights_total"), "Snapshot transfers in progress.", under_way);
        let succeeded = peers.iter().map(|(id, t, _)| (labels(*id), t.succeeded.get()));
        let succeeded = succeeded.filter(|(_, count)| *count > 0);
        families.counters(&name("success"), "Successful snapshot transfers.", succeeded);
        let failed = peers.iter().map(|(id, t, _)| (labels(*id), t.failed.get()));
        let failed = failed.filter(|(_, count)| *count > 0);
        families.counters(&name("failures"), "Failed snapshot transfers.", failed);
        let times = peers.iter().filter(|(_, _, times)| times.count > 0);
        let times = times.map(|(id, _, times)| (labels(*id), times.clone()));
        families.histograms(
            &name("total_duration_seconds"),
            "Duration of snapshot transfers.",
            times,
        );
    }
}
