//! Generates requests of the Lease service.

use super::fields;
use crate::parity::call::Call;
use crate::parity::placeholders::PICKED;
use etcd_proto::etcdserverpb as pb;
use proptest::prelude::*;

pub(super) fn lease() -> impl Strategy<Value = Call> {
    let grant = (grant_id(), ttl());
    prop_oneof![
        20 => grant.prop_map(|(id, ttl)| Call::LeaseGrant(pb::LeaseGrantRequest { ttl, id })),
        4 => lease_id().prop_map(|id| Call::LeaseRevoke(pb::LeaseRevokeRequest { id })),
        4 => lease_id().prop_map(|id| Call::LeaseKeepAlive(pb::LeaseKeepAliveRequest { id })),
        6 => (lease_id(), any::<bool>()).prop_map(|(id, keys)| {
            Call::LeaseTimeToLive(pb::LeaseTimeToLiveRequest { id, keys })
        }),
        2 => Just(Call::LeaseLeases),
    ]
}

/// The id is rarely 0, which lets the server pick one.
fn grant_id() -> impl Strategy<Value = i64> {
    prop_oneof![12 => fields::lease(), 1 => Just(0i64)]
}

/// Generates the id of a lease that a client or the server picked.
fn lease_id() -> impl Strategy<Value = i64> {
    prop_oneof![16 => fields::lease(), 2 => PICKED..(PICKED + 3), 1 => Just(0)]
}

/// A TTL either outlasts the run, or is short enough to wait for.
fn ttl() -> impl Strategy<Value = i64> {
    prop_oneof![
        12 => 1_000..10_000i64,
        9 => Just(3),
        1 => prop::sample::select(vec![i64::MIN, -1, 0, 1, 2]),
        1 => prop::sample::select(vec![9_000_000_000, 9_000_000_001, i64::MAX]),
    ]
}
