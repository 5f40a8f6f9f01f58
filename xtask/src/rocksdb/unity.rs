//! Groups RocksDB's sources into a few files that include them, so that the compiler parses each
//! header and instantiates each template only a few times.

/// More files would occupy more CPUs, but each parses the headers again. Fewer would need more memory.
const HOT_FILES: usize = 6;
const COLD_FILES: usize = 4;
/// A template. librocksdb-sys has the generated file in its own directory.
const VERSION_TEMPLATE: &str = "util/build_version.cc";
/// Prefixes of the sources that no read, write, flush or compaction of etcd-storage spends time in:
/// features that it does not use, the handling of options, and what runs once for a file or a start.
const COLD: &[&str] = &[
    "cache/clock_cache",
    "cache/compressed_secondary_cache",
    "cache/secondary_cache",
    "cache/tiered_",
    "db/blob/",
    "db/compaction/compaction_picker",
    "db/compaction/compaction_service_job",
    "db/db_filesnapshot",
    "db/db_impl/compacted_db_impl",
    "db/db_impl/db_impl_debug",
    "db/db_impl/db_impl_experimental",
    "db/db_impl/db_impl_follower",
    "db/db_impl/db_impl_open",
    "db/db_impl/db_impl_readonly",
    "db/db_impl/db_impl_secondary",
    "db/db_info_dumper",
    "db/error_handler",
    "db/event_helpers",
    "db/experimental",
    "db/external_sst",
    "db/forward_iterator",
    "db/import_column_family_job",
    "db/log_reader",
    "db/multi_scan",
    "db/repair",
    "db/transaction_log_impl",
    "db/version_builder",
    "db/version_edit_handler",
    "db/wal_edit",
    "db/wal_manager",
    "db/wide/wide_",
    "env/env_chroot",
    "env/env_encryption",
    "env/file_system_tracer",
    "env/fs_on_demand",
    "env/fs_remap",
    "env/mock_env",
    "file/delete_scheduler",
    "file/sst_file_manager",
    "logging/",
    "memtable/hash_",
    "memtable/vectorrep",
    "memtable/wbwi_",
    "monitoring/statistics",
    "options/",
    "table/adaptive/",
    "table/block_based/block_based_table_factory",
    "table/block_based/multi_scan",
    "table/block_based/partitioned_",
    "table/cuckoo/",
    "table/external_table",
    "table/plain/",
    "table/sst_file_",
    "test_util/",
    "trace_replay/",
    "util/auto_tune",
    "util/io_dispatcher",
    "util/rate_limiter",
    "utilities/",
];
/// Prefixes of the sources that the C API cannot reach.
const UNUSED: &[&str] = &[
    "test_util/transaction_",
    "tools/",
    "utilities/agg_merge/",
    "utilities/blob_db/",
    "utilities/cache_dump",
    "utilities/cassandra/",
    "utilities/env_mirror",
    "utilities/fault_injection",
    "utilities/option_change_migration/",
    "utilities/persistent_cache/",
    "utilities/simulator_cache/",
    "utilities/sorted_run_builder/",
];

/// Optimized code leaves the methods of `std::string` to libstdc++, while unoptimized code has copies of them, which the
/// linker would find first. This gives the optimized code its own.
pub(super) const STRING_METHODS: &str =
    "#include <string>\ntemplate class std::basic_string<char>;\n";

/// One input of the compiler.
pub(super) struct UnityFile {
    pub(super) text: String,
    /// Whether the code is worth optimizing, which takes most of the compiler's time.
    pub(super) is_hot: bool,
}

/// Returns files that include each needed source of the list once. The hot ones take longest and come first.
pub(super) fn files(list: &str) -> Vec<UnityFile> {
    let is_in = |prefixes: &[&str], source: &str| prefixes.iter().any(|it| source.starts_with(it));
    let sources = list
        .split_whitespace()
        .filter(|source| !is_in(UNUSED, source))
        .map(|source| if source == VERSION_TEMPLATE { "build_version.cc" } else { source });
    let (cold, hot): (Vec<_>, Vec<_>) = sources.partition(|source| is_in(COLD, source));
    let mut files = vec![UnityFile { text: STRING_METHODS.to_owned(), is_hot: true }];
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
    fn every_needed_source_is_included_once_and_only_cold_ones_are_not_optimized() {
        let sources = |directory| (0..30).map(move |number| format!("{directory}/{number}.cc"));
        let list: Vec<_> = ["tools", "options", "db"].into_iter().flat_map(sources).collect();
        let files = files(&list.join("\n"));
        let (strings, files) = files.split_first().unwrap();
        assert!(strings.is_hot && strings.text == STRING_METHODS);
        assert_eq!(files.len(), HOT_FILES + COLD_FILES);
        for (directory, is_hot) in [("db", true), ("options", false)] {
            let files = files.iter().filter(|file| file.is_hot == is_hot);
            let included = files.flat_map(|file| file.text.lines());
            assert!(included.eq(sources(directory).map(|name| format!("#include \"{name}\""))));
        }
    }
}
