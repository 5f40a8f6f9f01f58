//! The JSON gateway and the gRPC proxy pass a tenant's calls on, and the member translates them.

use etcd_proto::etcdserverpb as pb;
use etcd_tests::process::server_is_ours;
use etcd_tests::{Fixture, http_client, keyspaces};
use pb::tenant_keyspace_request::Action;
use serde_json::{Value, json};

use super::hosted::{ANN, Hosted, all_events, all_keys, block_on, connected, start, texts};
use crate::proxies::setup;

#[test]
fn json_has_the_keys_of_the_keyspace() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = start(&fixture, &[]);
    let call = |user, method, request: Value| -> Value {
        let token = block_on(keyspaces::token(&member.client_url, user));
        let url = format!("{}/v3/kv/{method}", member.client_url);
        let body = request.to_string();
        let response =
            http_client::send("POST", &url, &[("authorization", &token)], body.as_bytes());
        serde_json::from_str(&response.expect("a response").body).expect("JSON")
    };
    // In Base64 these are k, a, b and a zero byte.
    call("ann", "put", json!({"key": "aw==", "value": "YQ=="}));
    call("bob", "put", json!({"key": "aw==", "value": "Yg=="}));
    let list = call("ann", "range", json!({"key": "AA==", "range_end": "AA=="}));
    assert_eq!(
        [&list["count"], &list["kvs"][0]["key"], &list["kvs"][0]["value"]],
        ["1", "aw==", "YQ=="]
    );
}

#[test]
fn a_proxy_keeps_two_tenants_with_one_key_apart() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = start(&fixture, &[]);
    let endpoints = [member.client_url.clone()];
    let proxy = setup::start(setup::prepare("grpc-proxy", fixture.home(), &endpoints, &[]));
    setup::wait_for_connections(&proxy, 1);
    connected(&proxy.client_url, async |hosted| {
        let Hosted { root, ann, bob, .. } = hosted;
        let mut anns = ann.watch(all_events(0)).await.unwrap();
        let mut bobs = bob.watch(all_events(0)).await.unwrap();
        ann.put("k", "ann's").await;
        bob.put("k", "bob's").await;
        for (user, watch, expected) in [(ann, &mut anns, "k=ann's"), (bob, &mut bobs, "k=bob's")] {
            let serializable = pb::RangeRequest { serializable: true, ..all_keys() };
            assert_eq!(texts(&user.range(serializable).await), [expected]);
            assert_eq!(texts(&watch.events(1).await[0].kv), [expected]);
        }

        let epoch =
            hosted.change_keyspace(ANN, Action::Close(pb::KeyspaceClosure::default())).await.epoch;
        root.put(&format!("{ANN}k"), "half restored").await;
        let restored = root.put(&format!("{ANN}k"), "restored").await;
        hosted.change_keyspace(ANN, Action::OpenEpoch(epoch)).await;
        let resumed = anns.next().await.expect("the proxy resumes its watch");
        assert_eq!((resumed.compact_revision, resumed.events.len()), (restored, 0));
        bob.put("k", "later").await;
        assert_eq!(texts(&bobs.events(1).await[0].kv), ["k=later"]);
    });
}
