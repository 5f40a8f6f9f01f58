//! Clients that renew leases, take a lock with them, and let them expire.

use std::time::{Duration, Instant};

use bytes::Bytes;
use etcd_proto::etcdserverpb as pb;
use etcd_proto::v3lockpb::UnlockRequest;
use etcd_proto::v3lockpb::lock_client::LockClient;
use pb::lease_client::LeaseClient;
use tokio::time::{sleep, timeout};
use tonic::Status;

use super::history::{History, SharedHistory};
use super::proxy::Proxy;
use super::violation::{Property, Violation};

/// The shortest time to live that members grant with default flags.
const TTL: Duration = Duration::from_secs(2);
const RENEWALS: usize = 12;
/// The pause after a renewal. A client holds the lock for half as long.
const PAUSE: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_millis(700);
const LOCK: &str = "lock";

/// Uses one lease after the other until the history is closed. Each step goes to the next member.
pub(super) async fn run(members: Vec<Proxy>, history: SharedHistory) {
    let mut members = members.iter().cycle();
    while history.is_open()
        && let Some(proxy) = members.next()
    {
        let sent = Instant::now();
        let Ok(Ok((id, key))) = timeout(TIMEOUT, grant(proxy)).await else {
            sleep(PAUSE).await;
            continue;
        };
        history.lock().leases.insert(key.clone(), sent + TTL);
        let mut may_lock = true;
        for proxy in members.clone().take(RENEWALS) {
            if !history.is_open() {
                return;
            }
            // After a failure, a late lock or unlock could replace the key of the next attempt.
            if may_lock {
                may_lock = matches!(timeout(TTL, hold_lock(proxy, id, &history)).await, Ok(Ok(())));
            } else {
                // A key that is left would block the other clients.
                let _ = timeout(TIMEOUT, unlock(proxy, format!("{LOCK}/{id:x}").into())).await;
            }
            let sent = Instant::now();
            match timeout(TIMEOUT, proxy.renew(id)).await {
                Ok(Ok(true)) => drop(history.lock().leases.insert(key.clone(), sent + TTL)),
                Ok(Ok(false)) => {
                    let checked = check_end(&history.lock(), &key, Instant::now());
                    history.report(checked);
                    break;
                }
                _ => {}
            }
            sleep(PAUSE).await;
        }
    }
}

/// Grants a lease with one key. The key's delete event shows when the lease has expired.
async fn grant(proxy: &Proxy) -> Result<(i64, Bytes), Status> {
    let request = pb::LeaseGrantRequest { ttl: TTL.as_secs() as i64, id: 0 };
    let lease = LeaseClient::new(proxy.channel.clone()).lease_grant(request).await?.into_inner().id;
    let key = Bytes::from(format!("lease/{lease:x}"));
    proxy.kv().put(pb::PutRequest { key: key.clone(), lease, ..Default::default() }).await?;
    Ok((lease, key))
}

async fn hold_lock(proxy: &Proxy, lease: i64, history: &SharedHistory) -> Result<(), Status> {
    let key = proxy.lock(LOCK, lease).await?;
    let (start, range_end) = (format!("{LOCK}/").into(), format!("{LOCK}0").into());
    let queue = pb::RangeRequest { key: start, range_end, ..Default::default() };
    let queue = proxy.kv().range(queue).await?.into_inner().kvs;
    // Without its key the lease has expired, and the client holds nothing.
    if let Some(own) = queue.iter().find(|kv| kv.key == key) {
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

fn check_end(history: &History, key: &Bytes, ended: Instant) -> Result<(), Violation> {
    let Some(&guaranteed) = history.leases.get(key) else { return Ok(()) };
    let evidence = || format!("{key:?} has ended {:?} early", guaranteed - ended);
    Property::LeaseLifetime.require(ended >= guaranteed, evidence)
}
