//! Tenants that write the same keys in their keyspaces, compact them, and try each other's leases.
//!
//! Replay clients check what the tenants read and watch.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use etcd_proto::etcdserverpb as pb;
use etcd_proto::mvccpb::KeyValue;
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::time::timeout;
use tonic::{Code, Status};

use super::event_log::{EventLog, FIRST_REVISION};
use super::history::{History, KEYS, SharedHistory};
use super::lease_client::TTL;
use super::proxy::{Proxy, answer, next_member};
use super::rare::Rare;
use super::view::View;
use super::violation::{Property, Violation};

/// A user with a keyspace. Its password is its name, and each of its values begins with that.
#[derive(Debug, Clone)]
pub(super) struct Tenant {
    pub(super) name: &'static str,
    pub(super) keyspace: &'static str,
    /// The ids that it chooses for its leases.
    leases: Range<i64>,
}

pub(super) static TENANTS: [Tenant; 2] = [
    Tenant { name: "tenant-a", keyspace: "tenants/a/", leases: 0x7e << 56..(0x7e << 56) + IDS },
    Tenant { name: "tenant-b", keyspace: "tenants/b/", leases: 0x7f << 56..(0x7f << 56) + IDS },
];
const IDS: i64 = 1 << 32;
/// The keys have the names of root's, so one that lacks its prefix also fails the check of linearizability.
const KEY_COUNT: usize = 4;
const PAUSE: Duration = Duration::from_millis(80);

/// The client of one tenant. It sends one request at a time.
pub(super) struct TenantClient {
    tenant: &'static Tenant,
    other: &'static Tenant,
    random: StdRng,
    history: SharedHistory,
    /// The epoch and the revision of its last acknowledged compaction.
    floor: Option<(usize, i64)>,
}

impl TenantClient {
    /// The client of the tenant with this index in [`TENANTS`].
    pub(super) fn new(index: usize, random: StdRng, history: SharedHistory) -> TenantClient {
        let other = &TENANTS[1 - index];
        TenantClient { tenant: &TENANTS[index], other, random, history, floor: None }
    }

    /// Runs until it is cancelled. `members` must log in as the tenant.
    pub(super) async fn run(mut self, members: Vec<Proxy>) {
        let mut proxy = &members[0];
        for number in 0..IDS {
            // A request that fails shows nothing here. `check` finds it if it takes effect in a wrong place.
            let called = match self.random.random_range(0..20) {
                0..8 => self.put(proxy, number, 0).await,
                8..10 => self.put_with_new_lease(proxy, number).await,
                10..12 => self.delete_all(proxy).await,
                12 => self.compact(proxy).await,
                13..15 => self.read_below_floor(proxy).await,
                _ => self.try_foreign_lease(proxy, number).await,
            };
            proxy = next_member(proxy, &members, &called, &mut self.random);
            self.history.pace.pause(PAUSE).await;
        }
    }

    async fn put(&mut self, proxy: &Proxy, number: i64, lease: i64) -> Result<(), Status> {
        let epoch = self.history.epoch();
        let name = format!("{}{}", KEYS.0, self.random.random_range(..KEY_COUNT));
        let real_key = format!("{}{name}", self.tenant.keyspace);
        let value = Bytes::from(format!("{}/{number}", self.tenant.name));
        let request =
            pb::PutRequest { key: name.into(), value: value.clone(), lease, ..Default::default() };
        let header = answer(proxy.kv().put(request)).await?.header;
        let is_right = |events: &[KeyValue]| matches!(events, [kv] if kv.key == real_key && kv.value == value && kv.lease == lease);
        self.check_write(epoch, header, is_right).await;
        Ok(())
    }

    async fn put_with_new_lease(&mut self, proxy: &Proxy, number: i64) -> Result<(), Status> {
        let id = self.tenant.leases.start + number;
        let request = pb::LeaseGrantRequest { id, ttl: TTL.as_secs() as i64 };
        answer(proxy.leases().lease_grant(request)).await?;
        self.history.lock().keyspaces.entry(self.tenant.keyspace).or_default().lease = Some(id);
        // A lease without keys is hidden by other rules.
        if self.random.random_ratio(1, 4) { Ok(()) } else { self.put(proxy, number, id).await }
    }

    async fn delete_all(&self, proxy: &Proxy) -> Result<(), Status> {
        let epoch = self.history.epoch();
        let (key, range_end) = View::new(self.tenant.keyspace, "").range();
        let request = pb::DeleteRangeRequest { key, range_end, ..Default::default() };
        let response = answer(proxy.kv().delete_range(request)).await?;
        let is_own_deletion = |kv: &KeyValue| kv.version == 0 && self.tenant.owns(kv);
        let is_right = |events: &[KeyValue]| {
            events.len() as i64 == response.deleted && events.iter().all(is_own_deletion)
        };
        if response.deleted > 0 {
            self.check_write(epoch, response.header, is_right).await;
        }
        Ok(())
    }

    /// Checks the events that root sees at the revision of an acknowledged write.
    async fn check_write(
        &self,
        epoch: usize,
        header: Option<pb::ResponseHeader>,
        is_right: impl FnOnce(&[KeyValue]) -> bool,
    ) {
        let revision = header.unwrap_or_default().revision;
        let events = |history: &History| history.events.get(revision).map(|it| it.events.clone());
        let Some(events) = self.history.once_known(epoch, revision, events).await else { return };
        let events = events.unwrap_or_default();
        self.require(is_right(&events), || format!("has written revision {revision}: {events:?}"));
    }

    async fn compact(&mut self, proxy: &Proxy) -> Result<(), Status> {
        let epoch = self.history.epoch();
        let revision = self.history.lock().events.compactable();
        self.history.lock().keyspaces.entry(self.tenant.keyspace).or_default().floor = revision;
        answer(proxy.kv().compact(pb::CompactionRequest { revision, physical: false })).await?;
        self.floor = (revision >= FIRST_REVISION).then_some((epoch, revision));
        Ok(())
    }

    /// A floor must survive restarts and Raft snapshots.
    async fn read_below_floor(&self, proxy: &Proxy) -> Result<(), Status> {
        let Some((epoch, floor)) = self.floor else { return Ok(()) };
        let (key, range_end) = View::new(self.tenant.keyspace, "").range();
        let request =
            pb::RangeRequest { key, range_end, revision: floor - 1, ..Default::default() };
        match answer(proxy.kv().range(request)).await {
            Ok(_) => {
                let has_recovered = self.history.epoch() != epoch;
                self.require(has_recovered, || format!("reads below its floor {floor}"));
                Ok(())
            }
            Err(status) if status.code() == Code::OutOfRange => Ok(()),
            Err(status) => Err(status),
        }
    }

    /// The other tenant's newest lease must seem not to exist.
    async fn try_foreign_lease(&mut self, proxy: &Proxy, number: i64) -> Result<(), Status> {
        let newest = self.history.lock().keyspaces.get(self.other.keyspace).and_then(|it| it.lease);
        let Some(id) = newest else { return Ok(()) };
        let mut leases = proxy.leases();
        let (call, is_hidden) = match self.random.random_range(0..5) {
            0 => {
                let request = pb::LeaseTimeToLiveRequest { id, keys: true };
                let response = answer(leases.lease_time_to_live(request)).await?;
                ("a time to live", response.ttl == -1 && response.keys.is_empty())
            }
            1 => {
                let listed = answer(leases.lease_leases(pb::LeaseLeasesRequest {})).await?.leases;
                ("a list", listed.iter().all(|lease| !self.other.leases.contains(&lease.id)))
            }
            2 => ("a renewal", !matches!(timeout(TTL, proxy.renew(id)).await, Ok(Ok(true)))),
            3 => ("a put", self.put(proxy, number, id).await.is_err()),
            _ => {
                let request = pb::LeaseRevokeRequest { id };
                ("a revocation", answer(leases.lease_revoke(request)).await.is_err())
            }
        };
        Rare::ForeignLeaseTried.reach();
        self.require(is_hidden, || format!("finds the other's lease {id:x} by {call}"));
        Ok(())
    }

    fn require(&self, holds: bool, evidence: impl FnOnce() -> String) {
        let evidence = || format!("{} {}", self.tenant.name, evidence());
        self.history.report(Property::Isolation.require(holds, evidence));
    }
}

impl Tenant {
    fn owns(&self, kv: &KeyValue) -> bool {
        kv.key.starts_with(self.keyspace.as_bytes())
    }
}

/// Checks that no write has crossed the border of a keyspace, also none without a response.
pub(super) fn check(log: &EventLog) -> Result<(), Violation> {
    for (number, revision) in log.iter() {
        let events = &revision.events;
        for tenant in &TENANTS {
            let is_placed_right = |kv: &KeyValue| {
                let has_own_value = kv.value.starts_with(tenant.name.as_bytes());
                let is_with_others = tenant.owns(kv) == tenant.owns(&events[0]);
                is_with_others && (kv.version == 0 || has_own_value == tenant.owns(kv))
            };
            Property::Isolation.require(events.iter().all(is_placed_right), || {
                format!("revision {number} crosses the border of {}: {events:?}", tenant.keyspace)
            })?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks one revision. An empty value stands for a deletion.
    fn is_isolated(events: &[(&'static str, &'static str)]) -> bool {
        let event = |&(key, value): &(&'static str, &'static str)| {
            let version = i64::from(!value.is_empty());
            KeyValue { key: key.into(), value: value.into(), version, ..KeyValue::default() }
        };
        let mut log = EventLog::default();
        log.insert(FIRST_REVISION, events.iter().map(event).collect()).expect("the first revision");
        check(&log).is_ok()
    }

    #[test]
    fn a_write_stays_in_the_keyspace_of_its_tenant() {
        assert!(is_isolated(&[("tenants/a/k", "tenant-a/1")]));
        assert!(is_isolated(&[("tenants/b/k", ""), ("tenants/b/l", "")]));
        assert!(is_isolated(&[("k", "1/1"), ("l", "1/1")]));
        assert!(!is_isolated(&[("tenants/b/k", "tenant-a/1")]));
        assert!(!is_isolated(&[("k", "tenant-a/1")]));
        assert!(!is_isolated(&[("tenants/a/k", ""), ("tenants/b/k", "")]));
        assert!(!is_isolated(&[("k", ""), ("tenants/b/k", "")]));
    }
}
