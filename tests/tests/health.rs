//! The gRPC health service, which load balancers and Kubernetes query.

use etcd_proto::etcdserverpb as pb;
use etcd_proto::etcdserverpb::alarm_request::AlarmAction;
use etcd_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_proto::healthpb::health_check_response::ServingStatus;
use etcd_proto::healthpb::health_client::HealthClient;
use etcd_proto::healthpb::{HealthCheckRequest, HealthCheckResponse, HealthListRequest};
use etcd_tests::wait::PATIENCE;
use etcd_tests::{Cluster, ClusterConfig, Fixture, Member, Signal};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status, Streaming};

/// How long to wait to confirm that a stream sends nothing.
const QUIET_PERIOD: Duration = Duration::from_millis(300);

/// A blocking client for a member's health service.
struct Prober {
    runtime: Runtime,
    channel: Channel,
}

impl Prober {
    fn of(member: &Member) -> Prober {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.expect("a runtime");
        let endpoint = Endpoint::from_shared(member.client_url.clone()).expect("a URL");
        let guard = runtime.enter();
        let channel = endpoint.connect_lazy();
        drop(guard);
        Prober { runtime, channel }
    }

    fn check(&self, service: &str) -> Result<ServingStatus, Status> {
        let mut client = HealthClient::new(self.channel.clone());
        let response = self.runtime.block_on(client.check(health_request(service)))?;
        Ok(response.into_inner().status())
    }

    fn watch(&self, service: &str) -> Streaming<HealthCheckResponse> {
        let mut client = HealthClient::new(self.channel.clone());
        self.runtime.block_on(client.watch(health_request(service))).expect("a stream").into_inner()
    }

    /// Returns the next status on the stream, or `None` if none arrives within `limit`.
    fn next(
        &self,
        stream: &mut Streaming<HealthCheckResponse>,
        limit: Duration,
    ) -> Option<ServingStatus> {
        let message = async { tokio::time::timeout(limit, stream.message()).await };
        let message = self.runtime.block_on(message).ok()?;
        Some(message.expect("no error").expect("a status").status())
    }

    fn defragment(&self) {
        let mut client = MaintenanceClient::new(self.channel.clone());
        let defragmented = self.runtime.block_on(client.defragment(pb::DefragmentRequest {}));
        defragmented.expect("it is done");
    }
}

fn health_request(service: &str) -> HealthCheckRequest {
    HealthCheckRequest { service: service.to_owned() }
}

#[test]
fn health_is_reported_for_the_server_but_not_per_service() {
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    let prober = Prober::of(&member);
    assert_eq!(prober.check("").expect("a status"), ServingStatus::Serving);
    for service in ["etcdserverpb.KV", "grpc.health.v1.Health", "x"] {
        let rejected = prober.check(service).expect_err("refused");
        assert_eq!((rejected.code(), rejected.message()), (Code::NotFound, "unknown service"));
        let mut stream = prober.watch(service);
        assert_eq!(prober.next(&mut stream, PATIENCE), Some(ServingStatus::ServiceUnknown));
        assert_eq!(prober.next(&mut stream, QUIET_PERIOD), None);
    }
    let mut client = HealthClient::new(prober.channel.clone());
    let list = prober.runtime.block_on(client.list(HealthListRequest {})).expect("a list");
    let statuses = list.into_inner().statuses;
    let listed = statuses.iter().map(|(name, status)| (&name[..], status.status()));
    assert_eq!(listed.collect::<Vec<_>>(), [("", ServingStatus::Serving)]);
}

#[test]
fn alarms_do_not_affect_health() {
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    let prober = Prober::of(&member);
    for alarm in [pb::AlarmType::Nospace, pb::AlarmType::Corrupt] {
        let action = AlarmAction::Activate as i32;
        let request = pb::AlarmRequest { action, member_id: 1, alarm: alarm as i32 };
        member.client().alarm(request).expect("alarm requests always succeed");
        assert_eq!(prober.check("").expect("a status"), ServingStatus::Serving, "{alarm:?}");
    }
}

#[test]
fn quorum_loss_does_not_affect_health() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).default_timeouts());
    for lost in [1, 2] {
        cluster.members[lost].stop(Signal::KILL);
    }
    let member = &cluster.members[0];
    member.client().put("k", "v").expect_err("there is no quorum");
    assert_eq!(Prober::of(member).check("").expect("a status"), ServingStatus::Serving);
}

/// Writes enough data that a defragmentation takes a noticeable time.
fn fill(member: &Member) {
    let client = member.client();
    let value = "v".repeat(500_000);
    for number in 0..40 {
        client.put(&format!("k{number}"), &value).expect("a put");
    }
}

#[test]
fn a_member_reports_not_serving_during_defragmentation_with_the_feature_gate() {
    let fixture = Fixture::new();
    let member = fixture.start(&["--feature-gates=StopGRPCServiceOnDefrag=true"]);
    fill(&member);
    let prober = Prober::of(&member);
    let mut stream = prober.watch("");
    assert_eq!(prober.next(&mut stream, PATIENCE), Some(ServingStatus::Serving));
    prober.defragment();
    assert_eq!(prober.next(&mut stream, PATIENCE), Some(ServingStatus::NotServing));
    assert_eq!(prober.next(&mut stream, PATIENCE), Some(ServingStatus::Serving));
    assert_eq!(prober.check("").expect("a status"), ServingStatus::Serving);
}

#[test]
fn a_member_reports_serving_during_defragmentation_by_default() {
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    fill(&member);
    let prober = Prober::of(&member);
    let mut stream = prober.watch("");
    assert_eq!(prober.next(&mut stream, PATIENCE), Some(ServingStatus::Serving));
    prober.defragment();
    assert_eq!(prober.next(&mut stream, QUIET_PERIOD), None);
}
