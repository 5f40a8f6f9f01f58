//! The options of leases, and their ids.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use etcd_membership::MemberId;
use etcd_raft::Connect;

use crate::lease::waiting_keys::WaitingKeys;

/// How often the remaining time of a long lease is replicated (etcd: 5 minutes).
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5 * 60);

/// The options of leases.
#[derive(Clone)]
pub struct LeaseOptions {
    /// Connects to other members, since only the leader has the clocks of leases.
    pub connect: Connect,
    /// The interval of the leader's heartbeats.
    pub heartbeat_interval: Duration,
    /// How long a follower waits for a heartbeat before it starts an election.
    pub election_timeout: Duration,
    /// Whether the remaining time of long leases is replicated (feature gate `LeaseCheckpoint`).
    pub checkpoint: bool,
    /// Whether an existing lease is renewed without waiting until all committed entries are applied (feature
    /// gate `FastLeaseKeepAlive`).
    pub fast_keep_alive: bool,
}

/// The options of leases, their ids, and their keys that wait for locks. Clones share them.
#[derive(Clone)]
pub struct Leases {
    shared: Arc<Shared>,
}

struct Shared {
    options: LeaseOptions,
    ids: IdGenerator,
    waiting_keys: Arc<WaitingKeys>,
}

impl Leases {
    /// The initial state of `member`.
    pub fn new(member: MemberId, options: LeaseOptions) -> Leases {
        Leases {
            shared: Arc::new(Shared {
                options,
                ids: IdGenerator::new(member, SystemTime::now()),
                waiting_keys: Arc::default(),
            }),
        }
    }

    /// The id of a new lease whose client has not chosen one. It is positive, and no other member uses it.
    pub(crate) fn next_id(&self) -> i64 {
        self.shared.ids.next()
    }

    /// The minimum time to live, in seconds. A lease must outlive an election.
    pub(crate) fn min_ttl_seconds(&self) -> i64 {
        let LeaseOptions { heartbeat_interval, election_timeout, .. } = self.shared.options;
        min_ttl_seconds(heartbeat_interval, election_timeout)
    }

    pub(crate) fn election_timeout(&self) -> Duration {
        self.shared.options.election_timeout
    }

    pub(crate) fn checkpoint_interval(&self) -> Option<Duration> {
        self.shared.options.checkpoint.then_some(CHECKPOINT_INTERVAL)
    }

    pub(crate) fn is_fast(&self) -> bool {
        self.shared.options.fast_keep_alive
    }

    /// The keys with which callers wait for locks and elections.
    pub(crate) fn waiting_keys(&self) -> &Arc<WaitingKeys> {
        &self.shared.waiting_keys
    }

    pub(crate) fn connect(&self) -> Connect {
        self.shared.options.connect.clone()
    }
}

/// One and a half election timeouts in whole heartbeats, rounded up to seconds, as in etcd.
fn min_ttl_seconds(heartbeat: Duration, election: Duration) -> i64 {
    let heartbeat = heartbeat.as_millis().max(1);
    let ticks = election.as_millis() / heartbeat * 3 / 2;
    i64::try_from((ticks * heartbeat).div_ceil(1000)).unwrap_or(i64::MAX)
}

/// Generates unique ids, like etcd's `idutil.Generator`: two bytes of the member's id, five bytes of the
/// start time in milliseconds, and one byte that counts. No other member and no restart repeats them.
struct IdGenerator {
    prefix: u64,
    suffix: AtomicU64,
}

impl IdGenerator {
    /// The bits of the time and the counter.
    const SUFFIX: u64 = (1 << 48) - 1;

    fn new(member: MemberId, now: SystemTime) -> IdGenerator {
        let since = now.duration_since(UNIX_EPOCH).unwrap_or_default();
        let milliseconds = u64::try_from(since.as_millis()).unwrap_or(u64::MAX);
        let suffix = AtomicU64::new((milliseconds << 8) & IdGenerator::SUFFIX);
        IdGenerator { prefix: member.0 << 48, suffix }
    }

    fn next(&self) -> i64 {
        let suffix =
            self.suffix.fetch_add(1, Ordering::Relaxed).wrapping_add(1) & IdGenerator::SUFFIX;
        let id = (self.prefix | suffix) & (u64::MAX >> 1);
        match i64::try_from(id).expect("the highest bit is not set") {
            0 => self.next(),
            id => id,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortest_time_to_live_is_etcds() {
        let seconds = |heartbeat, election| {
            min_ttl_seconds(Duration::from_millis(heartbeat), Duration::from_millis(election))
        };
        assert_eq!(seconds(100, 1000), 2);
        assert_eq!(seconds(100, 2000), 3);
        assert_eq!(seconds(20, 100), 1);
        // 1050 ms are 3 whole heartbeats; 3 * 3 / 2 = 4 heartbeats are 1200 ms.
        assert_eq!(seconds(300, 1050), 2);
        assert_eq!(seconds(1, 50_000), 75);
    }

    #[test]
    fn ids_are_positive_and_begin_with_the_members() {
        let now = UNIX_EPOCH + Duration::from_millis(0x12_3456_7890);
        let ids = IdGenerator::new(MemberId(0xaaaa_bbbb_cccc_8765), now);
        assert_eq!(ids.next(), 0x0765_1234_5678_9001);
        assert_eq!(ids.next(), 0x0765_1234_5678_9002);
        let zero = IdGenerator { prefix: 1 << 63, suffix: AtomicU64::new(u64::MAX) };
        assert_eq!(zero.next(), 1, "zero is no id");
    }
}
