//! Snapshots of a large store: `etcdctl snapshot save`, a restore, a copy by `etcdutl follow`, a member that joins
//! while puts go on, and the starts after these.
//!
//! `ETCD_SERVER=PATH cargo run --release -p etcd-tests --example large_snapshot -- --gigabytes 30 --join`

#![expect(clippy::print_stdout, reason = "it is a program for people")]

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, LazyLock};
use std::thread;
use std::time::{Duration, Instant};

use clap::Parser;
use etcd_proto::etcdserverpb::TxnRequest;
use etcd_tests::client::Consistency;
use etcd_tests::cluster::eventually;
use etcd_tests::process::command_without_etcd_env;
use etcd_tests::{Client, Cluster, ClusterConfig, Latencies, Member, Resources, Signal, churn};
use rand::distr::{Alphanumeric, SampleString};

const VALUE_BYTES: usize = 12_000;
const PUTS_PER_TXN: usize = 64;
/// The txns of 5 GB.
const SLICE_TXNS: usize = 5_000_000_000 / VALUE_BYTES / PUTS_PER_TXN;
const FILLERS: usize = 4;
/// Enough that a put of 0.1 s does not delay the next ones.
const WRITERS: u32 = 100;
/// How long puts are timed before and after the join.
const CALM: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(3600);
const QUOTA: &str = "--quota-backend-bytes=1099511627776";

/// Fills a cluster in $TMPDIR with values of 12 KB that compress to a quarter, and times snapshots of it.
#[derive(Parser)]
struct Arguments {
    /// The size of all values, before they are shortened.
    #[arg(long, default_value_t = 4.7)]
    gigabytes: f64,
    /// Divides the length of each value of the fill, so that the keys of a large store fit a small disk.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    shorten: u8,
    /// The members before the join.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    members: u8,
    /// The pause after each 5 GB of the fill, in which files are compressed.
    #[arg(long, default_value_t = 0)]
    rest_seconds: u64,
    /// Saves a snapshot with this etcdctl. May be repeated.
    #[arg(long, value_name = "ETCDCTL")]
    save: Vec<PathBuf>,
    /// Restores each saved snapshot with this etcdutl.
    #[arg(long, value_name = "ETCDUTL", requires = "save")]
    restore: Option<PathBuf>,
    /// Copies the cluster with `follow` of this etcdutl.
    #[arg(long, value_name = "ETCDUTL")]
    follow: Option<PathBuf>,
    /// Adds a member.
    #[arg(long, required_unless_present_any = ["save", "follow"])]
    join: bool,
    /// Puts of 12 KB a second during the join.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// Where the new member keeps its data, so that it need not share the leader's disk.
    #[arg(long, value_name = "DIRECTORY")]
    join_in: Option<PathBuf>,
}

fn main() {
    let arguments = Arguments::parse();
    let config = ClusterConfig::loopback(arguments.members.into());
    let cluster = Cluster::start(&config.flag(QUOTA));
    let leader = &cluster.members[cluster.leader()];
    let txns = (arguments.gigabytes * 1e9) as usize / VALUE_BYTES / PUTS_PER_TXN;
    for first in (0..txns).step_by(SLICE_TXNS) {
        let value_bytes = VALUE_BYTES / usize::from(arguments.shorten);
        fill(&leader.client_url, first..txns.min(first + SLICE_TXNS), value_bytes);
        thread::sleep(Duration::from_secs(arguments.rest_seconds));
    }
    for etcdctl in &arguments.save {
        let file = cluster.home.path().join("snapshot.db");
        save(leader, etcdctl, &file);
        if let Some(etcdutl) = &arguments.restore {
            restore(etcdutl, &file);
        }
        std::fs::remove_file(file).expect("a snapshot");
    }
    if let Some(etcdutl) = &arguments.follow {
        follow(etcdutl, leader);
    }
    if arguments.join {
        let parent = arguments.join_in.as_deref().unwrap_or(cluster.home.path());
        let home = tempfile::tempdir_in(parent).expect("a writable directory");
        join(&cluster, leader, home.path(), arguments.rate);
    }
}

/// A key like that of a pod. The order of the keys is not that of the numbers.
fn key(number: usize) -> String {
    let hash = (number as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    format!("/registry/pods/tenant-{:04}/workload-{:06x}-{number:09}", hash >> 54, hash & 0xff_ffff)
}

/// A third is random text, and the rest repeats it.
fn value(bytes: usize) -> String {
    static TEXT: LazyLock<String> =
        LazyLock::new(|| Alphanumeric.sample_string(&mut rand::rng(), 8 << 20));
    let start = rand::random_range(0..TEXT.len() - bytes);
    TEXT[start..][..bytes / 3].repeat(3)
}

/// Sends the txns with these numbers.
fn fill(url: &str, Range { start, end }: Range<usize>, value_bytes: usize) {
    let started = Instant::now();
    thread::scope(|scope| {
        for filler in 0..FILLERS {
            scope.spawn(move || {
                let client = Client::new(url).with_deadline(TIMEOUT);
                for txn in (start + filler..end).step_by(FILLERS) {
                    let put =
                        |number| churn::put(&key(txn * PUTS_PER_TXN + number), &value(value_bytes));
                    let success = (0..PUTS_PER_TXN).map(put).collect();
                    client.txn(TxnRequest { success, ..TxnRequest::default() }).expect("a txn");
                }
            });
        }
    });
    println!("filled in {:.1?}", started.elapsed());
}

fn save(member: &Member, etcdctl: &Path, file: &Path) {
    let memory_mib = || Resources::of(member.process()).memory_kib >> 10;
    let (started, before, cpu) = (Instant::now(), memory_mib(), member.process().cpu_time());
    let mut command = command_without_etcd_env(etcdctl);
    command.args(["--endpoints", &member.client_url, "snapshot", "save"]).arg(file);
    let mut peak = before;
    let output = thread::scope(|scope| {
        let saving = scope.spawn(|| command.output().expect("etcdctl starts"));
        eventually(TIMEOUT, "a snapshot", || {
            peak = peak.max(memory_mib());
            saving.is_finished().then_some(())
        });
        saving.join().expect("etcdctl has run")
    });
    assert!(output.status.success(), "{output:?}");
    println!(
        "saved {} MB in {:.1?}; the member used {:.2?} of CPU, and grew from {before} to {peak} MiB",
        file.metadata().expect("a snapshot").len() / 1_000_000,
        started.elapsed(),
        member.process().cpu_time() - cpu,
    );
}

fn restore(etcdutl: &Path, file: &Path) {
    let mut command = command_without_etcd_env(etcdutl);
    command.args(["snapshot", "restore"]).arg(file);
    // The directory has etcd's format, so the first start imports it.
    start_in_new_directory("restored", command);
}

fn follow(etcdutl: &Path, source: &Member) {
    let mut command = command_without_etcd_env(etcdutl);
    command.args(["follow", "--cut-over", "--from", &source.client_url]);
    start_in_new_directory("copied", command);
}

/// Runs a command that makes a data directory, and starts a member in that twice.
fn start_in_new_directory(done: &str, mut command: Command) {
    let (home, started) = (tempfile::tempdir().expect("a directory"), Instant::now());
    let mut member = Member::standalone(home.path());
    let is_shared = |flag: &&String| {
        ["--name", "--data-dir", "--initial"].iter().any(|name| flag.starts_with(name))
    };
    command.args(member.arguments.iter().filter(is_shared));
    let output = command.output().expect("etcdutl starts");
    assert!(output.status.success(), "{output:?}");
    println!("{done} in {:.1?}", started.elapsed());
    member.arguments.push(QUOTA.to_owned());
    start_cold(&mut member);
    member.stop(Signal::KILL);
    start_cold(&mut member);
}

/// Starts a member whose files are not in the kernel's cache, and times its first read.
fn start_cold(member: &mut Member) {
    rustix::fs::sync();
    let mut evict = Command::new("find");
    evict.arg(&member.data_dir).args("-type f -exec dd if={} iflag=nocache count=0 ;".split(' '));
    assert!(evict.output().is_ok_and(|output| output.status.success()), "{evict:?}");
    let started = Instant::now();
    member.start();
    member.process().wait_for_line("ready to serve client requests", TIMEOUT);
    let found = member.client().get(&key(0), Consistency::Serializable).expect("a read");
    assert!(found.is_some(), "the first key is lost");
    println!("its first read came {:.2?} after a start with a cold cache", started.elapsed());
}

fn join(cluster: &Cluster, leader: &Member, home: &Path, rate: u32) {
    let mut new = Member::standalone(home);
    new.set_flag(
        "--initial-cluster",
        &format!("{},{}={}", cluster.initial_cluster(), new.name, new.peer_url),
    );
    new.set_flag("--initial-cluster-state", "existing");
    new.arguments.push(QUOTA.to_owned());
    let [client, new_client] = [leader, &new].map(|member| member.client().with_deadline(TIMEOUT));
    let url = &leader.client_url;
    println!("puts before: {}", put_during(url, rate, || thread::sleep(CALM)));
    let during = put_during(url, rate, || {
        // A second voter would cost etcd its quorum.
        let id = client.add_learner(&new.peer_url).expect("a learner").member.expect("its id").id;
        let started = Instant::now();
        new.start();
        new.process().wait_for_line("ready to serve client requests", TIMEOUT);
        println!("the new member served after {:.1?}", started.elapsed());
        let revision = |client: &Client| Some(client.status().ok()?.header?.revision);
        eventually(TIMEOUT, "a member that lags by less than 0.1 s", || {
            (revision(&client)? - revision(&new_client)? <= i64::from(rate / 10)).then_some(())
        });
        eventually(TIMEOUT, "a promotion", || client.promote_member(id).ok());
        println!("it had caught up and voted after {:.1?}", started.elapsed());
    });
    println!("puts during the join: {during}");
    println!("puts after: {}", put_during(url, rate, || thread::sleep(CALM)));
    for line in leader.process().lines().iter().filter(|line| line.contains("database snapshot")) {
        println!("{line}");
    }
    let revision = new_client.put("end", "").expect("a put");
    let [expected, found] = [client, new_client]
        .map(|client| eventually(TIMEOUT, "a hash", || client.hash_kv(revision).ok()).hash);
    assert_eq!(found, expected, "the members differ");
    println!("HashKV is equal");
    new.stop(Signal::KILL);
    start_cold(&mut new);
}

/// Puts at a fixed rate while `work` runs. A latency counts from the time at which its put was due.
fn put_during(url: &str, rate: u32, work: impl FnOnce()) -> Latencies {
    let (started, interval) = (Instant::now(), Duration::from_secs(1) / rate);
    thread::scope(|scope| {
        // The writers end when it is dropped, also by a panic.
        let running = Arc::new(());
        let writers = (0..WRITERS).map(|writer| {
            let running = Arc::downgrade(&running);
            scope.spawn(move || {
                let (client, mut latencies) = (Client::new(url), Latencies::default());
                let mut due = started + interval * writer;
                while running.strong_count() > 0 {
                    thread::sleep(due.saturating_duration_since(Instant::now()));
                    client
                        .put(&format!("/updated/{writer}"), &value(VALUE_BYTES))
                        .expect("no put fails");
                    latencies.add(due.elapsed());
                    due += interval * WRITERS;
                }
                latencies
            })
        });
        let writers: Vec<_> = writers.collect();
        work();
        drop(running);
        let mut all = Latencies::default();
        writers.into_iter().for_each(|writer| all.append(writer.join().expect("no put fails")));
        all
    })
}
