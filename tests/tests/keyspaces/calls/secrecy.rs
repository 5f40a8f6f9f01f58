//! Errors, lists and pages that name keys or prefixes show a tenant neither its prefix nor a neighbour.

use etcd_proto::clientspb::ClientListRequest;
use etcd_proto::clientspb::clients_client::ClientsClient;
use etcd_proto::etcdserverpb as pb;
use etcd_tests::{http_client, keyspaces};
use pb::auth_client::AuthClient;
use pb::maintenance_client::MaintenanceClient;
use pb::tenants_client::TenantsClient;
use tonic::{Code, Status};

use super::hosted::{ANN, BOB, Hosted, SECRET, put, with_tenants};

async fn limit_keys(hosted: &Hosted, limits: &[(&str, i64)]) {
    let limit = |(prefix, max_keys): &(&str, i64)| pb::PrefixLimit {
        prefix: (*prefix).to_owned().into(),
        max_keys: *max_keys,
        ..Default::default()
    };
    let prefixes = limits.iter().map(limit).collect();
    let request = pb::TenantLimitRequest { prefixes, ..Default::default() };
    TenantsClient::new(hosted.root.channel()).tenant_limit(request).await.expect("limits");
}

#[track_caller]
fn assert_ends_with<T>(result: Result<T, Status>, code: Code, end: &str) {
    let status = result.map(drop).expect_err(end);
    let text = status.message();
    assert!(status.code() == code && text.ends_with(end) && !text.contains(SECRET), "{status:?}");
}

#[test]
fn a_quota_is_named_without_the_prefix() {
    const FULL: Code = Code::ResourceExhausted;
    with_tenants(&[], async |hosted| {
        let Hosted { ann, bob, .. } = hosted;
        limit_keys(hosted, &[("/customers/", 3), (ANN, 2), (&format!("{ANN}in/"), 1)]).await;
        ann.put("in/1", "v").await;
        assert_ends_with(
            ann.kv().put(put("in/2", "v")).await,
            FULL,
            "prefix \"in/\" has max-keys 1",
        );
        ann.put("1", "v").await;
        let own = "the keyspace has max-keys 2";
        assert_ends_with(ann.kv().put(put("2", "v")).await, FULL, own);
        bob.put("1", "v").await;
        let shared = "a prefix around the keyspace has max-keys 3";
        assert_ends_with(bob.kv().put(put("2", "v")).await, FULL, shared);
    });
}

#[test]
fn no_list_or_page_names_a_prefix_or_a_neighbour() {
    with_tenants(&["--enable-pprof"], async |hosted| {
        let Hosted { url, ann, bob, .. } = hosted;
        limit_keys(hosted, &[("/customers/", 9), (ANN, 9), (BOB, 9)]).await;
        ann.put("k", &"v".repeat(1 << 16)).await;
        bob.put("k", &"v".repeat(1 << 16)).await;

        let tenants =
            TenantsClient::new(ann.channel()).tenant_list(pb::TenantListRequest::default()).await;
        let user = pb::AuthUserGetRequest { name: "ann".to_owned() };
        let mut shown = vec![
            format!("{:?}", tenants.unwrap().into_inner()),
            format!(
                "{:?}",
                AuthClient::new(ann.channel()).user_get(user).await.unwrap().into_inner()
            ),
            format!(
                "{:?}",
                MaintenanceClient::new(ann.channel())
                    .status(pb::StatusRequest {})
                    .await
                    .unwrap()
                    .into_inner()
            ),
        ];
        let clients =
            ClientsClient::new(ann.channel()).client_list(ClientListRequest::default()).await;
        assert_ends_with(clients, Code::PermissionDenied, "permission denied");

        let token = keyspaces::token(url, "ann").await;
        for path in ["metrics", "debug/memory", "debug/vars", "debug/requests", "debug/events"] {
            let page = format!("{url}/{path}");
            let token = token.clone();
            let get = move || http_client::request("GET", &page, &[("authorization", &token)]);
            shown.push(tokio::task::spawn_blocking(get).await.unwrap().expect("a page").body);
        }
        for text in shown {
            assert!(!text.contains(SECRET) && !text.contains("\"bob\""), "{text}");
        }
    });
}
