//! Clients that choose the id of their lease, and revoke and grant it again and again, also while it expires.
//!
//! Each grant gets a key of its own, so the event log shows when each of the leases with one id has ended.

use std::time::{Duration, Instant};

use bytes::Bytes;
use etcd_proto::etcdserverpb as pb;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use tokio::time::sleep;
use tonic::Status;

use super::history::SharedHistory;
use super::lease_client::{GUARANTEE, TTL, check_end};
use super::proxy::{Proxy, answer};
use super::rare::Rare;

/// Far from the ids of the other clients.
const FIRST_ID: i64 = 0x7d << 56;
const IDS_PER_CLIENT: i64 = 1 << 32;
/// A leader revokes an expired lease within this time.
const EXPIRY_DELAY: Duration = Duration::from_millis(500);
const PAUSE: Duration = Duration::from_millis(200);

/// What a request has done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// It took effect, and its response has this revision.
    Done(i64),
    /// It had no effect, because the lease was missing, or for a grant because it existed.
    Refused,
    /// It may take effect at any later time.
    Unknown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Order {
    /// Each request waits for the response before it.
    Sequential,
    /// All are sent at once, so they may share a batch, and may take effect in any order.
    Pipelined,
}

/// Three requests that replace a lease by another with the same id.
#[derive(Debug, Clone, Copy)]
struct Replacement {
    order: Order,
    revoke: Outcome,
    grant: Outcome,
    /// Attaches the new key.
    put: Outcome,
}

/// What a client knows after a replacement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Knowledge {
    /// The key belongs to the new lease, which no earlier request can end.
    Held,
    /// The new lease had ended before the put.
    Ended,
    /// No request is pending, but their order is open.
    Nothing,
    /// A pending request could hit any later lease with this id.
    Spoiled,
}

/// Runs until it is cancelled. `number` tells it from the other clients of its kind.
pub(super) async fn run(
    number: i64,
    members: Vec<Proxy>,
    mut random: StdRng,
    history: SharedHistory,
) {
    for id in (FIRST_ID + number * IDS_PER_CLIENT..).take(IDS_PER_CLIENT as usize) {
        reuse(id, &members, &mut random, &history).await;
        history.pace.pause(PAUSE).await;
    }
}

/// Uses an id until it is spoiled, or until a recovery, after which the manual demands a new one.
async fn reuse(id: i64, members: &[Proxy], random: &mut StdRng, history: &SharedHistory) {
    let epoch = history.epoch();
    let key_of = |round: i64| Bytes::from(format!("lease/{id:x}/{round}"));
    let mut waited = Duration::ZERO;
    for round in 1..i64::MAX {
        let proxy = members.choose(random).expect("a member");
        let order = if random.random_ratio(3, 4) { Order::Pipelined } else { Order::Sequential };
        let sent = Instant::now();
        if let Some(guaranteed) = history.lock().leases.get_mut(&key_of(round - 1)) {
            *guaranteed = sent.min(*guaranteed);
        }
        let key = key_of(round);
        let replacement = Replacement::send(proxy, order, id, key.clone()).await;
        let knowledge = replacement.knowledge();
        if knowledge == Knowledge::Spoiled || history.epoch() != epoch {
            return;
        }
        if knowledge != Knowledge::Nothing {
            history.lock().leases.insert(key.clone(), sent + GUARANTEE);
        }
        if knowledge == Knowledge::Ended {
            let checked = check_end(&history.lock(), &key, Instant::now());
            history.report(checked);
        }
        if knowledge == Knowledge::Held && replacement.revoke != Outcome::Refused {
            let state =
                if waited >= TTL { Rare::ExpiredLeaseReplaced } else { Rare::LeaseReplaced };
            state.reach();
        }
        waited = match random.random_ratio(1, 4) {
            true => random.random_range(Duration::ZERO..TTL),
            false => random.random_range(TTL..TTL + EXPIRY_DELAY),
        };
        sleep(waited).await;
    }
}

impl Replacement {
    async fn send(proxy: &Proxy, order: Order, id: i64, key: Bytes) -> Replacement {
        let revoke = async {
            let response = answer(proxy.leases().lease_revoke(pb::LeaseRevokeRequest { id })).await;
            Outcome::of(response.map(|response| response.header))
        };
        let grant = async {
            let request = pb::LeaseGrantRequest { id, ttl: TTL.as_secs() as i64 };
            let response = answer(proxy.leases().lease_grant(request)).await;
            Outcome::of(response.map(|response| response.header))
        };
        let put = async {
            let request = pb::PutRequest { key, lease: id, ..Default::default() };
            Outcome::of(answer(proxy.kv().put(request)).await.map(|response| response.header))
        };
        let (revoke, grant, put) = match order {
            Order::Sequential => (revoke.await, grant.await, put.await),
            Order::Pipelined => futures_util::join!(revoke, grant, put),
        };
        Replacement { order, revoke, grant, put }
    }

    fn knowledge(self) -> Knowledge {
        use Outcome::{Done, Refused, Unknown};
        match (self.order, self.revoke, self.grant, self.put) {
            (_, Unknown, _, _) | (_, _, Unknown, _) | (_, _, _, Unknown) => Knowledge::Spoiled,
            (Order::Sequential, _, Done(_), Done(_)) => Knowledge::Held,
            (Order::Sequential, _, Done(_), Refused) => Knowledge::Ended,
            // The put has found a lease after the revocation, and only the grant can have made that one.
            (Order::Pipelined, Done(revoked), Done(_), Done(put)) if put > revoked => {
                Knowledge::Held
            }
            _ => Knowledge::Nothing,
        }
    }
}

impl Outcome {
    fn of(response: Result<Option<pb::ResponseHeader>, Status>) -> Outcome {
        const REFUSALS: [&str; 2] =
            ["etcdserver: requested lease not found", "etcdserver: lease already exists"];
        match response {
            Ok(Some(header)) => Outcome::Done(header.revision),
            Err(status) if REFUSALS.contains(&status.message()) => Outcome::Refused,
            _ => Outcome::Unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Order::{Pipelined, Sequential};
    use super::Outcome::{Done, Refused, Unknown};
    use super::*;

    #[test]
    fn a_lease_is_guaranteed_only_if_the_revocation_has_come_before_it() {
        let knowledge =
            |order, revoke, grant, put| Replacement { order, revoke, grant, put }.knowledge();
        assert_eq!(knowledge(Sequential, Refused, Done(5), Done(6)), Knowledge::Held);
        assert_eq!(knowledge(Sequential, Done(5), Done(5), Refused), Knowledge::Ended);
        assert_eq!(knowledge(Sequential, Unknown, Done(5), Done(6)), Knowledge::Spoiled);
        assert_eq!(knowledge(Pipelined, Done(5), Done(5), Done(6)), Knowledge::Held);
        // The old lease has expired, and the revocation has ended the new one.
        assert_eq!(knowledge(Pipelined, Done(7), Done(5), Done(6)), Knowledge::Nothing);
        // The put may have come between the other two.
        assert_eq!(knowledge(Pipelined, Done(5), Done(5), Refused), Knowledge::Nothing);
        // The key may belong to the old lease, which has expired since.
        assert_eq!(knowledge(Pipelined, Refused, Done(7), Done(6)), Knowledge::Nothing);
    }
}
