//! A linearizable read on any member sees every write that was acknowledged before it began.

use etcd_tests::client::Consistency;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::{Stopwatch, eventually};
use etcd_tests::{Client, Cluster, ClusterConfig, Network, Signal, StalledDisk};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;
use tonic::Code;

/// How many registers there are, each with one writer.
const REGISTERS: usize = 3;
/// Each member must answer more reads than this.
const READS: usize = 50;

/// Keys that writers change.
#[derive(Default)]
struct Registers {
    /// How many puts were acknowledged.
    acknowledged: [AtomicU64; REGISTERS],
    /// The revision of the last acknowledged put. Values cannot be compared instead: a failed put
    /// may still take effect later, when a request to a partitioned member finally arrives.
    revision: [AtomicI64; REGISTERS],
    stopped: AtomicBool,
}

fn key(register: usize) -> String {
    format!("register/{register}")
}

impl Registers {
    /// Writes to a register until stopped, switching to the next member after each failure.
    fn write(&self, register: usize, urls: &[String]) {
        let deadline = Duration::from_secs(2);
        let clients: Vec<_> =
            urls.iter().map(|url| Client::new(url).with_deadline(deadline)).collect();
        let mut turn = register;
        for value in 1_u64.. {
            if self.stopped.load(Ordering::SeqCst) {
                return;
            }
            match clients[turn % clients.len()].put(&key(register), &value.to_string()) {
                Ok(revision) => {
                    self.revision[register].store(revision, Ordering::SeqCst);
                    self.acknowledged[register].fetch_add(1, Ordering::SeqCst);
                }
                Err(_) => turn += 1,
            }
        }
    }

    /// Reads the registers through one member, until it has answered more than [`READS`] reads and
    /// one after the stop. Asserts that each response is at least as new as the last put
    /// acknowledged before the request.
    fn read(&self, url: &str) {
        let client = Client::new(url);
        let (mut turn, mut answered) = (0, 0);
        let mut read = || {
            turn += 1;
            let register = turn % REGISTERS;
            let min_revision = self.revision[register].load(Ordering::SeqCst);
            let response = client.get(&key(register), Consistency::Linearizable).ok()?;
            let revision = response.map_or(0, |kv| kv.mod_revision);
            assert!(revision >= min_revision, "{url} answered {revision} after {min_revision}");
            answered += 1;
            (answered > READS).then_some(())
        };
        while !self.stopped.load(Ordering::SeqCst) {
            read();
        }
        eventually("reads after the partition", read);
    }
}

fn reader(registers: &Arc<Registers>, namespace: &str, url: &str) -> JoinHandle<()> {
    let (registers, namespace, url) = (Arc::clone(registers), namespace.to_owned(), url.to_owned());
    std::thread::spawn(move || {
        Network::enter(&namespace);
        registers.read(&url);
    })
}

/// Waits until every register has `more` additional acknowledged puts.
fn wait_for_writes(registers: &Registers, more: u64) {
    let before: Vec<u64> = registers.acknowledged.each_ref().map(load).to_vec();
    eventually("more acknowledged writes", || {
        let now = registers.acknowledged.each_ref().map(load);
        now.iter().zip(&before).all(|(now, before)| *now >= before + more).then_some(())
    });
}

fn load(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::SeqCst)
}

#[test]
fn linearizable_reads_are_never_stale_even_on_a_partitioned_leader() {
    let cluster = Cluster::start(&ClusterConfig::namespaces().default_timeouts());
    let network = cluster.network.as_ref().expect("the members have namespaces");
    let old_leader = cluster.leader();
    let registers = Arc::new(Registers::default());
    // The writers connect over the bridge, so the partition cuts them off from the old leader too.
    let writers = (0..REGISTERS).map(|register| {
        let (registers, urls) = (Arc::clone(&registers), cluster.client_urls());
        std::thread::spawn(move || registers.write(register, &urls))
    });
    let writers: Vec<_> = writers.collect();
    // Each reader runs in its member's namespace, so the partition does not affect it.
    let readers = cluster.members.iter().enumerate();
    let readers: Vec<_> = readers
        .map(|(number, member)| reader(&registers, network.name(number), &member.client_url))
        .collect();

    wait_for_writes(&registers, 50);
    network.partition(old_leader);
    wait_for_writes(&registers, 50);
    network.heal(old_leader);
    wait_for_writes(&registers, 50);
    let client = cluster.members[old_leader].client();
    // The first read may fail with "leader changed".
    eventually("the old leader follows again", || {
        client.get(&key(0), Consistency::Linearizable).ok()
    });
    registers.stopped.store(true, Ordering::SeqCst);

    for writer in writers {
        writer.join().expect("writers do not panic");
    }
    for reader in readers {
        reader.join().expect("no read was stale, and each member answers again");
    }
}

#[test]
fn without_a_quorum_serializable_reads_succeed_and_linearizable_reads_time_out() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).default_timeouts());
    cluster.members[0].client().put("key", "value").expect("a healthy cluster");
    cluster.wait_for_same_revision();
    cluster.members[1].stop(Signal::KILL);
    cluster.members[2].stop(Signal::KILL);
    let client = cluster.members[0].client();
    let kv = client.get("key", Consistency::Serializable).expect("it needs no quorum");
    assert_eq!(kv.expect("the key").value, "value");

    let stopwatch = Stopwatch::start();
    let failure = client.get("key", Consistency::Linearizable).expect_err("there is no quorum");
    assert_eq!(
        (failure.code, failure.message.as_str()),
        (Code::Unavailable, "etcdserver: request timed out")
    );
    let took = stopwatch.real_time();
    assert!(took >= Duration::from_secs(6), "after {took:?}");
    assert!(stopwatch.running_time() < Duration::from_secs(9), "after {took:?}");
    let failure = client.put("key", "other").expect_err("there is no quorum");
    assert!(
        [Code::DeadlineExceeded, Code::Unavailable].contains(&failure.code),
        "a put without quorum: {failure}"
    );

    cluster.start_all();
    let kv = client.get("key", Consistency::Linearizable).expect("the quorum is back");
    let kv = kv.expect("the key");
    let now = (kv.version, &kv.value[..]);
    // A leader that lost its quorum may have kept the put in its log.
    assert!(now == (1, b"value") || now == (2, b"other"), "{kv:?}");
}

#[test]
fn reads_do_not_wait_for_stalled_disks() {
    if !server_is_ours() {
        // Go makes system calls directly, so it bypasses the simulated disk stall.
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
    let home = cluster.home.path();
    let members = cluster.members.iter_mut();
    let mut disks: Vec<_> = members.map(|member| StalledDisk::under(member, home)).collect();
    cluster.start_all();
    let leader = cluster.leader();
    let client = Client::new(&cluster.members[leader].client_url);
    client.put("key", "before").expect("a put");
    cluster.wait_for_same_revision();

    disks.remove(leader);
    disks.iter().for_each(StalledDisk::hold);
    let putting = std::thread::spawn(move || client.put("key", "after"));
    eventually("both followers wait for their disks", || {
        disks.iter().all(StalledDisk::has_blocked_sync).then_some(())
    });
    let check_all = |value: &str| {
        for member in &cluster.members {
            let response = Client::new(&member.client_url).get("key", Consistency::Linearizable);
            let response = response.unwrap_or_else(|failure| panic!("{}: {failure}", member.name));
            assert_eq!(response.expect("it was put").value, value, "{}", member.name);
        }
    };
    check_all("before");
    assert!(!putting.is_finished(), "no follower has it on its disk");
    disks.iter().for_each(StalledDisk::release);
    putting.join().expect("no panic").expect("a put");
    check_all("after");
}
