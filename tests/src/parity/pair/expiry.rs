//! Compares the expiry of leases with a TTL of a few seconds.
//!
//! Only one such lease exists at a time, and the harness keeps renewing it on both servers. So it
//! expires only at an `Expire` operation, at the same point in both histories.

use super::{Caller, Operation, Pair, Target};
use crate::parity::call::Call;
use crate::parity::call_result::CallResult;
use crate::parity::difference::Difference;
use crate::parity::service_response::ServiceResponse;
use etcd_proto::etcdserverpb as pb;
use std::time::Duration;
use tokio::time::Instant;

/// A lease with a shorter TTL could expire during a run. The others outlive it.
const SHORT_SECONDS: i64 = 100;

/// Well below the minimum TTL of two seconds.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(600);

/// How long a lease may outlive its TTL on a slow machine.
const MAX_EXPIRY_DELAY: Duration = Duration::from_secs(15);

/// This key is attached to the lease, so that the expiry always causes an event.
const KEY: &str = "y";

pub(super) struct ShortLease {
    id: i64,
    ttl: i64,
    /// A lower bound on the time of the last renewal.
    renewed: Instant,
}

impl Pair {
    /// Grants a lease, unless it would be a second short one.
    pub(super) async fn grant(
        &mut self,
        grant: &pb::LeaseGrantRequest,
        target: Target,
    ) -> Result<(), Difference> {
        let sent_at = Instant::now();
        let is_short = grant.ttl < SHORT_SECONDS;
        if is_short && self.short_lease.is_some() {
            self.counts.skipped("lease_grant");
            return Ok(());
        }
        self.call(&Operation::Call(Call::LeaseGrant(*grant)), target).await?;
        if let Some(short_lease) = &mut self.short_lease {
            short_lease.renewed = short_lease.renewed.min(sent_at);
        }
        Ok(())
    }

    /// Tracks the grant or revocation of a short lease.
    pub(super) fn track_short_lease(&mut self, operation: &Operation, result: &CallResult) {
        match (operation, result) {
            (
                Operation::Call(Call::LeaseGrant(_)),
                CallResult::ServiceResponse(ServiceResponse::LeaseGrant(response)),
            ) if response.ttl < SHORT_SECONDS => {
                let (id, ttl) = (response.id, response.ttl);
                self.short_lease = Some(ShortLease { id, ttl, renewed: Instant::now() });
            }
            (Operation::Call(Call::LeaseRevoke(request)), CallResult::ServiceResponse(_)) => {
                self.short_lease.take_if(|short_lease| short_lease.id == request.id);
            }
            _ => {}
        }
    }

    pub(super) fn short_lease_id(&self) -> Option<i64> {
        self.short_lease.as_ref().map(|short_lease| short_lease.id)
    }

    /// Renews the short lease if that is due. The responses are not compared.
    pub(super) async fn renew_short_lease(&mut self) {
        let now = Instant::now();
        let Some(short_lease) = &mut self.short_lease else { return };
        if now - short_lease.renewed < RENEWAL_INTERVAL {
            return;
        }
        let renewal = Call::LeaseKeepAlive(pb::LeaseKeepAliveRequest { id: short_lease.id });
        let renewal = Operation::Call(renewal);
        tokio::join!(
            self.reference.send(0, Caller::Admin, &renewal),
            self.subject.send(0, Caller::Admin, &renewal)
        );
        short_lease.renewed = now;
    }

    /// Stops renewing the short lease and waits until it expires.
    pub(super) async fn expire(&mut self) -> Result<(), Difference> {
        // An alarm blocks the put or the expiry.
        if self.short_lease.is_none() || self.has_alarms().await {
            self.counts.skipped("expire");
            return Ok(());
        }
        self.settle().await?;
        let short_lease = self.short_lease.take().expect("checked above");
        self.script.push_str(&format!("# until lease {} has expired\n", short_lease.id));
        let (id, admin) = (short_lease.id, (0, Caller::Admin));
        let put = pb::PutRequest { key: KEY.into(), lease: id, ..Default::default() };
        self.call(&Operation::Put(put), admin).await?;
        self.settle().await?;
        // The expiry deletes all keys of the lease in one revision.
        self.store.position.newest += 1;
        let timeout = Duration::from_secs(short_lease.ttl.unsigned_abs()) + MAX_EXPIRY_DELAY;
        let id_maps = [&self.reference.id_map, &self.subject.id_map];
        self.recorder.catch_up_in(timeout, &mut self.store, id_maps).await?;
        self.subject.mark_all_behind();
        self.settle().await?;
        self.counts.happened("expire");
        let range = pb::RangeRequest { key: KEY.into(), ..Default::default() };
        self.call(&Operation::Range(range), admin).await?;
        let left = pb::LeaseTimeToLiveRequest { id, keys: true };
        self.call(&Operation::Call(Call::LeaseTimeToLive(left)), admin).await
    }
}
