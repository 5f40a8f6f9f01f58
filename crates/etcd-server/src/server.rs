//! A running member: creates all components, starts and stops them in order.

mod compactor_thread;
mod background;
mod serving;
mod stopping;

use std::sync::Arc;
use std::time::Duration;

use etcd_api::{Authentication, Metrics, Stopping};
use etcd_apply::{Reply, Views};
use etcd_audit::AuditLog;
use etcd_bootstrap::{DataLoader, ETCD_VERSION, LoadedData, check_cluster_version};
use etcd_config::{Auth, Config, Logging, Member, Monitoring, ResourceLimits, Tuning};
use etcd_gateway::{AppState, ProbeMetrics, Profiling};
use etcd_migration::DataPaths;
use etcd_monitors::corruption::CorruptionChecker;
use etcd_monitors::limits_file::TenantLimits;
use etcd_monitors::{damage, member_metrics, memory, role};
use etcd_raft::{Identity, Raft};
use etcd_spans::{Recent, Spans};
use etcd_transport::PeerListener;
use prometheus::Registry;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::compactor_thread::CompactorThread;
use crate::backup::MemberBackup;
use crate::certificate_metrics::CertificateMetrics;
use crate::client_listeners::{ClientListeners, ListenerTasks};
use crate::spans::Tracers;
use crate::traced_applier::TracedApplier;
use crate::{Error, authentication, memory_lock, settings, spans, start_log, tls};

/// The request timeout is this plus two election timeouts (etcd: 5 s).
const BASE_REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a removed member keeps running (etcd: 1 s).
const REMOVAL_DELAY: Duration = Duration::from_secs(1);

/// A running member. It should be stopped with [`Server::stop`]: if it is dropped, clients get no response.
pub struct Server {
    paths: DataPaths,
    raft: Raft<Reply>,
    views: Views,
    compactor: CompactorThread,
    backup: MemberBackup,
    watch_progress_interval: Duration,
    authentication: Authentication,
    audit: Option<Arc<AuditLog>>,
    /// The metrics of API calls.
    metrics: Metrics,
    /// Traces requests; `None` if tracing is disabled.
    spans: Option<Spans>,
    /// Makes pending requests fail when the member stops.
    stopping: Stopping,
    /// Stops the client listeners and the background tasks.
    clients: CancellationToken,
    /// Stops the peer listener.
    peers: CancellationToken,
    /// Cancelled when a background task has panicked.
    task_panicked: CancellationToken,
    listeners: ListenerTasks,
    client_tasks: TaskTracker,
    peer_tasks: TaskTracker,
}

impl Server {
    /// Starts a member. Returns once it serves clients, which needs a quorum of its cluster.
    ///
    /// # Errors
    /// The configuration does not match the machine or the cluster, or the data cannot be used. Data that
    /// were readable before are not changed.
    pub async fn start(config: Config) -> Result<Server, Error> {
        Server::start_with_limits(config, ResourceLimits::default()).await
    }

    /// Like [`Server::start`], with other limits than the default ones.
    ///
    /// # Errors
    /// As [`Server::start`].
    pub async fn start_with_limits(
        config: Config,
        limits: ResourceLimits,
    ) -> Result<Server, Error> {
        let mut backup = MemberBackup::open(&limits.backup)?;
        log_configuration(&config);
        let budget = memory::options(&limits);
        let audit =
            AuditLog::open(&limits.audit).map_err(|it| Error::Configuration(it.to_string()))?;
        let tenant_limits = TenantLimits::load(limits.clone())?;
        let Config { member, clustering, discovery, security, auth, .. } = &config;
        let Config { monitoring, logging, tracing, tuning, .. } = &config;
        memory_lock::lock_if_configured(member)?;
        let profiling = start_profiling(monitoring, logging).await;
        let authentication = authentication::open(auth, security.client.client_cert_auth)?;
        let tls = tls::open(security, member)?;
        let certificate_metrics = CertificateMetrics::new(&tls);
        start_log::binding(member);
        let peer_options = settings::peer_options(member, tls.peer);
        let peer_listener = PeerListener::bind(peer_options, tls.san_check)?;
        let mut client_listeners = ClientListeners::bind(member, monitoring, tls.client)?;
        let dialer = settings::dialer(member, clustering, tls.dialer);
        let bootstrap_dialer = tls::bootstrap_dialer(&dialer, security, discovery);

        let storage = memory::storage_options(&budget);
        let loader = DataLoader::new(&config, storage, &dialer, &bootstrap_dialer);
        let loaded = loader.load().await?;
        let LoadedData {
            identity, initial_members, log, applier, views, is_restart, paths, ..
        } = loaded;
        let dialer = if is_restart { dialer } else { bootstrap_dialer };
        set_limits(&views, auth, member, tuning);
        start_log::loaded(identity, member, &views, is_restart);
        views.budget().configure(budget);
        log_skipped_defragmentation(&views, tuning);
        check_cluster_version(views.cluster().version_number())?;
        let checker = CorruptionChecker::new(identity, views.clone(), dialer.clone());
        let options = settings::raft_options(&config, identity, initial_members, log, &dialer);
        let Tracers { spans, recent } = spans::start(tracing, logging);
        let applier = TracedApplier::new(backup.keep_journal(applier), spans.as_ref());
        let started = Raft::start_with_dialer(options, applier, dialer.clone()).await;
        let raft = damage::check_start(started, &views, &paths).await?;
        let request_timeout = BASE_REQUEST_TIMEOUT + member.election_timeout * 2;
        let state = app_state(identity, &raft, &views, request_timeout, recent, profiling);
        let metrics = Metrics::new(&state.registry, settings::detail(monitoring));
        let authentication =
            Authentication::new(authentication).with_authors(limits.audit.record_authors);
        let server = Server::new(paths, raft, views, authentication, metrics, spans, tuning)?;
        let server = Server { audit, ..server };
        let server = Server { backup: backup.connect(&state), ..server };
        let slow_request = logging.warning_unary_request_duration;
        let api = server.api(identity, member, clustering, &dialer, &state, slow_request);
        Metrics::register(&state.registry, &api, settings::features(member));
        certificate_metrics.register(&state.registry);
        member_metrics::register(&state, limits.role, clustering);
        server.spawn_until_stop(role::enforce(limits.role, api.clone()));
        server.serve_peers(peer_listener, state.clone(), api.clone());
        server.start_background_tasks(&api, clustering, &dialer)?;
        server.spawn_until_stop(memory::monitor(server.views.clone()));
        server.spawn_until_stop(tenant_limits.enforce(api.clone()));
        server.start_corruption_checks(checker.clone(), member, tuning, request_timeout);
        server.serve_metrics(&mut client_listeners, &state);
        start_log::listening(identity, member, monitoring);
        let server =
            server.publish(identity.member, member, clustering, &dialer, request_timeout).await?;
        let server = server.check_corruption_once(is_restart, &checker, member).await?;
        server.start_version_updates(dialer, request_timeout, tuning.downgrade_check_time);
        server.start_backup();
        let access = server.access(security, member);
        server.serve_clients(client_listeners, state, access, api, member);
        crate::systemd::notify_ready();
        Ok(server)
    }

    fn new(
        paths: DataPaths,
        raft: Raft<Reply>,
        views: Views,
        authentication: Authentication,
        metrics: Metrics,
        spans: Option<Spans>,
        tuning: &Tuning,
    ) -> Result<Server, Error> {
        let compactor = CompactorThread::start(&views, tuning)?;
        let listeners = ListenerTasks::default();
        Ok(Server {
            paths,
            raft,
            views,
            compactor,
            backup: MemberBackup::default(),
            watch_progress_interval: tuning.watch_progress_notify_interval,
            authentication,
            audit: None,
            metrics,
            spans,
            stopping: Stopping::default(),
            clients: listeners.shutdown.clone(),
            listeners,
            peers: CancellationToken::new(),
            task_panicked: CancellationToken::new(),
            client_tasks: TaskTracker::new(),
            peer_tasks: TaskTracker::new(),
        })
    }

    /// Completes with a fatal error, after which the process must exit.
    pub async fn failed(&self) -> Error {
        tokio::select! {
            error = self.raft.failed() => {
                damage::record_raft_failure(error, &self.views, &self.paths).await
            }
            error = self.compactor.failed() => error,
            () = self.task_panicked.cancelled() => {
                Error::Data("a background task panicked; see above".to_owned())
            }
            error = damage::wait_for_damage(&self.raft, &self.views, &self.paths) => error,
        }
    }

    /// Completes a moment after this member was removed from its cluster, so that it can still respond to the
    /// request that has removed it.
    pub async fn removed(&self) {
        self.raft.removed().await;
        tracing::info!("the member has been permanently removed from the cluster");
        tokio::time::sleep(REMOVAL_DELAY).await;
        tracing::warn!("data-dir used by this member must be removed");
    }
}

/// Starts to sample memory allocations if profiling is enabled.
async fn start_profiling(monitoring: &Monitoring, logging: &Logging) -> Profiling {
    let profiling = settings::profiling(monitoring, logging);
    if profiling == Profiling::On {
        etcd_gateway::sample_memory().await;
    }
    profiling
}

/// Logs the whole configuration in one line.
fn log_configuration(config: &Config) {
    let fields = serde_json::Value::Object(config.fields()).to_string();
    tracing::info!(
        configuration = fields.as_str(),
        etcd_version = ETCD_VERSION,
        "starting an etcd server"
    );
}

/// The storage frees space by itself, so no threshold causes a defragmentation at the start.
fn log_skipped_defragmentation(views: &Views, tuning: &Tuning) {
    let megabytes = tuning.bootstrap_defrag_threshold_megabytes;
    if megabytes > 0 {
        let sizes = views.storage.sizes();
        tracing::info!(
            current_db_size_bytes = sizes.total,
            current_db_size_in_use_bytes = sizes.in_use,
            bootstrap_defrag_threshold_bytes = megabytes.saturating_mul(1 << 20),
            "Skipping defragmentation"
        );
    }
}

fn app_state(
    identity: Identity,
    raft: &Raft<Reply>,
    views: &Views,
    request_timeout: Duration,
    recent: Option<Recent>,
    profiling: Profiling,
) -> AppState {
    let registry = Registry::new();
    AppState {
        cluster: identity.cluster,
        raft: raft.clone(),
        views: views.clone(),
        request_timeout,
        looks: ProbeMetrics::new(&registry),
        registry,
        recent,
        profiling,
        server_version: ETCD_VERSION,
    }
}

/// Configures the state with settings that may differ between members, before the first command is applied.
fn set_limits(views: &Views, auth: &Auth, member: &Member, tuning: &Tuning) {
    views.figures.set_slow_threshold(tuning.warning_apply_duration);
    views.auth.tokens().set_ttl(authentication::token_ttl(auth));
    views.auth.tokens().fall_behind();
    views.quota.limit_to(member.quota_backend_bytes);
    if member.feature_gates.watch_progress_push {
        views.hub.enable_progress_push();
    }
}
