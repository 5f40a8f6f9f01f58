//! The leases of others do not exist for a tenant.

use etcd_proto::etcdserverpb as pb;
use futures_util::stream;
use tonic::Code;

use super::hosted::{Hosted, User, assert_refused, put, with_tenants};

async fn renew(user: &User, id: i64) -> i64 {
    let renewals = stream::iter([pb::LeaseKeepAliveRequest { id }]);
    let mut responses = user.lease().lease_keep_alive(renewals).await.unwrap().into_inner();
    responses.message().await.unwrap().expect("a response").ttl
}

async fn time_to_live(user: &User, id: i64) -> pb::LeaseTimeToLiveResponse {
    let request = pb::LeaseTimeToLiveRequest { id, keys: true };
    user.lease().lease_time_to_live(request).await.unwrap().into_inner()
}

#[test]
fn a_tenant_has_only_its_own_leases_and_their_own_keys() {
    const NOT_FOUND: &str = "etcdserver: requested lease not found";
    with_tenants(&[], async |Hosted { root, ann, bob, .. }| {
        let lease = ann.grant().await;
        ann.kv().put(pb::PutRequest { lease, ..put("k", "v") }).await.unwrap();
        root.kv().put(pb::PutRequest { lease, ..put("root's", "v") }).await.unwrap();
        assert_eq!(renew(ann, lease).await, 3600);
        assert_eq!(time_to_live(ann, lease).await.keys, ["k"]);

        let own = bob.grant().await;
        for id in [lease, ann.grant().await, root.grant().await, 1] {
            assert_eq!(renew(bob, id).await, 0);
            let absent = pb::LeaseTimeToLiveResponse { id, ttl: -1, ..Default::default() };
            assert_eq!(
                pb::LeaseTimeToLiveResponse { header: None, ..time_to_live(bob, id).await },
                absent
            );
            let revoked = bob.lease().lease_revoke(pb::LeaseRevokeRequest { id }).await;
            assert_refused(revoked, Code::NotFound, NOT_FOUND);
            let attached = bob.kv().put(pb::PutRequest { lease: id, ..put("k", "v") }).await;
            assert_refused(attached, Code::NotFound, NOT_FOUND);
        }
        let listed = bob.lease().lease_leases(pb::LeaseLeasesRequest {}).await.unwrap();
        assert_eq!(listed.into_inner().leases, [pb::LeaseStatus { id: own }]);
    });
}
