//! Tests of the Health service.

use std::time::Duration;

use etcd_proto::healthpb::health_check_response::ServingStatus;
use etcd_proto::healthpb::health_client::HealthClient;
use etcd_proto::healthpb::{HealthCheckRequest, HealthCheckResponse, HealthListRequest};
use tonic::{Code, Streaming};

use crate::harness::{Harness, Start};
use crate::{Defragmenting, Health, Services};

/// A timeout that no step of these tests reaches.
const TIMEOUT: Duration = Duration::from_secs(120);

fn client(harness: &Harness) -> HealthClient<Services> {
    HealthClient::new(harness.router.clone())
}

fn request_for(service: &str) -> HealthCheckRequest {
    HealthCheckRequest { service: service.to_owned() }
}

async fn next(stream: &mut Streaming<HealthCheckResponse>) -> ServingStatus {
    let message = tokio::time::timeout(TIMEOUT, stream.message()).await.expect("in time");
    message.expect("no error").expect("a status").status()
}

#[tokio::test]
async fn only_the_server_as_a_whole_has_a_status() {
    let harness = Harness::alone().await;
    let checked = client(&harness).check(request_for("")).await.expect("a status").into_inner();
    assert_eq!(checked.status(), ServingStatus::Serving);
    let unknown =
        client(&harness).check(request_for("etcdserverpb.KV")).await.expect_err("refused");
    assert_eq!((unknown.code(), unknown.message()), (Code::NotFound, "unknown service"));
    let list = client(&harness).list(HealthListRequest {}).await.expect("a list").into_inner();
    let [(name, status)] = &list.statuses.into_iter().collect::<Vec<_>>()[..] else {
        panic!("one service")
    };
    assert_eq!((&name[..], status.status()), ("", ServingStatus::Serving));
}

#[tokio::test]
async fn a_watch_reports_defragmentations_and_ends_when_the_member_stops() {
    let harness = Harness::alone().await;
    let mut known = client(&harness).watch(request_for("")).await.expect("a stream").into_inner();
    let mut unknown =
        client(&harness).watch(request_for("x")).await.expect("a stream").into_inner();
    assert_eq!(next(&mut known).await, ServingStatus::Serving);
    assert_eq!(next(&mut unknown).await, ServingStatus::ServiceUnknown);
    let defragmentation = harness.health.begin_defragmentation();
    assert_eq!(next(&mut known).await, ServingStatus::NotServing);
    let checked = client(&harness).check(request_for("")).await.expect("a status").into_inner();
    assert_eq!(checked.status(), ServingStatus::NotServing);
    drop(defragmentation);
    assert_eq!(next(&mut known).await, ServingStatus::Serving);
    harness.stopping.stop();
    for stream in [&mut known, &mut unknown] {
        let ended = stream.message().await.expect_err("it ends");
        assert_eq!(ended.code(), Code::Unavailable);
    }
}

#[tokio::test]
async fn without_the_feature_gate_a_member_serves_during_a_defragmentation() {
    let health = Health::new(Defragmenting::Serving);
    let harness = Harness::start_with(Start::Alone, |options| options.health = health).await;
    let _defragmentation = harness.health.begin_defragmentation();
    let checked = client(&harness).check(request_for("")).await.expect("a status").into_inner();
    assert_eq!(checked.status(), ServingStatus::Serving);
}
