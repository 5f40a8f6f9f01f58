//! The `etcd-server` binary: a drop-in for etcd.

use std::process::ExitCode;

/// Linking jemalloc also replaces `malloc`, so RocksDB uses the same heap. Only the binary may link
/// it: the library would replace the allocator of a program that embeds a member.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// jemalloc's settings, as a C string; `MALLOC_CONF` overrides them. A range of a million keys can
/// run on any thread. With one arena per thread and ten seconds before freed memory is returned, a
/// few such ranges would hold gigabytes. One second would be too short: it would also return pages
/// that the next writes need.
#[cfg(feature = "jemalloc")]
#[allow(unsafe_code, reason = "jemalloc reads a pointer of this name before `main` runs")]
#[unsafe(export_name = "malloc_conf")]
#[used]
static ALLOCATOR_SETTINGS: &[u8; 47] = b"narenas:4,dirty_decay_ms:4000,muzzy_decay_ms:0\0";

fn main() -> ExitCode {
    #[cfg(feature = "jemalloc")]
    start_purging_threads();
    #[cfg(feature = "jemalloc")]
    let run = || etcd_server::run_with_allocator(allocated_bytes);
    #[cfg(not(feature = "jemalloc"))]
    let run = etcd_server::run;
    etcd_server::run_proxy().unwrap_or_else(run)
}

/// Starts the threads with which jemalloc returns freed memory, also while the member is idle.
///
/// As a setting, they would start at the first `malloc`. A static glibc still makes each stack executable then, which
/// systemd's `MemoryDenyWriteExecute` forbids.
#[cfg(feature = "jemalloc")]
fn start_purging_threads() {
    use tikv_jemalloc_ctl::background_thread;

    let is_chosen =
        std::env::var("MALLOC_CONF").is_ok_and(|settings| settings.contains("background_thread:"));
    if !is_chosen && background_thread::write(true).is_err() {
        // jemalloc would leave the work to the threads that have not started, and return nothing.
        let _ = background_thread::write(false);
    }
}

#[cfg(feature = "jemalloc")]
fn allocated_bytes() -> Option<usize> {
    // jemalloc updates its statistics only when the epoch advances.
    tikv_jemalloc_ctl::epoch::advance().ok()?;
    tikv_jemalloc_ctl::stats::allocated::read().ok()
}
