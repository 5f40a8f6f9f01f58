//! Closing or changing a keyspace ends its streams so that their clients resume, and fails its calls.

use etcd_proto::etcdserverpb as pb;
use etcd_tests::Fixture;
use futures_util::stream;
use pb::maintenance_client::MaintenanceClient;
use pb::tenant_keyspace_request::Action;
use tonic::Code;

use super::hosted::{ANN, Hosted, all_events, all_keys, assert_refused, put, texts, with_tenants};

const CLOSED: &str = "etcdserver: the keyspace is closed for a restore";
const CHANGED: &str = "etcdserver: the keyspace of this user has changed";

#[test]
fn a_closed_keyspace_serves_nothing_but_the_status() {
    with_tenants(&[], check_closure);
}

#[test]
fn a_closure_ends_the_streams_of_a_jwt_but_outdates_none() {
    let fixture = Fixture::new();
    let key = fixture.home().join("jwt");
    std::fs::write(&key, "a secret that is long enough for its method").unwrap();
    let flag = format!("--auth-token=jwt,sign-method=HS256,ttl=1h,priv-key={}", key.display());
    with_tenants(&[&flag], check_closure);
}

async fn check_closure(hosted: &Hosted) {
    let Hosted { ann, bob, .. } = hosted;
    let id = ann.grant().await;
    let revision = ann.put("k", "1").await;
    let mut own = ann.watch(all_events(0)).await.unwrap();
    let mut neighbours = bob.watch(all_events(0)).await.unwrap();

    let epoch =
        hosted.change_keyspace(ANN, Action::Close(pb::KeyspaceClosure::default())).await.epoch;
    assert_refused(own.next().await, Code::Unavailable, CLOSED);
    let renewals = stream::iter([pb::LeaseKeepAliveRequest { id }]);
    for refused in [
        ann.kv().range(all_keys()).await.map(drop),
        ann.kv().put(put("k", "2")).await.map(drop),
        ann.compact(revision).await,
        ann.watch(all_events(0)).await.map(drop),
        ann.lease().lease_keep_alive(renewals).await.map(drop),
        ann.lease().lease_leases(pb::LeaseLeasesRequest {}).await.map(drop),
        ann.lease()
            .lease_time_to_live(pb::LeaseTimeToLiveRequest { id, keys: true })
            .await
            .map(drop),
    ] {
        assert_refused(refused, Code::Unavailable, CLOSED);
    }
    MaintenanceClient::new(ann.channel()).status(pb::StatusRequest {}).await.expect("a status");

    bob.put("k", "bob's").await;
    assert_eq!(texts(&neighbours.events(1).await[0].kv), ["k=bob's"]);
    let restored = hosted.root.put(&format!("{ANN}k"), "restored").await;
    hosted.change_keyspace(ANN, Action::OpenEpoch(epoch)).await;
    let resumed = ann.watch(all_events(revision + 1)).await.unwrap().next().await.unwrap();
    assert_eq!(resumed.compact_revision, restored);
    assert_eq!(texts(&ann.range(all_keys()).await), ["k=restored"]);
}

#[test]
fn another_keyspace_ends_the_streams_of_its_user() {
    with_tenants(&[], async |hosted| {
        let ann = &hosted.ann;
        ann.put("k", "1").await;
        let mut watch = ann.watch(all_events(0)).await.unwrap();
        let user = pb::KeyspaceUser { name: "ann".to_owned(), previous_prefix: ANN.to_owned() };
        hosted.change_keyspace("/elsewhere/", Action::Assign(user)).await;
        assert_refused(watch.next().await, Code::Unavailable, CHANGED);
        ann.put("k", "2").await;
        assert_eq!(
            texts(&hosted.root.range(all_keys()).await),
            ["/customers/ann/k=1", "/elsewhere/k=2"]
        );
    });
}
