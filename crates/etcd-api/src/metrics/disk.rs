//! Metrics of the write-ahead log, of the state's files, and of RocksDB.

use etcd_metrics::families::{Families, Labels};
use etcd_storage::EngineStats;

use crate::components::Components;

pub(super) fn collect(member: &Components, families: &mut Families) {
    collect_log(member, families);
    collect_state(member, families);
    collect_snapshots(member, families);
    collect_engine(member, families);
}

fn collect_log(member: &Components, families: &mut Families) {
    let Some(log) = member.raft.log_stats() else { return };
    let written = log.written_bytes;
    families.int_gauge("etcd_disk_wal_write_bytes_total", "Bytes written to the log.", written);
    families.histograms(
        "etcd_disk_wal_write_duration_seconds",
        "Duration of a write to the log, which has all operations of the queue.",
        [(Labels::new(), log.groups)],
    );
    families.histograms(
        "etcd_disk_wal_fsync_duration_seconds",
        "Duration of an fsync of the log.",
        [(Labels::new(), log.syncs)],
    );
    families.int_gauge("etcd_raft_log_segments", "Files of the log.", log.segments);
}

fn collect_state(member: &Components, families: &mut Families) {
    let (metrics, applied) = (member.views.storage.metrics(), member.views.metrics());
    let commits = "Duration of a commit of applied entries.";
    families.histogram("etcd_disk_backend_commit_duration_seconds", commits, &metrics.commits);
    let name = "etcd_debugging_disk_backend_commit_write_duration_seconds";
    families.histogram(
        name,
        "Duration of the write of a commit, which is all of it.",
        &metrics.commits,
    );
    families.histogram(
        "etcd_disk_backend_defrag_duration_seconds",
        "Duration of a defragmentation.",
        &metrics.compactions,
    );
    families.int_gauge(
        "etcd_disk_defrag_inflight",
        "Whether a defragmentation is in progress.",
        metrics.compacting.get().min(1),
    );
    families.histogram(
        "etcd_disk_backend_snapshot_duration_seconds",
        "Duration of sending a snapshot to a client.",
        &applied.copies,
    );
    let files = member.views.storage.internals().revision_files() as u64;
    families.int_gauge("etcd_state_revision_files", "Files that hold the keys' revisions.", files);
}

fn collect_snapshots(member: &Components, families: &mut Families) {
    let (flushes, raft) = (&member.views.storage.metrics().flushes, member.raft.metrics());
    let help = "Duration of a flush of the memtables to synced files.";
    families.histogram("etcd_snap_fsync_duration_seconds", help, flushes);
    families.histogram("etcd_debugging_snap_save_total_duration_seconds", help, flushes);
    families.histogram(
        "etcd_snap_db_fsync_duration_seconds",
        "Duration of an fsync of a file of a received snapshot.",
        &raft.snapshot_syncs,
    );
    families.histogram(
        "etcd_snap_db_save_total_duration_seconds",
        "Duration of receiving and saving a snapshot.",
        &raft.snapshot_saves,
    );
}

fn collect_engine(member: &Components, families: &mut Families) {
    let engine = member.views.storage.internals().engine_stats();
    type Property = fn(&EngineStats) -> u64;
    let gauges: [(&str, &str, Property); 13] = [
        ("file_bytes", "Bytes of SST files.", |engine| engine.file_bytes),
        ("memory_table_bytes", "Bytes of the memtables.", |engine| engine.memory_table_bytes),
        (
            "table_reader_bytes",
            "Bytes of memory for the indexes and filters of SST files.",
            |engine| engine.table_reader_bytes,
        ),
        ("pending_compaction_bytes", "Bytes that wait for a compaction.", |engine| {
            engine.pending_compaction_bytes
        }),
        ("running_compactions", "Running compactions.", |engine| engine.running_compactions),
        ("running_flushes", "Running flushes.", |engine| engine.running_flushes),
        ("rows", "Estimated number of keys.", |engine| engine.rows),
        ("views", "Open snapshots of the state.", |engine| engine.views),
        ("delayed_write_bytes_per_second", "The rate that writes are delayed to.", |engine| {
            engine.delayed_write_rate
        }),
        ("writes_stopped", "Whether writes are stopped.", |engine| engine.writes_stopped),
        ("background_errors_total", "Errors of background work.", |engine| {
            engine.background_errors
        }),
        ("block_cache_bytes", "Bytes in the block cache.", |engine| engine.cache_bytes),
        ("block_cache_limit_bytes", "Capacity of the block cache, in bytes.", |engine| {
            engine.cache_limit_bytes
        }),
    ];
    for (name, help, property) in gauges {
        families.int_gauge(&format!("etcd_rocksdb_{name}"), help, property(&engine));
    }
    let levels = (0..).map(|level: u32| level.to_string()).zip(&engine.files);
    let levels: Vec<_> = levels.collect();
    let samples = levels.iter().map(|(level, files)| (vec![("level", &**level)], **files as f64));
    families.gauges("etcd_rocksdb_level_files", "SST files at a level.", samples);
}
