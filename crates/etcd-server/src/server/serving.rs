//! Serves peers, clients and metrics.

use std::time::Duration;

use etcd_api::{Api, Leases, ServiceOptions};
use etcd_bootstrap::ETCD_VERSION;
use etcd_config::{Clustering, Member, Security};
use etcd_gateway::{Access, AppState, Gateway};
use etcd_raft::Identity;
use etcd_transport::{Dialer, PeerListener};

use super::Server;
use crate::client_listeners::ClientListeners;
use crate::settings;

impl Server {
    pub(super) fn api(
        &self,
        identity: Identity,
        member: &Member,
        clustering: &Clustering,
        dialer: &Dialer,
        state: &AppState,
        slow_request: Duration,
    ) -> Api {
        Api {
            raft: self.raft.clone(),
            views: self.views.clone(),
            cluster_id: identity.cluster,
            member_id: identity.member,
            limits: etcd_api::Limits {
                max_txn_ops: settings::to_usize(member.max_txn_ops),
                max_request_bytes: settings::to_usize(member.max_request_bytes),
                request_timeout: state.request_timeout,
                watch_progress_interval: self.watch_progress_interval,
                slow_request,
                overload: settings::overload(member),
            },
            versions: etcd_api::Versions { server: ETCD_VERSION },
            authentication: self.authentication.clone(),
            leases: Leases::new(identity.member, settings::leases(member, dialer)),
            reconfiguration: settings::reconfiguration(clustering, dialer),
            alarming: etcd_api::AlarmLock::default(),
            health: settings::health(member),
            metrics: self.metrics.clone(),
            spans: self.spans.clone(),
            stopping: self.stopping.clone(),
        }
    }

    pub(super) fn access(&self, security: &Security, member: &Member) -> Access {
        let access = Access::new(&security.cors, &security.host_whitelist);
        match security.client.client_cert_auth && member.enable_grpc_gateway {
            true => access.refusing_names(self.views.clone()),
            false => access,
        }
    }

    pub(super) fn serve_clients(
        &self,
        listeners: ClientListeners,
        state: AppState,
        access: Access,
        api: Api,
        member: &Member,
    ) {
        let max_message_bytes = api.limits.max_message_bytes();
        let options = ServiceOptions::default().with_audit(self.audit.clone(), &state.registry);
        let grpc = etcd_api::routes_with(api, options.with_archive(self.backup.history()));
        let gateway = member.enable_grpc_gateway.then(|| {
            Gateway::new(grpc.clone())
                .with_max_message_bytes(max_message_bytes)
                .with_budget(self.views.budget().clone())
        });
        let recent = state.recent.clone();
        let http = etcd_gateway::client_routes(state, access, gateway);
        tracing::info!(service = "", status = "SERVING", "grpc service status changed");
        tracing::info!("ready to serve client requests");
        if let Some(recent) = &recent {
            recent.journal.note("ready to serve client requests");
        }
        listeners.serve(grpc, http, self.views.budget(), &self.listeners);
    }

    pub(super) fn serve_metrics(&self, listeners: &mut ClientListeners, state: &AppState) {
        let metrics = etcd_gateway::metrics_routes(state.clone());
        listeners.serve_metrics(metrics, &self.listeners);
    }

    pub(super) fn serve_peers(&self, listener: PeerListener, state: AppState, api: Api) {
        let routes = etcd_api::add_peer_routes(api.clone(), self.raft.peer_routes());
        let grpc = routes.prepare();
        let http = etcd_gateway::peer_routes(state, etcd_api::promoter(api));
        let http = http.merge(self.raft.peer_upgrade_route());
        let listener = listener.with_budget(self.views.budget().clone());
        let serving = listener.serve(grpc, http, self.peers.clone());
        self.peer_tasks.spawn_on(serving, self.raft.thread());
    }
}
