//! The memory of a member's caches, by which an operator tells them from a leak.

use etcd_metrics::families::Families;

use crate::components::Components;

pub(super) fn collect(member: &Components, families: &mut Families) {
    let engine = member.views.storage.internals().engine_stats();
    let caches = [
        ("raft-log", member.raft.log_stats().map_or(0, |log| log.bytes_in_memory)),
        ("revisions", member.views.storage.internals().cache_bytes() as u64),
        ("rocksdb", engine.cache_bytes + engine.memory_table_bytes + engine.table_reader_bytes),
        ("watch", member.views.hub.cache_bytes() as u64),
    ];
    let caches = caches.map(|(name, bytes)| (vec![("cache", name)], bytes as f64));
    families.gauges("etcd_memory_cache_bytes", "Bytes that a cache holds.", caches);
}
