//! Fetches the leases of the source.

use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow;
use std::time::Duration;

use etcd_proto::etcdserverpb::{
    LeaseLeasesRequest, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, WatchResponse,
};
use etcd_proto::leasepb::Lease;
use etcd_proto::mvccpb::KeyValue;
use etcd_storage::{Storage, Table};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;

use crate::Error;
use crate::source::{Source, catch_up};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_IN_FLIGHT: usize = 64;

/// The leases of the source. A list of them has only their ids, and each TTL takes a request. So they
/// are fetched while the source still serves.
///
/// A client may revoke a lease between two lists, and grant its id again with another TTL. The watch shows that only
/// by the lease's keys. So the cut-over asks again for the leases with new keys, and for those without any.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    known: HashMap<i64, Lease>,
    /// The lease of each current key of the copy that has one.
    of_keys: HashMap<Box<[u8]>, i64>,
    /// The owners that the snapshot has. No response shows one, so a lease that is granted later has none.
    owners: HashMap<i64, String>,
}

impl Leases {
    /// Reads all records of a copy, to find the keys with leases.
    pub(crate) fn load(storage: &Storage) -> Result<Leases, Error> {
        let mut leases = Leases::default();
        storage.scan(Table::Lease, &[]..&[], |_, row| {
            let owned = Lease::decode(row).ok().filter(|lease| !lease.owner.is_empty());
            leases.owners.extend(owned.map(|lease| (lease.id, lease.owner)));
            ControlFlow::Continue(())
        })?;
        storage.scan(Table::Key, &[]..&[], |_, record| {
            // If a record is skipped, its lease is only fetched again.
            KeyValue::decode(record).iter().for_each(|kv| leases.note(kv));
            ControlFlow::Continue(())
        })?;
        Ok(leases)
    }

    /// Drops the leases that are gone, and fetches up to `limit` new ones. Returns how many are left.
    pub(crate) async fn refresh(&mut self, source: &Source, limit: usize) -> Result<usize, Error> {
        let (ids, mut missing) = (lease_ids(source).await?, Vec::new());
        let mut earlier = std::mem::take(&mut self.known);
        for id in ids {
            match earlier.remove(&id) {
                Some(lease) => drop(self.known.insert(id, lease)),
                None => missing.push(id),
            }
        }
        let left = missing.split_off(limit.min(missing.len())).len();
        self.known.extend(leases_by_id(source, missing).await?.into_iter().map(|it| (it.id, it)));
        Ok(left)
    }

    /// Notes the changes of a watch response.
    pub(crate) fn observe(&mut self, response: &WatchResponse) {
        response.events.iter().filter_map(|event| event.kv.as_ref()).for_each(|kv| self.note(kv));
    }

    /// Notes a change of a key. That of a deletion has no lease.
    fn note(&mut self, change: &KeyValue) {
        if change.lease == 0 {
            self.of_keys.remove(&change.key[..]);
        } else {
            self.of_keys.insert(change.key[..].into(), change.lease);
            self.known.remove(&change.lease);
        }
    }

    /// Returns all current leases, as the records that a state stores. The copy must have all changes of the source.
    pub(crate) async fn all(&mut self, source: &Source) -> Result<Vec<Lease>, Error> {
        let with_keys: HashSet<i64> = self.of_keys.values().copied().collect();
        self.known.retain(|id, _| with_keys.contains(id));
        self.refresh(source, usize::MAX).await?;
        let with_owner = |lease: &Lease| {
            let owner = self.owners.get(&lease.id).cloned().unwrap_or_default();
            Lease { owner, ..*lease }
        };
        Ok(self.known.values().map(with_owner).collect())
    }
}

pub(crate) async fn lease_ids(source: &Source) -> Result<Vec<i64>, Error> {
    let listed = source.at_one_member(REQUEST_TIMEOUT, async |it| {
        // A member lists only the leases that it knows. After a linearizable read it knows all.
        catch_up(&it.client).await?;
        Ok(it.client.call(LeaseLeasesRequest {}).await?.leases)
    });
    Ok(listed.await?.iter().map(|lease| lease.id).collect())
}

/// Fetches those of these leases that still exist.
pub(crate) async fn leases_by_id(
    source: &Source,
    ids: impl IntoIterator<Item = i64>,
) -> Result<Vec<Lease>, Error> {
    let responses = stream::iter(ids).map(|id| time_to_live(source, id));
    let responses = responses.buffer_unordered(MAX_IN_FLIGHT).try_collect::<Vec<_>>().await?;
    Ok(responses.iter().filter_map(lease).collect())
}

async fn time_to_live(source: &Source, id: i64) -> Result<LeaseTimeToLiveResponse, Error> {
    let request = LeaseTimeToLiveRequest { id, keys: false };
    source.at_one_member(REQUEST_TIMEOUT, async |it| it.client.call(request).await).await
}

/// Returns `None` if the lease was revoked. An expired lease and its keys exist until then.
fn lease(response: &LeaseTimeToLiveResponse) -> Option<Lease> {
    let LeaseTimeToLiveResponse { id, granted_ttl, .. } = *response;
    // It starts with its full TTL, as after an election. So no renewal is missed, and all hosts store the same.
    (granted_ttl > 0).then_some(Lease { id, ttl: granted_ttl, ..Lease::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_lives_until_it_is_revoked() {
        let stored = |ttl, granted_ttl| {
            let response =
                LeaseTimeToLiveResponse { id: 7, ttl, granted_ttl, ..Default::default() };
            lease(&response).map(|lease| (lease.ttl, lease.remaining_ttl))
        };
        assert_eq!(stored(42, 60), Some((60, 0)));
        assert_eq!(stored(0, 60), Some((60, 0)));
        assert_eq!(stored(-3, 60), Some((60, 0)), "its time was over three seconds ago");
        assert_eq!(stored(-1, 0), None);
    }
}
