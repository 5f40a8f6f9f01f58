//! Groups RocksDB's sources into a few files that include them, so that the compiler parses each
//! header and instantiates each template only a few times.

/// Enough files to occupy the CPUs of most machines.
const HOT_FILES: usize = 8;
const COLD_FILES: usize = 4;
/// A template. librocksdb-sys has the generated file in its own directory.
const VERSION_TEMPLATE: &str = "util/build_version.cc";
/// Prefixes of the sources that no read, write, flush or compaction of etcd-storage spends time in:
/// features that it does not use, and the handling of options.
const COLD: &[&str] = &[
    "cache/compressed_secondary_cache",
    "cache/secondary_cache",
    "cache/tiered_",
    "db/blob/",
    "db/compaction/compaction_picker_fifo",
    "db/compaction/compaction_service_job",
    "db/db_impl/compacted_db_impl",
    "db/db_impl/db_impl_experimental",
    "db/db_impl/db_impl_follower",
    "db/db_impl/db_impl_secondary",
    "db/db_info_dumper",
    "db/event_helpers",
    "db/experimental",
    "db/forward_iterator",
    "db/import_column_family_job",
    "db/repair",
    "db/transaction_log_impl",
    "db/wal_manager",
    "env/env_chroot",
    "env/env_encryption",
    "env/file_system_tracer",
    "env/fs_on_demand",
    "env/fs_remap",
    "env/mock_env",
    "memtable/hash_",
    "memtable/wbwi_",
    "options/",
    "table/adaptive/",
    "table/cuckoo/",
    "table/external_table",
    "table/plain/",
    "table/sst_file_dumper",
    "test_util/",
    "tools/",
    "trace_replay/",
    "utilities/",
];

/// One input of the compiler.
pub(super) struct UnityFile {
    pub(super) text: String,
    /// Whether the code is worth optimizing, which takes most of the compiler's time.
    pub(super) is_hot: bool,
}

/// Returns files that include each listed source once. The hot ones take longest and come first.
pub(super) fn files(list: &str) -> Vec<UnityFile> {
    let sources = list
        .split_whitespace()
        .map(|source| if source == VERSION_TEMPLATE { "build_version.cc" } else { source });
    let (cold, hot): (Vec<_>, Vec<_>) =
        sources.partition(|source| COLD.iter().any(|prefix| source.starts_with(prefix)));
    let mut files = Vec::new();
    for (sources, count, is_hot) in [(hot, HOT_FILES, true), (cold, COLD_FILES, false)] {
        for group in sources.chunks(sources.len().div_ceil(count).max(1)) {
            let text = group.iter().map(|source| format!("#include \"{source}\"\n")).collect();
            files.push(UnityFile { text, is_hot });
        }
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_source_is_included_once_and_only_cold_ones_are_not_optimized() {
        let sources = |directory| (0..30).map(move |number| format!("{directory}/{number}.cc"));
        let list: Vec<_> = sources("tools").chain(sources("db")).collect();
        let files = files(&list.join("\n"));
        assert_eq!(files.len(), HOT_FILES + COLD_FILES);
        for (directory, is_hot) in [("db", true), ("tools", false)] {
            let files = files.iter().filter(|file| file.is_hot == is_hot);
            let included = files.flat_map(|file| file.text.lines());
            assert!(included.eq(sources(directory).map(|name| format!("#include \"{name}\""))));
        }
    }
}
