//! A client that runs one session after another, each with its own lease. It acquires locks or wins
//! elections, holds them, and then releases or abandons them.

use super::connection::{Connection, Failure, Primitive, REQUEST_TIMEOUT};
use super::history::{History, Hold};
use rand::RngExt;
use rand::rngs::StdRng;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

/// The pause before a client tries the next member.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The same as in etcd's client.
const RENEWALS_PER_TTL: u32 = 3;

/// The maximum number of acquisitions per session.
const MAX_ROUNDS: usize = 6;

/// What clients do, and how long.
#[derive(Debug, Clone)]
pub(crate) struct Workload {
    pub(crate) queues: usize,
    pub(crate) ttl_seconds: RangeInclusive<i64>,
    /// The longest time that a client holds a lock.
    pub(crate) hold: Duration,
    /// The longest pause between two acquisitions.
    pub(crate) rest: Duration,
    /// The longest time that a client waits for a lock.
    pub(crate) wait: Duration,
}

/// What a client uses its lease for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Acquire(Primitive),
    /// Puts a service key that lives as long as the session.
    Register,
}

pub(crate) struct Client {
    pub(crate) history: History,
    pub(crate) urls: Arc<Vec<String>>,
    pub(crate) workload: Workload,
    pub(crate) role: Role,
    /// The index of the current member.
    pub(crate) member: usize,
    pub(crate) random: StdRng,
}

enum SessionEnd {
    /// The client stops renewing without notifying the server.
    Abandon,
    Revoke,
}

impl Client {
    /// Runs sessions over connections of type `W` until the runtime stops.
    pub(crate) async fn run<W: Connection>(mut self) {
        loop {
            let connections: Vec<W> = self.urls.iter().map(|url| W::connect_lazy(url)).collect();
            if self.run_session(&connections).await.is_err() {
                self.member = (self.member + 1) % self.urls.len();
                sleep(RETRY_DELAY).await;
            }
        }
    }

    /// Grants a lease, uses it while renewing it, and then revokes or abandons it.
    async fn run_session<W: Connection>(&mut self, connections: &[W]) -> Result<(), Failure> {
        let seconds = self.random.random_range(self.workload.ttl_seconds.clone());
        let ttl = Duration::from_secs(seconds.unsigned_abs());
        let sent = Instant::now();
        let lease = with_timeout(connections[self.member].grant(seconds)).await?;
        self.history.granted(lease, ttl, sent, Instant::now());
        let history = self.history.clone();
        let renewals = renew(&history, connections, self.member, lease, ttl);
        let end = tokio::select! {
            () = renewals => Ok(SessionEnd::Abandon),
            end = self.use_lease(connections, lease) => end,
        };
        self.history.abandoned(lease);
        if matches!(end, Ok(SessionEnd::Revoke)) {
            self.history.revoking(lease, Instant::now());
            with_timeout(connections[self.member].revoke(lease)).await?;
        }
        end.map(drop)
    }

    async fn use_lease<W: Connection>(
        &mut self,
        connections: &[W],
        lease: i64,
    ) -> Result<SessionEnd, Failure> {
        if self.role == Role::Register {
            self.register(&connections[self.member], lease).await?;
        }
        for _ in 0..self.random.random_range(1..=MAX_ROUNDS) {
            if let Role::Acquire(primitive) = self.role
                && let Some(end) = self.acquire_and_hold(connections, primitive, lease).await?
            {
                return Ok(end);
            }
            self.pause(self.workload.rest).await;
        }
        Ok(if self.random.random_bool(0.5) { SessionEnd::Abandon } else { SessionEnd::Revoke })
    }

    /// Acquires a lock and holds it. After a timeout the client retries with the same lease, often
    /// on another member. Any other error ends the session.
    async fn acquire_and_hold<W: Connection>(
        &mut self,
        connections: &[W],
        primitive: Primitive,
        lease: i64,
    ) -> Result<Option<SessionEnd>, Failure> {
        let queue = format!("lock/{}", self.random.random_range(0..self.workload.queues));
        let wait_timeout = self.workload.wait.mul_f64(self.random.random_range(0.05..=1.0));
        let mut connection = &connections[self.member];
        let mut response = connection.acquire(primitive, &queue, lease, wait_timeout).await;
        if response == Err(Failure::Timeout) {
            connection = &connections[self.random.random_range(0..connections.len())];
            response = connection.acquire(primitive, &queue, lease, self.workload.wait).await;
        }
        let ownership = match response {
            Ok(ownership) => ownership,
            Err(Failure::Timeout) => return Ok(None),
            Err(failure) => {
                if failure == Failure::NoLease {
                    self.history.gone(lease, Instant::now());
                }
                return Err(failure);
            }
        };
        self.hold(ownership.queue.clone(), ownership.key.clone(), lease, ownership.revision);
        self.pause(self.workload.hold).await;
        if self.random.random_ratio(1, 8) {
            return Ok(Some(if self.random.random_bool(0.5) {
                SessionEnd::Abandon
            } else {
                SessionEnd::Revoke
            }));
        }
        self.history.releasing(lease, Instant::now());
        with_timeout(connection.release(&ownership)).await.map(|()| None)
    }

    async fn register<W: Connection>(&mut self, connection: &W, lease: i64) -> Result<(), Failure> {
        let key = format!("service/{lease}");
        let revision = with_timeout(connection.put(&key, lease)).await?;
        self.hold(key.clone(), key, lease, revision);
        Ok(())
    }

    fn hold(&self, queue: String, key: String, lease: i64, revision: i64) {
        let (by, from) = (format!("{:?}", self.role), Instant::now());
        self.history.acquired(Hold { by, queue, key, lease, revision, from, released: None });
    }

    async fn pause(&mut self, longest: Duration) {
        sleep(longest.mul_f64(self.random.random_range(0.0..=1.0))).await;
    }
}

/// Renews a lease on any member that responds, until it is gone or may have expired.
async fn renew<W: Connection>(
    history: &History,
    connections: &[W],
    mut member: usize,
    lease: i64,
    ttl: Duration,
) {
    let mut valid_until = Instant::now() + ttl;
    while Instant::now() < valid_until {
        let sent = Instant::now();
        history.renewing(lease, member);
        match with_timeout(connections[member].renew(lease)).await {
            Ok(0) => return history.gone(lease, Instant::now()),
            Ok(_) => {
                history.renewed(lease, sent, Instant::now());
                valid_until = sent + ttl;
                sleep(ttl / RENEWALS_PER_TTL).await;
            }
            Err(_) => {
                member = (member + 1) % connections.len();
                sleep(RETRY_DELAY).await;
            }
        }
    }
}

async fn with_timeout<T>(call: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    timeout(REQUEST_TIMEOUT, call).await.unwrap_or(Err(Failure::Timeout))
}
