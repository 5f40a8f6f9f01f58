//! Builds all services of a member, each part once.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use etcd_apply::{Reply, Views};
use etcd_audit::AuditLog;
use etcd_raft::{Identity, RaftInternals};
use futures_util::future::BoxFuture;
use prometheus::Registry;
use tonic::service::Routes;

use crate::admission::accounting::Admission;
use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::call::response_header::ResponseHeaders;
use crate::client_list::ClientsService;
use crate::cluster::ClusterServices;
use crate::components::Components;
use crate::concurrency::ConcurrencyServices;
use crate::kv::{KvReads, KvWrites, auto_compaction};
use crate::leader_link::LeaderLink;
use crate::lease::{LeaseServices, expiry};
use crate::maintenance::MaintenanceServices;
use crate::pipeline::Pipeline;
use crate::proposal::client_writes::ClientWrites;
use crate::proposal::history_booking::BookedHistory;
use crate::proposal::proposer::Proposer;
use crate::proposal::quota;
use crate::proposal::quota::QuotaAlarm;
use crate::routes::handlers::Handlers;
use crate::routes::peers;
use crate::tenants::TenantService;
use crate::{ApiOptions, Feature, Retention, Services, auth, history, metrics, watch};

/// The services of one member, for its clients and its peers, and their background tasks.
pub struct MemberServices {
    pub(crate) components: Arc<Components>,
    pub(crate) lease: LeaseServices,
    pub(crate) cluster: ClusterServices,
    concurrency: ConcurrencyServices,
    clients: Services,
    server_version: &'static str,
    audit: Option<Arc<AuditLog>>,
    compaction_samples: Option<PathBuf>,
}

impl MemberServices {
    /// Builds the services. It starts no task.
    pub fn new(
        identity: Identity,
        raft: RaftInternals<Reply>,
        views: Views,
        options: ApiOptions,
    ) -> MemberServices {
        let components = Arc::new(components(identity, raft, views, &options));
        let ApiOptions { server_version, leases, reconfiguration, health, .. } = &options;
        let member = &*components;
        let reads = KvReads::new(member);
        let writes = KvWrites::new(member, &reads);
        let lease = LeaseServices::new(member, leases);
        let concurrency = ConcurrencyServices::new(member, (&reads, &writes), &lease, leases);
        let cluster = ClusterServices::new(member, reconfiguration);
        let maintenance = MaintenanceServices::new(member, health, server_version);
        let handlers = Handlers {
            max_message_bytes: member.limits.max_message_bytes(),
            slow_request: member.limits.slow_request,
            authorizer: member.authorizer.clone(),
            admission: member.admission.clone(),
            headers: member.headers.clone(),
            history: history::service(member, &reads, options.archive, options.root_only_archive),
            puts: writes.puts,
            txns: writes.txns,
            deletes: writes.deletes,
            compactions: writes.compactions,
            ranges: reads.ranges,
            range_streams: reads.range_streams,
            watch: watch::service(member),
            cluster: cluster.service.clone(),
            lease: lease.service.clone(),
            maintenance: maintenance.service,
            health: maintenance.health_service,
            auth: auth::service(member),
            tenants: TenantService(components.clone()),
            clients: ClientsService::new(components.clone(), options.ports),
            lock: concurrency.lock.clone(),
            election: concurrency.election.clone(),
        };
        let (server_version, audit) = (options.server_version, options.audit);
        let clients = Services::new(member, handlers, options.spans, audit.clone());
        MemberServices {
            components,
            lease,
            cluster,
            concurrency,
            clients,
            server_version,
            audit,
            compaction_samples: options.compaction_samples,
        }
    }

    /// The gRPC services for clients. A call of any other method is answered with `Unimplemented`.
    pub fn client_routes(&self) -> Services {
        self.clients.clone()
    }

    /// Adds the gRPC services that other members call.
    pub fn add_peer_routes(&self, routes: Routes) -> Routes {
        peers::add(routes, &self.components, &self.lease, &self.cluster, &self.concurrency)
    }

    /// Tells whether an HTTP request may see other users' names, keys and prefixes. Root may, by its token or its
    /// certificate. For the rule without authentication, see [`ApiOptions::clients_need_certificates`].
    pub fn admin_check(&self) -> impl Fn(&Request) -> BoxFuture<'static, bool> + use<> {
        let components = self.components.clone();
        move |request| {
            let caller = Caller::peek(request);
            let deadline = caller.deadline(&components.limits);
            let authorizer = components.authorizer.clone();
            Box::pin(async move {
                let identity = authorizer.identify(&caller, deadline).await;
                identity.is_ok_and(|identity| authorizer.may_see_names(&caller, &identity))
            })
        }
    }

    /// Revokes expired leases while this member leads. Runs until it is dropped.
    pub fn expire_leases(&self) -> BoxFuture<'static, ()> {
        Box::pin(expiry::expire_leases(self.lease.expiry.clone()))
    }

    /// Raises the alarm `NOSPACE` when a command exceeds this member's quota. Runs until it is dropped.
    pub fn raise_alarms(&self) -> BoxFuture<'static, ()> {
        Box::pin(quota::raise_alarms(self.components.quota.clone()))
    }

    /// Compacts the history while this member leads. Runs until it is dropped.
    pub fn auto_compact(&self, retention: Retention) -> BoxFuture<'static, ()> {
        let file = self.compaction_samples.clone();
        Box::pin(auto_compaction::auto_compact(self.components.clone(), retention, file))
    }

    /// Registers all metrics of the member.
    ///
    /// # Panics
    /// If the registry has the metrics of a member.
    pub fn register_metrics(&self, registry: &Registry, features: Vec<Feature>) {
        metrics::register(registry, &self.components, self.server_version, features);
        self.audit.iter().for_each(|log| metrics::register_audit(registry, log.clone()));
    }
}

fn components(
    identity: Identity,
    raft: RaftInternals<Reply>,
    views: Views,
    options: &ApiOptions,
) -> Components {
    let headers = ResponseHeaders::new(identity, &raft, &views, options.extended_headers);
    let leader_link =
        LeaderLink::new(identity, &raft, &views, options.leases.connect(), &options.stopping);
    let member_id = identity.member;
    let authorizer = Arc::new(Authorizer {
        raft: raft.clone(),
        views: views.clone(),
        authentication: options.authentication.clone(),
        clients_need_certificates: options.clients_need_certificates,
    });
    let admission = Arc::new(Admission {
        views: views.clone(),
        limits: options.limits.clone(),
        authentication: options.authentication.clone(),
    });
    let proposer = Arc::new(Proposer {
        raft: raft.clone(),
        views: views.clone(),
        member_id,
        limits: options.limits.clone(),
        metrics: options.metrics.clone(),
        admission: admission.clone(),
    });
    let quota = Arc::new(QuotaAlarm {
        views: views.clone(),
        member_id,
        limits: options.limits.clone(),
        raising: Arc::default(),
        authorizer: authorizer.clone(),
        proposer: proposer.clone(),
    });
    let writer = Arc::new(ClientWrites {
        raft: raft.clone(),
        authorizer: authorizer.clone(),
        admission: admission.clone(),
        proposer: proposer.clone(),
        quota: quota.clone(),
        records_authors: options.authentication.records_authors,
    });
    let ApiOptions { limits, metrics, stopping, authentication, .. } = options;
    let pipeline = Pipeline {
        member_id,
        limits: limits.clone(),
        admission: admission.clone(),
        writer: writer.clone(),
        booked_history: BookedHistory::default(),
    };
    let retention = match options.retention {
        Some(Retention::Time(period)) => period,
        Some(Retention::Revisions(_)) | None => Duration::ZERO,
    };
    Components {
        retention,
        pipeline,
        raft,
        views,
        member_id,
        limits: limits.clone(),
        metrics: metrics.clone(),
        stopping: stopping.clone(),
        authentication: authentication.clone(),
        headers,
        authorizer,
        admission,
        proposer,
        quota,
        writer,
        leader_link,
    }
}
