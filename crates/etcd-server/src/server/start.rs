//! How a member is put together. It starts in four phases:
//!
//! 1. [`bind`] opens what the flags name, and the ports. A slip in the flags fails here, before data are touched.
//! 2. [`load`] opens the data, or gets an identity for new ones.
//! 3. [`start_raft`] starts the consensus, and builds the services on it.
//! 4. [`serve`] serves peers, waits for a quorum, and then serves clients.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::http::StatusCode;
use etcd_api::{Authentication, MemberServices, Metrics, Ports};
use etcd_audit::AuditLog;
use etcd_bootstrap::{DataLoader, ETCD_VERSION, LoadedData, check_cluster_version};
use etcd_budget::Budget;
use etcd_config::{ServerConfig, Url};
use etcd_gateway::{Access, AppState, Gateway, Profiling};
use etcd_migration::DataPaths;
use etcd_monitors::compactor_thread::CompactorThread;
use etcd_monitors::limits_file::LocalLimits;
use etcd_monitors::{damage, member_metrics, memory};
use etcd_raft::Raft;
use etcd_transport::{Dialer, PeerListener};
use tokio::sync::watch;

use super::Server;
use super::background::Process;
use super::runtime::OwnRuntime;
use crate::allocator_metrics::{self, AllocatedBytes};
use crate::backup::MemberBackup;
use crate::certificate_metrics::CertificateMetrics;
use crate::client_listeners::ClientListeners;
use crate::spans::Tracers;
use crate::{Error, authentication, memory_lock, settings, spans, start_log, tls};

/// A member that has bound its ports, and has not read its data yet.
pub(crate) struct Bound {
    pub(crate) config: ServerConfig,
    pub(crate) listeners: Listeners,
    /// Reports the allocated bytes for the metrics, if the program has supplied such a function.
    pub(crate) allocator: Option<AllocatedBytes>,
    /// Whether the start waits while another process has locked the data. Only the program's does.
    pub(crate) waits_for_lock: bool,
    parts: Parts,
    /// `None` if only the stored state can tell whether the limits file counts.
    limits: Option<LocalLimits>,
    dialers: Dialers,
}

pub(crate) struct Listeners {
    pub(crate) peers: PeerListener,
    pub(crate) clients: ClientListeners,
}

/// What the services are built from, besides the data.
struct Parts {
    backup: MemberBackup,
    audit: Option<Arc<AuditLog>>,
    authentication: Authentication,
    certificate_metrics: CertificateMetrics,
    profiling: Profiling,
    ports: Ports,
}

struct Dialers {
    /// For the members that the data name.
    known: Dialer,
    /// For the members that only the flags name.
    initial: Dialer,
}

impl Bound {
    /// Gives each advertised URL that has the port 0 the port of its first listener.
    pub(crate) fn advertise_bound_ports(&mut self) {
        let ServerConfig { member, clustering, .. } = &mut self.config;
        for url in &mut clustering.advertise_client_urls {
            *url = with_port(url, &self.listeners.clients.local_addresses());
        }
        let mut entries: Vec<_> =
            clustering.initial_cluster.split(',').map(str::to_owned).collect();
        for url in &mut clustering.initial_advertise_peer_urls {
            let given = format!("{}={url}", member.name);
            *url = with_port(url, &self.listeners.peers.local_addresses());
            for entry in entries.iter_mut().filter(|entry| **entry == given) {
                *entry = format!("{}={url}", member.name);
            }
        }
        clustering.initial_cluster = entries.join(",");
    }

    /// Runs the other phases. Returns once the member serves clients. An embedded member has a `runtime`, which the
    /// caller has entered.
    pub(crate) async fn start(
        self,
        process: Process,
        runtime: Option<Arc<OwnRuntime>>,
    ) -> Result<Server, Error> {
        let Bound { config, listeners, allocator, waits_for_lock, parts, limits, dialers } = self;
        let load_data = || load(&config, &dialers, &listeners.peers, &parts.backup);
        let data = if waits_for_lock {
            etcd_bootstrap::load_when_unlocked(&config.member, load_data).await?
        } else {
            load_data().await?
        };
        let read_limits = || LocalLimits::read_if_needed(config.limits.clone(), &data.views);
        let limits = limits.map_or_else(read_limits, Ok)?;
        let is_restart = data.is_restart;
        let dialer = if is_restart { dialers.known } else { dialers.initial };
        let server = start_raft(config, data, parts, dialer, runtime).await?;
        if let Some(allocator) = allocator {
            allocator_metrics::register(&server.http.registry, allocator);
        }
        server.start_background_tasks(limits, process)?;
        serve(server, listeners, is_restart).await
    }
}

/// Replaces port 0 by that of the first listener.
fn with_port(url: &Url, listeners: &[SocketAddr]) -> Url {
    let parts = url.as_str().strip_suffix(":0").zip(listeners.first());
    let replaced = parts.and_then(|(start, it)| format!("{start}:{}", it.port()).parse().ok());
    replaced.unwrap_or_else(|| url.clone())
}

pub(crate) async fn bind(config: ServerConfig) -> Result<Bound, Error> {
    let ServerConfig { member, clustering, discovery, security, monitoring, .. } = &config;
    let backup = MemberBackup::open(&config.backup)?;
    start_log::configuration(&config);
    settings::retention(clustering)?;
    let audit = AuditLog::open(&config.audit, !config.unsafe_flags.unsafe_no_fsync);
    let audit = audit.map_err(|it| Error::Configuration(it.to_string()))?;
    let has_state = DataPaths { data_dir: member.data_dir.clone(), wal_dir: None }.state().exists();
    let limits = (!has_state).then(|| LocalLimits::read(config.limits.clone())).transpose()?;
    memory_lock::lock_if_configured(member)?;
    let profiling = settings::profiling(monitoring, &config.logging);
    if profiling == Profiling::On {
        etcd_gateway::sample_memory().await;
    }
    let options = authentication::open(&config.auth, security.client.client_cert_auth)?;
    let authentication = Authentication::new(options).with_authors(config.audit.record_authors);
    let tls = tls::open(&config)?;
    let certificate_metrics = CertificateMetrics::new(&tls);
    let ports = tls::ports(&config, &tls);
    let ledger = ports.ledger.clone();
    let parts = Parts { backup, audit, authentication, certificate_metrics, profiling, ports };

    start_log::binding(member);
    let listeners = Listeners {
        peers: PeerListener::bind(settings::peer_options(member, tls.peer), tls.san_check)?,
        clients: ClientListeners::bind(member, monitoring, tls.client, &ledger)?,
    };
    let known = settings::dialer(member, clustering, tls.dialer);
    let dialers = Dialers { initial: tls::bootstrap_dialer(&known, security, discovery), known };
    Ok(Bound { config, listeners, allocator: None, waits_for_lock: false, parts, limits, dialers })
}

async fn load(
    config: &ServerConfig,
    dialers: &Dialers,
    peers: &PeerListener,
    backup: &MemberBackup,
) -> Result<LoadedData, Error> {
    let (budget, options) = (Budget::default(), memory::budget_options(&config.limits));
    let storage = memory::storage_options(&options);
    budget.configure(options);
    let loader = DataLoader::for_member(config, storage, budget, &dialers.known, &dialers.initial);
    let paths = DataPaths { data_dir: config.member.data_dir.clone(), wal_dir: None };
    let loader = loader.refusing_unless_joining(backup.refusal(&paths.member()));
    if let Some(import) = loader.prepare_import().await? {
        peers.serve_during(import.routes(), import.finish()).await?;
    }
    let data = tokio::select! {
        data = loader.load() => data?,
        never = refuse_peers_while(loader.asks_founders(), peers) => match never {},
    };
    settings::configure_state(config, &data.views);
    start_log::loaded(config, &data);
    check_cluster_version(data.views.cluster().version_number())?;
    Ok(data)
}

/// Tells peers at once that this member has no cluster yet. Members that start together would otherwise each wait out
/// a timeout at the others' bound ports.
async fn refuse_peers_while(
    mut is_true: watch::Receiver<bool>,
    peers: &PeerListener,
) -> Infallible {
    let routes = Router::new().fallback(async || StatusCode::SERVICE_UNAVAILABLE);
    while is_true.wait_for(|it| *it).await.is_ok() {
        peers.serve_during(routes.clone(), async { drop(is_true.wait_for(|it| !it).await) }).await;
    }
    std::future::pending().await
}

async fn start_raft(
    config: ServerConfig,
    data: LoadedData,
    parts: Parts,
    dialer: Dialer,
    runtime: Option<Arc<OwnRuntime>>,
) -> Result<Server, Error> {
    let LoadedData { identity, initial_members, log, applier, views, paths, founders, .. } = data;
    let Parts { mut backup, audit, authentication, certificate_metrics, profiling, ports } = parts;
    let Tracers { spans, recent } = spans::start(&config.tracing, &config.logging);
    let mut options = settings::raft_options(&config, identity, initial_members, log, &dialer);
    options.hooks.on_applied = spans.as_ref().map(spans::record_applies);
    let applier = backup.keep_journal(applier);
    let started = Raft::start_with_dialer(options, applier, dialer.clone()).await;
    let started = started.map(|raft| raft.internals());
    let raft = damage::check_start(started, &views, &paths).await?;
    let compactor = CompactorThread::start(&views, &config.tuning)?;

    let timeout = settings::request_timeout(&config.member);
    let mut http =
        AppState::new(identity.cluster, raft.clone(), views.clone(), timeout, ETCD_VERSION);
    (http.recent, http.profiling) = (recent, profiling);
    let backup = backup.connect(&http, &paths.member());
    let metrics = Metrics::new(&http.registry, settings::detail(&config.monitoring));
    let mut options =
        settings::api_options(&config, identity, &dialer, authentication.clone(), metrics);
    (options.spans, options.audit, options.archive) =
        (spans.clone(), audit.clone(), backup.history());
    options.compaction_samples = Some(paths.member().join("compaction"));
    options.retention = settings::retention(&config.clustering)?;
    options.ports = ports;
    let stopping = options.stopping.clone();
    let services = MemberServices::new(identity, raft.clone(), views.clone(), options);

    services.register_metrics(&http.registry, settings::features(&config.member));
    certificate_metrics.register(&http.registry);
    member_metrics::register(&http, config.role, &config.clustering);
    let tasks = Default::default();
    Ok(Server {
        config,
        identity,
        paths,
        founders: Arc::new(founders),
        raft,
        views,
        dialer,
        services,
        http,
        compactor,
        backup,
        authentication,
        audit,
        spans,
        stopping,
        tasks,
        failure: None,
        runtime,
    })
}

async fn serve(server: Server, listeners: Listeners, is_restart: bool) -> Result<Server, Error> {
    let Listeners { peers, mut clients } = listeners;
    serve_peers(&server, peers);
    clients
        .serve_metrics(etcd_gateway::metrics_routes(server.http.clone()), &server.tasks.listeners);
    start_log::listening(server.identity, &server.config.member, &server.config.monitoring);
    let server = server.publish(is_restart).await?.check_corruption_once(is_restart).await?;
    server.start_tasks_with_quorum();
    serve_clients(&server, clients);
    Ok(server)
}

fn serve_peers(server: &Server, listener: PeerListener) {
    let Server { raft, views, services, tasks, .. } = server;
    let grpc = services.add_peer_routes(raft.peer_routes()).prepare();
    raft.serve_tunnels(services.add_peer_routes(Default::default()).prepare());
    let http = etcd_gateway::peer_routes(server.http.clone());
    let http = http.merge(raft.peer_upgrade_route());
    let listener = listener.with_budget(views.budget().clone());
    tasks.peers.spawn_on(listener.serve(grpc, http, tasks.stop_peers.clone()), raft.thread());
}

fn serve_clients(server: &Server, listeners: ClientListeners) {
    let Server { config, views, .. } = server;
    let (grpc, has_gateway) = (server.services.client_routes(), config.member.enable_grpc_gateway);
    let gateway = has_gateway.then(|| {
        Gateway::new(grpc.clone())
            .with_max_message_bytes(settings::request_limits(config).max_message_bytes())
            .with_budget(views.budget().clone())
    });
    let mut access = Access::new(&config.security.cors, &config.security.host_whitelist)
        .with_admin_check(server.services.admin_check());
    if has_gateway && config.security.client.client_cert_auth {
        access = access.refusing_names(views.clone());
    }
    let http = etcd_gateway::client_routes(server.http.clone(), access, gateway);
    start_log::ready(server.http.recent.as_ref());
    listeners.serve(grpc, http, views.budget(), &server.tasks.listeners);
}
