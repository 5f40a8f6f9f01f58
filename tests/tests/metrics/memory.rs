//! The metrics of memory tell a cache from other allocations, and the allocator can return freed memory.

use std::fs;

use etcd_proto::etcdserverpb as pb;
use etcd_tests::client::Consistency;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Fixture, Scrape};

use super::workload::{WatchStream, get, put, txn};

const VALUE_BYTES: usize = 3000;
const KEYS_PER_TXN: usize = 100;
const TXNS: usize = 10;

fn cached(scrape: &Scrape, cache: &str) -> f64 {
    scrape.value(&format!("etcd_memory_cache_bytes{{cache=\"{cache}\"}}"))
}

#[test]
fn caches_are_counted_and_a_compaction_frees_the_blocks_of_its_files() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    let client = member.client();
    let _watch = WatchStream::start(&member, 0);
    let keys = |txn: usize| (0..KEYS_PER_TXN).map(move |key| format!("k{txn}/{key}"));
    let value = "v".repeat(VALUE_BYTES);
    for number in 0..TXNS {
        txn(&client, Vec::new(), keys(number).map(|key| put(&key, &value)).collect());
    }
    for number in 0..TXNS {
        txn(&client, Vec::new(), keys(number).map(|key| get(&key)).collect());
    }
    let data_bytes = (TXNS * KEYS_PER_TXN * VALUE_BYTES) as f64;
    let full = Scrape::of(&member.client_url);
    for cache in ["revisions", "watch"] {
        let bytes = cached(&full, cache);
        assert!((0.8 * data_bytes..1.5 * data_bytes).contains(&bytes), "{cache}: {bytes}");
    }
    let allocated = full.value("etcd_memory_allocated_bytes");
    assert!(allocated > cached(&full, "revisions") + cached(&full, "watch"), "{allocated}");

    client.delete_prefix("k").expect("a delete");
    let revision = client.put("last", "value").expect("a put");
    client.compact(pb::CompactionRequest { revision, physical: true }).expect("a compaction");
    client.defragment().expect("a defragmentation");
    client.get("last", Consistency::Linearizable).expect("a get");
    eventually("a cache without the removed blocks", || {
        (cached(&Scrape::of(&member.client_url), "revisions") < 0.01 * data_bytes).then_some(())
    });
}

/// systemd's `MemoryDenyWriteExecute` refuses a thread whose stack is executable.
#[test]
fn the_allocator_has_its_threads_and_no_memory_is_writable_and_executable() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    let process = format!("/proc/{}", member.process().id());
    eventually("a thread of jemalloc", || {
        let threads = fs::read_dir(format!("{process}/task")).expect("the threads").flatten();
        let mut names = threads.filter_map(|it| fs::read_to_string(it.path().join("comm")).ok());
        names.find(|name| name.starts_with("jemalloc"))
    });
    let mappings = fs::read_to_string(format!("{process}/maps")).expect("the mappings");
    assert!(!mappings.contains(" rwxp "), "{mappings}");
}
