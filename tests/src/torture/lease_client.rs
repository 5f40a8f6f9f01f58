//! Clients that renew leases, take a lock with them, and let them expire.

use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use bytes::Bytes;
use etcd_proto::etcdserverpb as pb;
use etcd_proto::v3lockpb::UnlockRequest;
use etcd_proto::v3lockpb::lock_client::LockClient;
use tokio::time::{sleep, timeout};
use tonic::Status;

use super::history::{History, SharedHistory};
use super::proxy::Proxy;
use super::rare::Rare;
use super::violation::{Property, Violation};

/// The shortest time to live that members grant with default flags.
pub(super) const TTL: Duration = Duration::from_secs(2);
/// The time to live on the client's clock, if the leader's clock is faster by a thousandth.
pub(super) const GUARANTEE: Duration = Duration::from_millis(1998);
const RENEWALS: usize = 12;
/// The shortest pause after a renewal. A client holds the lock for half as long.
pub(super) const PAUSE: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_millis(700);
const LOCK: &str = "lock";

struct Lease {
    id: i64,
    key: Bytes,
    /// The epoch in which it was granted.
    epoch: usize,
}

/// Uses one lease after the other until the history is closed. Each step goes to the next member.
pub(super) async fn run(members: Vec<Proxy>, pause: Duration, history: SharedHistory) {
    let mut members = members.iter().cycle();
    while history.is_open()
        && let Some(proxy) = members.next()
    {
        let epoch = history.epoch();
        let sent = Instant::now();
        let granted = timeout(TIMEOUT, grant(proxy)).await;
        if let Ok(Ok((id, key))) = granted
            && history.epoch() == epoch
        {
            history.lock().leases.insert(key.clone(), sent + GUARANTEE);
            hold(&Lease { id, key, epoch }, members.clone().take(RENEWALS), pause, &history).await;
        } else {
            history.pace.pause(pause).await;
        }
    }
}

/// Takes the lock and renews the lease at each of the members, unless the lease ends.
async fn hold(
    lease: &Lease,
    members: impl Iterator<Item = &Proxy>,
    pause: Duration,
    history: &SharedHistory,
) {
    let mut may_lock = true;
    for proxy in members {
        if !history.is_open() {
            return;
        }
        // After a failure, a late lock or unlock could replace the key of the next attempt.
        if may_lock {
            may_lock = matches!(timeout(TTL, hold_lock(proxy, lease, history)).await, Ok(Ok(())));
        } else {
            // A key that is left would block the other clients.
            let _ = timeout(TIMEOUT, unlock(proxy, format!("{LOCK}/{:x}", lease.id).into())).await;
        }
        if renew(proxy, lease, history).await.is_break() {
            return;
        }
        history.pace.pause(pause).await;
    }
}

/// Breaks if the lease is gone.
async fn renew(proxy: &Proxy, lease: &Lease, history: &SharedHistory) -> ControlFlow<()> {
    let is_before_recovery = history.epoch() == lease.epoch;
    let sent = Instant::now();
    match timeout(TIMEOUT, proxy.renew(lease.id)).await {
        Ok(Ok(true)) => {
            // A recovery gives leases new ids, or a lock could have two holders.
            let evidence = || format!("the lease {:x} was renewed after a recovery", lease.id);
            history.report(Property::NoReuse.require(is_before_recovery, evidence));
            history.lock().leases.insert(lease.key.clone(), sent + GUARANTEE);
        }
        Ok(Ok(false)) if history.epoch() == lease.epoch => {
            let checked = check_end(&history.lock(), &lease.key, Instant::now());
            history.report(checked);
            Rare::LeaseExpired.reach();
            return ControlFlow::Break(());
        }
        Ok(Ok(false)) => return ControlFlow::Break(()),
        _ => {}
    }
    ControlFlow::Continue(())
}

/// Grants a lease with one key. The key's delete event shows when the lease has expired.
async fn grant(proxy: &Proxy) -> Result<(i64, Bytes), Status> {
    let request = pb::LeaseGrantRequest { ttl: TTL.as_secs() as i64, id: 0 };
    let lease = proxy.leases().lease_grant(request).await?.into_inner().id;
    let key = Bytes::from(format!("lease/{lease:x}"));
    proxy.kv().put(pb::PutRequest { key: key.clone(), lease, ..Default::default() }).await?;
    Ok((lease, key))
}

async fn hold_lock(proxy: &Proxy, lease: &Lease, history: &SharedHistory) -> Result<(), Status> {
    let key = proxy.lock(LOCK, lease.id).await?;
    let (start, range_end) = (format!("{LOCK}/").into(), format!("{LOCK}0").into());
    let queue = pb::RangeRequest { key: start, range_end, ..Default::default() };
    let queue = proxy.kv().range(queue).await?.into_inner().kvs;
    // Without its key the lease has expired, and the client holds nothing.
    if let Some(own) = queue.iter().find(|kv| kv.key == key)
        && history.epoch() == lease.epoch
    {
        let is_oldest = queue.iter().all(|kv| kv.create_revision >= own.create_revision);
        let evidence = || format!("{key:?} got the lock in {queue:?}");
        history.report(Property::MutualExclusion.require(is_oldest, evidence));
        history.lock().locks += 1;
    }
    sleep(PAUSE / 2).await;
    unlock(proxy, key).await
}

async fn unlock(proxy: &Proxy, key: Bytes) -> Result<(), Status> {
    LockClient::new(proxy.channel.clone()).unlock(UnlockRequest { key }).await.map(drop)
}

/// Checks that no watcher has seen a lease end while it was guaranteed.
pub(super) fn check_lifetimes(history: &History) -> Result<(), Violation> {
    history.events.iter().try_for_each(|(_, revision)| {
        let mut deleted = revision.events.iter().filter(|event| event.version == 0);
        deleted.try_for_each(|event| check_end(history, &event.key, revision.received))
    })
}

/// Checks a lease that is known to have ended by the time `ended`.
pub(super) fn check_end(history: &History, key: &Bytes, ended: Instant) -> Result<(), Violation> {
    let Some(&guaranteed) = history.leases.get(key) else { return Ok(()) };
    let evidence = || format!("{key:?} has ended {:?} early", guaranteed - ended);
    Property::LeaseLifetime.require(ended >= guaranteed, evidence)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_may_end_only_after_its_guarantee() {
        let key = Bytes::from("lease/1");
        let guaranteed = Instant::now() + TTL;
        let history = History { leases: [(key.clone(), guaranteed)].into(), ..History::default() };
        assert!(check_end(&history, &key, guaranteed).is_ok());
        assert!(check_end(&history, &key, guaranteed - PAUSE).is_err());
        assert!(check_end(&history, &"lease/2".into(), guaranteed - PAUSE).is_ok(), "no guarantee");
    }
}
