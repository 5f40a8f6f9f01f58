//! A background workload of random puts, deletes, transactions, lease grants and revocations.

use crate::{Client, Failure};
use etcd_proto::etcdserverpb as pb;
use pb::compare::{CompareResult, CompareTarget, TargetUnion};
use pb::request_op::Request as Operation;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

/// The prefix of all keys of the workload.
pub const PREFIX: &str = "churn/";

/// The number of distinct keys.
const KEYS: usize = 40;

/// The maximum number of live leases.
const MAX_LEASES: usize = 20;

/// The first lease's id; the others count up.
const FIRST_LEASE: i64 = 1000;

/// Longer than any test runs.
const TTL_SECONDS: i64 = 3600;

/// After this timeout the client tries the next member.
const DEADLINE: Duration = Duration::from_secs(3);

const RETRY_DELAY: Duration = Duration::from_millis(20);

/// The running workload: one client on its own thread.
pub struct Churn {
    is_stopped: Arc<AtomicBool>,
    thread: JoinHandle<Trace>,
}

/// What the client knows from its responses.
#[derive(Debug, Default)]
pub struct Trace {
    /// The highest revision in any response. All revisions up to it are committed.
    pub revision: i64,
    /// The leases whose grant or revocation failed: they may or may not exist.
    pub uncertain_leases: BTreeSet<i64>,
    /// The leases that were granted and not revoked, the oldest first.
    leases: VecDeque<i64>,
    granted: i64,
}

impl Churn {
    /// Starts the workload against the members at `urls`. The seed determines the requests.
    pub fn start(urls: &[String], seed: u64) -> Churn {
        let is_stopped = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&is_stopped);
        let urls = urls.to_vec();
        let thread = std::thread::spawn(move || {
            let clients: Vec<Client> =
                urls.iter().map(|url| Client::new(url).with_deadline(DEADLINE)).collect();
            let mut random = StdRng::seed_from_u64(seed);
            let mut trace = Trace::default();
            let mut member_index = 0;
            while !stopped.load(Ordering::Relaxed) {
                match trace.change(&clients[member_index % clients.len()], &mut random) {
                    Ok(revision) => trace.revision = trace.revision.max(revision),
                    Err(_) => {
                        member_index += 1;
                        std::thread::sleep(RETRY_DELAY);
                    }
                }
            }
            trace
        });
        Churn { is_stopped, thread }
    }

    /// Stops the client and returns what it knows.
    ///
    /// # Panics
    ///
    /// When the client's thread panicked.
    pub fn finish(self) -> Trace {
        self.is_stopped.store(true, Ordering::Relaxed);
        self.thread.join().expect("the client does not panic")
    }
}

impl Trace {
    /// Makes one random change and returns the revision of the response, or 0 for a revocation.
    fn change(&mut self, client: &Client, random: &mut StdRng) -> Result<i64, Failure> {
        let key = key(random.random_range(0..KEYS));
        match random.random_range(0..20) {
            0..10 => client.put(&key, &value(random)),
            10..13 => {
                let end = self::key(random.random_range(0..KEYS));
                transact(client, None, vec![delete(&key, &end)])
            }
            13..16 => {
                let other = self::key(random.random_range(0..KEYS));
                // A transaction may change a key only once.
                let second = if other == key { get(&key) } else { delete(&other, "") };
                transact(client, Some(&other), vec![put(&key, &value(random)), second])
            }
            16..19 if self.leases.len() < MAX_LEASES => self.grant(client, &key, random),
            _ => self.revoke(client),
        }
    }

    fn grant(&mut self, client: &Client, key: &str, random: &mut StdRng) -> Result<i64, Failure> {
        let id = FIRST_LEASE + self.granted;
        self.granted += 1;
        self.uncertain_leases.insert(id);
        client.grant(id, TTL_SECONDS + id)?;
        self.uncertain_leases.remove(&id);
        self.leases.push_back(id);
        client.put_leased(key, &value(random), id)
    }

    fn revoke(&mut self, client: &Client) -> Result<i64, Failure> {
        let Some(id) = self.leases.pop_front() else { return Ok(0) };
        self.uncertain_leases.insert(id);
        client.revoke(id)?;
        self.uncertain_leases.remove(&id);
        Ok(0)
    }
}

/// Most values are small; some are longer than what etcd writes to its log at once.
fn value(random: &mut StdRng) -> String {
    let length = if random.random_ratio(1, 50) { 150_000 } else { 200 };
    let letter = char::from(random.random_range(b'a'..=b'z'));
    letter.to_string().repeat(random.random_range(0..length))
}

fn key(number: usize) -> String {
    format!("{PREFIX}{number:02}")
}

/// Runs `operations` in a transaction. If the key `existing` is missing, only the first one runs.
fn transact(
    client: &Client,
    existing: Option<&str>,
    operations: Vec<pb::RequestOp>,
) -> Result<i64, Failure> {
    let compare = existing.map(|key| pb::Compare {
        result: CompareResult::Greater.into(),
        target: CompareTarget::Version.into(),
        key: key.to_owned().into(),
        target_union: Some(TargetUnion::Version(0)),
        ..Default::default()
    });
    let request = pb::TxnRequest {
        compare: compare.into_iter().collect(),
        failure: operations[..1].to_vec(),
        success: operations,
    };
    Ok(client.txn(request)?.header.unwrap_or_default().revision)
}

/// A put as part of a txn.
pub fn put(key: &str, value: &str) -> pb::RequestOp {
    let (key, value) = (key.to_owned().into(), value.to_owned().into());
    let request = pb::PutRequest { key, value, ..Default::default() };
    pb::RequestOp { request: Some(Operation::RequestPut(request)) }
}

fn get(key: &str) -> pb::RequestOp {
    let request = pb::RangeRequest { key: key.to_owned().into(), ..Default::default() };
    pb::RequestOp { request: Some(Operation::RequestRange(request)) }
}

fn delete(key: &str, end: &str) -> pb::RequestOp {
    let (key, range_end) = (key.to_owned().into(), end.to_owned().into());
    let request = pb::DeleteRangeRequest { key, range_end, ..Default::default() };
    pb::RequestOp { request: Some(Operation::RequestDeleteRange(request)) }
}
