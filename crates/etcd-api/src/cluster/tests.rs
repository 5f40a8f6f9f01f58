//! Tests of the Cluster service.

use etcd_membership::MemberId;
use etcd_proto::etcdserverpb::{
    MemberAddRequest, MemberAddResponse, MemberPromoteRequest, MemberRemoveRequest,
    MemberUpdateRequest,
};
use tonic::{Code, Response, Status};

use crate::harness::{Harness, MEMBER};

const NOT_ENOUGH: &str = "etcdserver: re-configuration failed due to not enough started members";
const NOT_FOUND: &str = "etcdserver: member not found";

fn add_request(url: &str, is_learner: bool) -> MemberAddRequest {
    MemberAddRequest { peer_urls: vec![url.to_owned()], is_learner }
}

async fn add(
    harness: &Harness,
    url: &str,
    is_learner: bool,
) -> Result<Response<MemberAddResponse>, Status> {
    harness.cluster().member_add(add_request(url, is_learner)).await
}

#[track_caller]
fn check<T: std::fmt::Debug>(result: Result<T, Status>, code: Code, text: &str) {
    let status = result.expect_err("an error");
    assert_eq!((status.code(), status.message()), (code, text));
}

#[tokio::test]
async fn a_learner_is_added_updated_and_removed() {
    let harness = Harness::alone().await;
    harness.publish().await;
    let added = add(&harness, "http://b:1", true).await.expect("added").into_inner();
    let header = added.header.expect("a header");
    assert_eq!((header.revision, header.member_id), (0, MEMBER.0));
    let member = added.member.expect("the new one");
    assert!(member.is_learner && member.name.is_empty() && member.client_urls.is_empty());
    assert_eq!(added.members.len(), 2);
    assert!(added.members.is_sorted_by_key(|member| member.id));

    let text = "etcdserver: too many learner members in cluster";
    check(add(&harness, "http://c:1", true).await, Code::FailedPrecondition, text);
    let text = "etcdserver: Peer URLs already exists";
    check(add(&harness, "http://localhost:2380", true).await, Code::FailedPrecondition, text);

    let peer_urls = vec!["http://127.0.0.1:2".to_owned()];
    let updated = MemberUpdateRequest { id: member.id, peer_urls: peer_urls.clone() };
    let updated = harness.cluster().member_update(updated).await.expect("updated").into_inner();
    let listed =
        updated.members.iter().find(|other| other.id == member.id).expect("the member is listed");
    assert_eq!((&listed.peer_urls, listed.is_learner), (&peer_urls, true));

    let text = "etcdserver: can only promote a learner member which is in sync with leader";
    let promoted = harness.cluster().member_promote(MemberPromoteRequest { id: member.id }).await;
    check(promoted, Code::FailedPrecondition, text);

    let removal = MemberRemoveRequest { id: member.id };
    let removed = harness.cluster().member_remove(removal).await.expect("removed").into_inner();
    assert_eq!(removed.members.len(), 1);
    assert!(harness.views.cluster().members.is_removed(MemberId(member.id)));
    check(harness.cluster().member_remove(removal).await, Code::NotFound, NOT_FOUND);
}

#[tokio::test]
async fn a_change_that_endangers_the_quorum_is_rejected() {
    let harness = Harness::alone().await;
    // The only member has not published its name, so it does not count as started.
    check(add(&harness, "http://b:1", false).await, Code::Unknown, NOT_ENOUGH);
    harness.publish().await;
    add(&harness, "http://b:1", false).await.expect("a single member may add a second");
    check(add(&harness, "http://c:1", false).await, Code::Unknown, NOT_ENOUGH);
    let own = harness.cluster().member_remove(MemberRemoveRequest { id: MEMBER.0 }).await;
    check(own, Code::Unknown, NOT_ENOUGH);
}

#[tokio::test]
async fn the_urls_of_a_new_member_are_checked_first() {
    let harness = Harness::alone().await;
    let text = "etcdserver: given member URLs are invalid";
    check(add(&harness, "b:1", false).await, Code::InvalidArgument, text);
    check(add(&harness, "http://b:1/path", true).await, Code::InvalidArgument, text);
    harness.enable_auth().await;
    check(add(&harness, "b:1", false).await, Code::InvalidArgument, text);
    let text = "etcdserver: user name is empty";
    check(add(&harness, "http://b:1", true).await, Code::InvalidArgument, text);
    // A client without permission does not learn which members exist.
    let mut cluster = harness.cluster();
    let removed = cluster.member_remove(MemberRemoveRequest { id: 1 }).await;
    check(removed, Code::InvalidArgument, text);
    let updated = cluster.member_update(MemberUpdateRequest { id: 1, peer_urls: Vec::new() }).await;
    check(updated, Code::InvalidArgument, text);
    let promoted = cluster.member_promote(MemberPromoteRequest { id: 1 }).await;
    check(promoted, Code::InvalidArgument, text);
}

#[tokio::test]
async fn promotions_that_fail_are_counted_by_their_reason() {
    let harness = Harness::alone().await;
    harness.publish().await;
    harness.services.register_metrics(&harness.registry, Vec::new());
    let mut cluster = harness.cluster();
    for (id, code, text) in [
        (1, Code::NotFound, NOT_FOUND),
        (2, Code::NotFound, NOT_FOUND),
        (MEMBER.0, Code::FailedPrecondition, "etcdserver: can only promote a learner member"),
    ] {
        check(cluster.member_promote(MemberPromoteRequest { id }).await, code, text);
    }
    let families = harness.registry.gather();
    let name = "etcd_server_learner_promote_failures";
    let family = families.iter().find(|family| family.name() == name).expect("the metric exists");
    let failures: Vec<_> = family
        .get_metric()
        .iter()
        .map(|metric| (metric.get_label()[0].value(), metric.get_counter().get_value()))
        .collect();
    let expected =
        [("membership: ID not found", 2.0), ("membership: can only promote a learner member", 1.0)];
    assert_eq!(failures, expected);
}
