//! The released way to the services: each function builds all of them from an [`Api`].

use std::sync::Arc;

use axum::http::HeaderValue;
use etcd_apply::{Reply, Views};
use etcd_membership::{ClusterId, MemberId};
use etcd_raft::{Identity, Raft};
use etcd_spans::Spans;
use futures_util::future::BoxFuture;
use prometheus::Registry;
use tokio::sync::Mutex;
use tonic::Status;
use tonic::service::Routes;

use crate::{
    ApiOptions, Authentication, Feature, Health, Leases, Limits, MemberServices, Metrics,
    Reconfiguration, Retention, ServiceOptions, Services, Stopping,
};

/// A member as its gRPC services see it. Clones share its state. New programs use [`MemberServices`].
#[derive(Clone)]
pub struct Api {
    /// Serves proposals and read index requests.
    pub raft: Raft<Reply>,
    /// The state that this member has applied.
    pub views: Views,
    /// The cluster id in headers of responses.
    pub cluster_id: ClusterId,
    /// The member id in headers of responses.
    pub member_id: MemberId,
    /// The limits of requests.
    pub limits: Limits,
    /// The versions that clients see.
    pub versions: Versions,
    /// Authenticates clients.
    pub authentication: Authentication,
    /// The state for leases that is not replicated.
    pub leases: Leases,
    /// The options for membership changes.
    pub reconfiguration: Reconfiguration,
    /// Lets this member raise one alarm at a time.
    pub alarming: AlarmLock,
    /// The status of the health service.
    pub health: Health,
    /// Counts calls.
    pub metrics: Metrics,
    /// Traces requests; `None` if tracing is disabled.
    pub spans: Option<Spans>,
    /// Signals that the member stops.
    pub stopping: Stopping,
}

/// The versions that clients see.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Versions {
    /// The version of the server, like "3.7.5".
    pub server: &'static str,
}

impl std::fmt::Debug for Api {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Api")
            .field("cluster_id", &self.cluster_id)
            .field("member_id", &self.member_id)
            .field("limits", &self.limits)
            .finish_non_exhaustive()
    }
}

/// Held while an alarm is proposed, so that a member does not propose it twice. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct AlarmLock {
    mutex: Arc<Mutex<()>>,
}

impl Api {
    fn services(self) -> MemberServices {
        self.services_with(ServiceOptions::default())
    }

    fn services_with(self, more: ServiceOptions) -> MemberServices {
        let options = ApiOptions {
            server_version: self.versions.server,
            authentication: self.authentication,
            leases: self.leases,
            reconfiguration: self.reconfiguration,
            metrics: self.metrics,
            limits: self.limits,
            health: self.health,
            extended_headers: true,
            stopping: self.stopping,
            spans: self.spans,
            audit: more.audit,
            archive: more.archive,
            root_only_archive: true,
            clients_need_certificates: false,
            compaction_samples: None,
            alarm_lock: self.alarming.mutex,
        };
        let identity = Identity { cluster: self.cluster_id, member: self.member_id };
        MemberServices::new(identity, self.raft, self.views, options)
    }
}

/// The gRPC services for clients.
#[deprecated(note = "use `MemberServices::client_routes`")]
pub fn routes(api: Api) -> Services {
    api.services().client_routes()
}

/// The gRPC services for clients, with optional parts.
#[deprecated(note = "use `MemberServices::client_routes`")]
pub fn routes_with(api: Api, options: ServiceOptions) -> Services {
    api.services_with(options).client_routes()
}

/// Adds the gRPC services that other members call.
#[deprecated(note = "use `MemberServices::add_peer_routes`")]
pub fn add_peer_routes(api: Api, routes: Routes) -> Routes {
    api.services().add_peer_routes(routes)
}

/// The handler that promotes learners over plain HTTP.
#[deprecated(note = "use `MemberServices::promoter`")]
pub fn promoter(
    api: Api,
) -> impl Fn(MemberId, Option<HeaderValue>) -> BoxFuture<'static, Result<(), Status>> {
    api.services().promoter()
}

/// Revokes expired leases until it is dropped.
#[deprecated(note = "use `MemberServices::expire_leases`")]
pub async fn expire_leases(api: Api) {
    api.services().expire_leases().await;
}

/// Raises alarms for an exceeded quota until it is dropped.
#[deprecated(note = "use `MemberServices::raise_alarms`")]
pub async fn raise_alarms(api: Api) {
    api.services().raise_alarms().await;
}

/// Compacts the history until it is dropped.
#[deprecated(note = "use `MemberServices::auto_compact`")]
pub async fn auto_compact(api: Api, retention: Retention) {
    api.services().auto_compact(retention).await;
}

impl Metrics {
    /// Registers all metrics of a member.
    ///
    /// # Panics
    /// If the registry has the metrics of a member.
    #[deprecated(note = "use `MemberServices::register_metrics`")]
    pub fn register(registry: &Registry, api: &Api, features: Vec<Feature>) {
        api.clone().services().register_metrics(registry, features);
    }
}

#[cfg(test)]
mod tests {
    use etcd_proto::etcdserverpb::PutRequest;
    use etcd_proto::etcdserverpb::kv_client::KvClient;

    use super::*;
    use crate::harness::{CLUSTER, Harness, MEMBER, api_options, get, put};

    #[tokio::test]
    async fn the_routes_of_an_api_serve_with_its_ids_and_limits() {
        let harness = Harness::alone().await;
        let options = api_options(&Registry::new());
        let api = Api {
            raft: harness.raft.clone(),
            views: harness.views.clone(),
            cluster_id: CLUSTER,
            member_id: MEMBER,
            limits: Limits { max_request_bytes: 100, ..Limits::default() },
            versions: Versions { server: options.server_version },
            authentication: options.authentication,
            leases: options.leases,
            reconfiguration: options.reconfiguration,
            alarming: AlarmLock::default(),
            health: options.health,
            metrics: options.metrics,
            spans: None,
            stopping: options.stopping,
        };
        let mut kv = KvClient::new(routes(api));
        let header = kv.put(put("a", "1")).await.expect("a put").into_inner().header;
        let ids = header.map(|header| (header.cluster_id, header.member_id));
        assert_eq!(ids, Some((CLUSTER.0, MEMBER.0)));
        assert_eq!(kv.range(get("a")).await.expect("a range").into_inner().count, 1);
        let large = PutRequest { value: vec![0; 200].into(), ..put("a", "") };
        let refusal = kv.put(large).await.expect_err("over the limit");
        assert_eq!(refusal.message(), "etcdserver: request is too large");
    }
}
