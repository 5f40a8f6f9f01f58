//! Random requests with keys at the borders of a keyspace, and with anybody's lease ids.

use bytes::Bytes;
use etcd_proto::etcdserverpb as pb;
use etcd_proto::{v3electionpb as election, v3lockpb as lock};
use etcd_tests::parity::{Call, Operation};
use pb::compare::TargetUnion;
use pb::request_op::Request;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

/// The keys that a tenant can write. Two are real keys in the keyspaces, if nothing translates them.
pub(super) const KEYS: [&[u8]; 6] = [b"\0", b"/a/k", b"/a0k", b"k", b"\xff", b"\xff\xff"];
/// The value of a round's last write.
pub(super) const LAST_VALUE: &str = "last";
/// The tenants compete for the lower ids.
pub(super) const ROOTS_LEASE: i64 = 5;
/// No lease expires during the test.
pub(super) const TTL_SECONDS: i64 = 100_000;

const MAX_TXN_DEPTH: usize = 2;
/// Most revisions in requests are among so many newest ones of the tenant.
const RECENT_REVISIONS: usize = 8;

/// Draws requests. With the same seed, they differ only in their revisions.
pub(super) struct Draw {
    rng: StdRng,
    /// The revisions of the tenant's writes on the member that gets the request, after revision 1.
    revisions: Vec<i64>,
}

impl Draw {
    pub(super) fn new(seed: u64, revisions: Vec<i64>) -> Draw {
        Draw { rng: StdRng::seed_from_u64(seed), revisions }
    }

    pub(super) fn request(&mut self) -> Operation {
        match self.rng.random_range(0..12) {
            0 | 1 => Operation::Put(self.put()),
            2 => Operation::DeleteRange(self.delete()),
            3 => Operation::Range(self.range()),
            4 => Operation::RangeStream(self.range()),
            5..=7 => Operation::Txn(self.txn(MAX_TXN_DEPTH)),
            8..=10 => Operation::Call(self.lease_call()),
            _ => Operation::Call(self.lock_or_election()),
        }
    }

    /// Puts all keys, so that each watcher gets an event.
    pub(super) fn last_write(&mut self) -> Operation {
        let put = |key| {
            let key = Bytes::from_static(key);
            let value = LAST_VALUE.into();
            let put =
                pb::PutRequest { key, value, prev_kv: self.rng.random(), ..Default::default() };
            pb::RequestOp { request: Some(Request::RequestPut(put)) }
        };
        Operation::Txn(pb::TxnRequest { success: KEYS.map(put).into(), ..Default::default() })
    }

    pub(super) fn compaction(&mut self) -> Operation {
        let revision = self.revision();
        Operation::Compact(pb::CompactionRequest { revision, physical: self.rng.random() })
    }

    fn put(&mut self) -> pb::PutRequest {
        let ignore_value = self.rarely();
        let ignore_lease = self.rarely();
        let has_lease = !ignore_lease && self.rng.random_bool(0.4);
        pb::PutRequest {
            key: self.key(),
            value: if ignore_value { Bytes::new() } else { self.value() },
            lease: if has_lease { self.lease() } else { 0 },
            prev_kv: self.rng.random(),
            ignore_value,
            ignore_lease,
        }
    }

    fn delete(&mut self) -> pb::DeleteRangeRequest {
        pb::DeleteRangeRequest {
            key: self.key(),
            range_end: self.end(),
            prev_kv: self.rng.random(),
        }
    }

    fn range(&mut self) -> pb::RangeRequest {
        pb::RangeRequest {
            key: self.key(),
            range_end: self.end(),
            revision: if self.rng.random() { self.revision() } else { 0 },
            limit: self.rng.random_range(0..3),
            sort_order: if self.rarely() {
                pb::range_request::SortOrder::Descend.into()
            } else {
                0
            },
            keys_only: self.rarely(),
            count_only: self.rarely(),
            ..Default::default()
        }
    }

    fn txn(&mut self, depth: usize) -> pb::TxnRequest {
        let compare = (0..self.rng.random_range(0..2)).map(|_| self.compare()).collect();
        let [success, failure] = [(); 2]
            .map(|()| (0..self.rng.random_range(0..3)).map(|_| self.operation(depth)).collect());
        pb::TxnRequest { compare, success, failure }
    }

    fn operation(&mut self, depth: usize) -> pb::RequestOp {
        let request = match self.rng.random_range(0..4) {
            0 if depth > 0 => Request::RequestTxn(self.txn(depth - 1)),
            1 => Request::RequestRange(self.range()),
            2 => Request::RequestDeleteRange(self.delete()),
            _ => Request::RequestPut(self.put()),
        };
        pb::RequestOp { request: Some(request) }
    }

    fn compare(&mut self) -> pb::Compare {
        use pb::compare::CompareTarget as Target;
        let (target, value) = match self.rng.random_range(0..4) {
            0 => (Target::Version, TargetUnion::Version(self.rng.random_range(0..3))),
            1 => (Target::Mod, TargetUnion::ModRevision(self.revision())),
            2 => (Target::Lease, TargetUnion::Lease(self.lease())),
            _ => (Target::Value, TargetUnion::Value(self.value())),
        };
        pb::Compare {
            result: self.rng.random_range(0..4),
            target: target.into(),
            key: self.key(),
            range_end: self.end(),
            target_union: Some(value),
        }
    }

    fn lease_call(&mut self) -> Call {
        let id = self.lease();
        match self.rng.random_range(0..7) {
            0..=2 => Call::LeaseGrant(pb::LeaseGrantRequest { ttl: TTL_SECONDS, id }),
            3 => Call::LeaseRevoke(pb::LeaseRevokeRequest { id }),
            4 => Call::LeaseKeepAlive(pb::LeaseKeepAliveRequest { id }),
            5 => Call::LeaseTimeToLive(pb::LeaseTimeToLiveRequest { id, keys: true }),
            _ => Call::LeaseLeases,
        }
    }

    /// Each lease has a name of its own, so that no call waits. Both tenants use the same names.
    fn lock_or_election(&mut self) -> Call {
        let lease = self.lease();
        let name = Bytes::from(format!("queue{lease}"));
        let value = self.value();
        let leader = election::LeaderKey {
            name: name.clone(),
            key: self.key(),
            rev: self.revision(),
            lease,
        };
        match self.rng.random_range(0..6) {
            0 => Call::Lock(lock::LockRequest { name, lease }),
            1 => Call::Unlock(lock::UnlockRequest { key: leader.key }),
            2 => Call::Campaign(election::CampaignRequest { name, lease, value }),
            3 => Call::Proclaim(election::ProclaimRequest { leader: Some(leader), value }),
            4 => Call::Resign(election::ResignRequest { leader: Some(leader) }),
            // The empty name stands for the keys below a slash.
            _ => Call::Leader(election::LeaderRequest {
                name: if self.rng.random() { name } else { Bytes::new() },
            }),
        }
    }

    fn key(&mut self) -> Bytes {
        match self.rarely() {
            true => Bytes::new(),
            false => Bytes::from_static(KEYS[self.rng.random_range(..KEYS.len())]),
        }
    }

    /// No end, an open end, or any key, which may be before the range's start.
    fn end(&mut self) -> Bytes {
        match self.rng.random_range(0..3) {
            0 => Bytes::new(),
            1 => Bytes::from_static(b"\0"),
            _ => self.key(),
        }
    }

    fn value(&mut self) -> Bytes {
        self.rng.random_range(0..100).to_string().into()
    }

    fn lease(&mut self) -> i64 {
        self.rng.random_range(1..=ROOTS_LEASE)
    }

    fn revision(&mut self) -> i64 {
        let count = self.revisions.len();
        let oldest = if self.rng.random() { count.saturating_sub(RECENT_REVISIONS) } else { 0 };
        self.revisions[self.rng.random_range(oldest..count)]
    }

    fn rarely(&mut self) -> bool {
        self.rng.random_bool(0.08)
    }
}
