//! A member is killed while it compresses files of revisions, and while a compaction rewrites them. Its disk fills up
//! while it compresses them.

use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use etcd_proto::etcdserverpb::CompactionRequest;
use etcd_tests::process::server_is_ours;
use etcd_tests::random::{rng, rounds};
use etcd_tests::revision_files::{
    ROWS, TEMPORARY, compressed_len, files, has_compressed, has_no_leftovers,
};
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{Client, Cluster, ClusterConfig, Fixture, Member, Signal, SmallDisk};
use rand::RngExt as _;
use rand::distr::{Alphanumeric, SampleString as _};
use rand::rngs::StdRng;

/// Together enough for files that are old enough to be compressed.
const KEYS: usize = 140;
const VALUE_BYTES: usize = 500_000;

/// Each round has one kill of each kind. The first member is never killed.
#[test]
fn kills_during_compressions_and_compactions_lose_nothing_and_leave_no_file() {
    if !server_is_ours() {
        return;
    }
    let (mut cluster, mut random) = (Cluster::start(&ClusterConfig::loopback(3)), rng());
    let writer = client(&cluster.members[0]);
    let put = |key: usize, round: usize| {
        let value = value(key, round);
        eventually("a put", || writer.put(&format!("k{key}"), &value).ok())
    };
    for key in 0..KEYS {
        put(key, 0);
    }
    cluster.wait_for_same_revision();
    for round in 1..=rounds(2) {
        let victim = 1 + round % 2;
        let member = &mut cluster.members[victim];
        // What the member misses gives it new files to compress.
        member.stop(Signal::TERM);
        let compressed = compressed_files(member);
        for key in 0..KEYS {
            put(key, round);
        }
        member.start();
        kill_after(member, &mut random, |member| has_begun_to_compress(member, &compressed));
        let was_compressing = !files(member, TEMPORARY).is_empty();
        member.start();
        wait_until_ready(member);

        // A random half, so that files keep live rows and must be rewritten.
        let updated = rand::seq::index::sample(&mut random, KEYS, KEYS / 2).into_iter();
        let revision = updated.map(|key| put(key, round)).max().expect("some keys");
        eventually("the puts", || {
            (client(member).status().ok()?.header?.revision >= revision).then_some(())
        });
        let before = files(member, ROWS);
        eventually("a compaction", || {
            let failure = writer.compact(CompactionRequest { revision, physical: false }).err();
            failure.is_none_or(|failure| failure.code == tonic::Code::OutOfRange).then_some(())
        });
        // One kill in four comes earlier, while the compaction hashes and deletes rows.
        let is_early = round % 4 == 2;
        kill_after(member, &mut random, |member| {
            is_early || !files(member, ROWS).keys().eq(before.keys())
        });
        let left = files(member, ROWS);
        member.start();
        wait_until_ready(member);

        // At the compact revision a member may answer from its cache; at a later one it reads.
        let revision = eventually("a put", || writer.put("round", "").ok());
        let [expected, found] = [0, victim].map(|index| {
            let client = client(&cluster.members[index]);
            let hash = eventually("a hash", || client.hash_kv(revision).ok());
            (hash.hash, hash.compact_revision)
        });
        assert_eq!(found, expected, "round {round}");
        check_files(&cluster.members[victim]);
        let was_compacting = left.values().any(|path| !path.exists());
        eprintln!("round {round}: compressing: {was_compressing}; compacting: {was_compacting}");
    }
}

#[test]
fn a_disk_that_fills_up_during_a_compression_loses_nothing() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let disk = SmallDisk::mount(fixture.home().join("disk"), 400);
    let mut member = fixture.member(&[]);
    member.set_data_dir(disk.path.join("data"));
    member.start_serving();
    let hash = |member: &Member, revision| {
        let client = client(member);
        eventually("a hash", || client.hash_kv(revision).ok()).hash
    };
    let fill = |member: &Member| {
        let writer = client(member);
        let revisions = (0..KEYS).map(|key| writer.put(&format!("k{key}"), &value(key, 0)));
        revisions.map(|put| put.expect("a put")).max().expect("some keys")
    };
    let revision = fill(&member);
    let expected = hash(&member, revision);

    eventually("a pause in the middle of a file", || {
        member.kill();
        member.delete_data();
        member.start_serving();
        fill(&member);
        wait_for(&member, |member| has_begun_to_compress(member, &[]));
        member.process().pause();
        // A flush of the state that meets the full disk stops the member.
        let log = member.process().lines().concat();
        let is_flushing =
            log.matches("triggering snapshot").count() > log.matches("saved snapshot").count();
        if files(&member, TEMPORARY).is_empty() || is_flushing {
            member.process().signal(Signal::CONT);
            return None;
        }
        Some(())
    });
    let ballast = disk.fill(0);
    member.process().signal(Signal::CONT);
    member.process().wait_for_line("the disk is full");
    assert_eq!(hash(&member, revision), expected);

    member.stop(Signal::KILL);
    std::fs::remove_file(ballast).expect("the ballast");
    member.start_serving();
    eventually("a compressed file", || has_compressed(&member).then_some(()));
    assert_eq!(hash(&member, revision), expected);
    check_files(&member);
}

/// A quarter is letters without a pattern, so that a file takes a while to compress.
fn value(key: usize, round: usize) -> String {
    static LETTERS: LazyLock<String> =
        LazyLock::new(|| Alphanumeric.sample_string(&mut rng(), VALUE_BYTES / 4));
    format!("{key:04} {round:04} ").repeat(VALUE_BYTES * 3 / 40) + &LETTERS
}

fn compressed_files(member: &Member) -> Vec<PathBuf> {
    files(member, ROWS).into_values().filter(|path| compressed_len(path).is_some()).collect()
}

fn has_begun_to_compress(member: &Member, compressed_before: &[PathBuf]) -> bool {
    !files(member, TEMPORARY).is_empty()
        || compressed_files(member).iter().any(|path| !compressed_before.contains(path))
}

fn client(member: &Member) -> Client {
    member.client()
}

fn wait_until_ready(member: &Member) {
    member.process().wait_for_line("ready to serve");
}

/// Returns as soon as the member's work has begun.
fn wait_for(member: &Member, has_begun: impl Fn(&Member) -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !has_begun(member) {
        assert!(Instant::now() < deadline, "the work did not begin: {:?}", files(member, ""));
        std::thread::sleep(Duration::from_millis(2));
    }
}

/// Kills the member at a random moment soon after its work has begun.
fn kill_after(member: &mut Member, random: &mut StdRng, has_begun: impl Fn(&Member) -> bool) {
    wait_for(member, has_begun);
    // Delays of all magnitudes, as an optimized server is many times faster.
    let longest = 4 << random.random_range(0..7);
    std::thread::sleep(Duration::from_millis(random.random_range(0..longest)));
    member.stop(Signal::KILL);
}

/// Waits until the files hold no more than the member counts, and that is little more than is live.
fn check_files(member: &Member) {
    assert!(!member.data_dir.join("member.damaged").exists(), "it got its data from the others");
    eventually("the removal of all unused files", || {
        let (rows, size) = (
            files(member, ROWS),
            etcd_tests::Scrape::of(&member.client_url).value("etcd_state_stored_bytes") as u64,
        );
        let bytes = rows
            .values()
            .map(|path| compressed_len(path).or_else(|| Some(path.metadata().ok()?.len())));
        let is_clean = has_no_leftovers(member) && bytes.sum::<Option<u64>>()? <= size;
        (is_clean && size < (KEYS * VALUE_BYTES * 3 / 2) as u64).then_some(())
    });
}
