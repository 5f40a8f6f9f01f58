//! Metrics of keys, watchers, leases and applied commands.

use etcd_apply::{Outcome, Views};
use etcd_metrics::families::Families;
use etcd_proto::etcdserverpb::AlarmType;

pub(super) fn collect(views: &Views, families: &mut Families) {
    collect_operations(views, families);
    collect_revisions(views, families);
    collect_compactions(views, families);
    collect_watches(views, families);
    collect_leases(views, families);
    collect_commands(views, families);
    collect_cluster(views, families);
    collect_index(views, families);
}

fn collect_operations(views: &Views, families: &mut Families) {
    let metrics = views.mvcc.metrics();
    families.counter("etcd_mvcc_put_total", "Puts.", &metrics.puts);
    families.counter("etcd_mvcc_delete_total", "Deletes.", &metrics.deletes);
    families.counter("etcd_mvcc_range_total", "Ranges.", &metrics.ranges);
    let txns = "Transactions of more than one operation.";
    families.counter("etcd_mvcc_txn_total", txns, &metrics.txns);
    families.int_gauge(
        "etcd_debugging_mvcc_total_put_size_in_bytes",
        "Bytes of keys and values in puts.",
        metrics.put_bytes.get(),
    );
    let hashes = "Duration of hashing the whole state.";
    families.histogram("etcd_mvcc_hash_duration_seconds", hashes, &views.metrics().hashes);
    let hashes = "Duration of hashing the keys up to a revision.";
    families.histogram("etcd_mvcc_hash_rev_duration_seconds", hashes, &metrics.hashes);
}

fn collect_revisions(views: &Views, families: &mut Families) {
    let gauges = [
        ("current_revision", "The current revision.", views.mvcc.revision() as f64),
        ("compact_revision", "The last compacted revision.", views.mvcc.compact_revision() as f64),
        ("keys_total", "Keys.", views.mvcc.live_keys() as f64),
    ];
    for (name, help, value) in gauges {
        families.gauge(&format!("etcd_debugging_mvcc_{name}"), help, value);
    }
    let sizes = views.storage.internals().database_sizes();
    let total = "The most that was in use since the last defragmentation, in bytes.";
    families.int_gauge("etcd_mvcc_db_total_size_in_bytes", total, sizes.total);
    let in_use = "Size of the state without free space, in bytes.";
    families.int_gauge("etcd_mvcc_db_total_size_in_use_in_bytes", in_use, sizes.in_use);
    let help = "Size of the state with compacted revisions and before compression, in bytes.";
    families.int_gauge("etcd_state_stored_bytes", help, views.storage.sizes().total);
    let help = "Whether this member has data that it cannot read.";
    families.int_gauge("etcd_state_damaged", help, u64::from(views.storage.damage().is_some()));
    let lost = views.mvcc.lost_values();
    let help = "Values that keys have now, and that this member cannot read.";
    families.int_gauge("etcd_state_lost_current_values", help, lost.current as u64);
    let help = "Earlier values of keys that this member cannot read.";
    families.int_gauge("etcd_state_lost_superseded_values", help, lost.superseded as u64);
    let help = "Read transactions in progress.";
    let held = views.storage.internals().engine_stats().views;
    families.int_gauge("etcd_mvcc_db_open_read_transactions", help, held);
    families.gauge(
        "etcd_server_quota_backend_bytes",
        "The storage quota, in bytes.",
        views.quota.limit_bytes() as f64,
    );
    let revision = views.auth.store().revision() as f64;
    let help = "The revision of the auth store.";
    families.gauge("etcd_debugging_auth_revision", help, revision);
}

fn collect_compactions(views: &Views, families: &mut Families) {
    let metrics = views.mvcc.metrics();
    families.counter(
        "etcd_debugging_mvcc_db_compaction_keys_total",
        "Revisions that compactions have removed.",
        &metrics.compacted,
    );
    families.int_gauge(
        "etcd_debugging_mvcc_db_compaction_last",
        "Unix time of the last compaction, in seconds.",
        metrics.last_compaction(),
    );
    let histograms = [
        ("db_compaction_pause", "a batch of deletes of a compaction", &metrics.removals),
        ("db_compaction_total", "a compaction", &metrics.compactions),
        ("index_compaction_pause", "a step of a compaction in the index", &metrics.index_steps),
    ];
    for (name, what, histogram) in histograms {
        let name = format!("etcd_debugging_mvcc_{name}_duration_milliseconds");
        families.histogram(&name, &format!("Duration of {what}."), histogram);
    }
}

fn collect_watches(views: &Views, families: &mut Families) {
    let (hub, metrics) = (&views.hub, views.hub.metrics());
    let events = "Events sent to watchers.";
    families.counter("etcd_debugging_mvcc_events_total", events, &metrics.events);
    let gauges = [
        ("pending_events_total", "Events in the queues of watch streams.", metrics.pending.get()),
        (
            "slow_watcher_total",
            "Unsynced watchers: they read history until they have caught up.",
            hub.unsynced_watchers(),
        ),
        ("watch_stream_total", "Open watch streams.", hub.streams() as u64),
        ("watcher_total", "Watchers.", metrics.watchers.get()),
    ];
    for (name, help, value) in gauges {
        families.int_gauge(&format!("etcd_debugging_mvcc_{name}"), help, value);
    }
}

fn collect_leases(views: &Views, families: &mut Families) {
    let metrics = views.lessor.metrics();
    let counters = [
        ("granted", "Leases granted.", &metrics.granted),
        ("renewed", "Leases renewed by this member as the leader.", &metrics.renewed),
        ("revoked", "Leases revoked.", &metrics.revoked),
    ];
    for (name, help, count) in counters {
        families.counter(&format!("etcd_debugging_lease_{name}_total"), help, count);
    }
    let ttls = "Time to live of granted leases, in seconds.";
    families.histogram("etcd_debugging_lease_ttl_total", ttls, &metrics.ttls);
    families.int_gauge("etcd_lease_leases", "Leases.", views.lessor.count() as u64);
}

fn collect_commands(views: &Views, families: &mut Families) {
    let metrics = &views.metrics();
    let commands = metrics.commands().map(|(kind, outcome, times)| {
        let labels = vec![("op", kind.name()), ("success", success(outcome)), ("version", "v3")];
        (labels, times)
    });
    families.histograms(
        "etcd_server_apply_duration_seconds",
        "Duration of applying a command.",
        commands,
    );
    let ranges =
        metrics.ranges().map(|(outcome, times)| (vec![("success", success(outcome))], times));
    let help = "Duration of ranges.";
    families.histograms("etcd_server_range_duration_seconds", help, ranges);
    let slow = "Commands and reads that were slow to apply.";
    families.counter("etcd_server_slow_apply_total", slow, &metrics.slow);
}

fn success(outcome: Outcome) -> &'static str {
    if outcome == Outcome::Done { "true" } else { "false" }
}

fn collect_cluster(views: &Views, families: &mut Families) {
    let cluster = views.cluster();
    let current = cluster.version_number();
    let earlier =
        views.metrics().versions().into_iter().filter(|earlier| Some(*earlier) != current);
    let versions = earlier.map(|earlier| (earlier.short(), 0.0));
    let versions: Vec<_> = versions.chain(current.map(|current| (current.short(), 1.0))).collect();
    families.gauges(
        "etcd_cluster_version",
        "The cluster version: 1 for the current one, 0 for earlier ones.",
        versions.iter().map(|(version, value)| (vec![("cluster_version", &**version)], *value)),
    );
    let alarms = cluster.alarms.iter().map(|alarm| {
        let kind = AlarmType::try_from(alarm.alarm).map_or("UNKNOWN", |kind| kind.as_str_name());
        (kind, format!("{:x}", alarm.member_id))
    });
    let alarms: Vec<_> = alarms.collect();
    let alarms = alarms
        .iter()
        .map(|(kind, member)| (vec![("alarm_type", *kind), ("server_id", &**member)], 1.0));
    families.gauges("etcd_debugging_server_alarms", "Active alarms.", alarms);
}

fn collect_index(views: &Views, families: &mut Families) {
    let keys = "Keys in the index, deleted ones included.";
    families.int_gauge("etcd_index_keys", keys, views.mvcc.indexed_keys() as u64);
    families.int_gauge(
        "etcd_index_bytes",
        "Bytes of memory of the index, without the earlier revisions of keys.",
        views.mvcc.index_bytes() as u64,
    );
    families.int_gauge(
        "etcd_index_compactions_waiting",
        "Compactions in the queue.",
        views.mvcc.compaction_backlog() as u64,
    );
}
