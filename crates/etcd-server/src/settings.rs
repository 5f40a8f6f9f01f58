//! Converts the configuration to the options of each component.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use etcd_api::{
    ApiOptions, Authentication, Defragmenting, Detail, Feature, LeaseOptions, Leases, Limits,
    Metrics, Overload, Reconfiguration, Retention, Strictness,
};
use etcd_apply::Views;
use etcd_bootstrap::ETCD_VERSION;
use etcd_config::{
    Address, AutoCompaction, Clustering, LogLevel, Logging, Member, Monitoring, ServerConfig, Url,
};
use etcd_gateway::Profiling;
use etcd_raft::{Connect, Founding, Identity, Membership, Options};
use etcd_transport::{ClientTls, DialOptions, Dialer, ListenOptions, Proxies, ServerTls};

use crate::{Error, authentication, tls};

/// The request timeout is this plus two election timeouts (etcd: 5 s).
pub(crate) const BASE_REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout of the TCP handshake with a peer is this plus the election timeout (etcd: 1 s). TCP repeats its first
/// packet meanwhile, so the longer time does not delay the end of a partition.
const BASE_DIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// The additional time for the name lookup and the TLS handshake (etcd: 10 s for TLS).
const EXTRA_SETUP_TIME: Duration = Duration::from_secs(10);

/// As in etcd, the log level `debug` also enables profiling.
pub(crate) fn profiling(monitoring: &Monitoring, logging: &Logging) -> Profiling {
    match monitoring.enable_pprof || logging.log_level == LogLevel::Debug {
        true => Profiling::On,
        false => Profiling::Off,
    }
}

pub(crate) fn peer_options(member: &Member, tls: Option<ServerTls>) -> ListenOptions {
    ListenOptions {
        urls: member.listen_peer_urls.iter().map(|url| url.as_str().to_owned()).collect(),
        tls,
        share_port: member.socket_reuse_port,
        ..ListenOptions::default()
    }
}

pub(crate) fn dialer(member: &Member, clustering: &Clustering, tls: ClientTls) -> Dialer {
    let connect_timeout = BASE_DIAL_TIMEOUT + member.election_timeout;
    let local_address = match member.feature_gates.set_member_local_addr {
        true => local_address(&clustering.initial_advertise_peer_urls),
        false => None,
    };
    let options =
        DialOptions { tls: Some(tls), connect_timeout, local_address, ..DialOptions::default() };
    Dialer::new(options).with_extra_setup_time(EXTRA_SETUP_TIME).with_proxies(Proxies::from_env())
}

/// The source address for connections to peers: the first advertised address that other machines can reach.
fn local_address(advertised: &[Url]) -> Option<IpAddr> {
    let mut addresses = advertised.iter().filter_map(|url| match url.address() {
        Address::Tcp { host, .. } => host.parse::<IpAddr>().ok(),
        Address::Unix(_) => None,
    });
    let found = addresses.find(|address| !address.is_loopback() && !address.is_unspecified());
    match found {
        Some(address) => tracing::info!(%address, "setting member local address"),
        None => tracing::warn!(
            urls = ?advertised,
            "unable to set a member local address due to lack of suitable local addresses"
        ),
    }
    found
}

pub(crate) fn raft_options(
    config: &ServerConfig,
    identity: Identity,
    initial_members: Option<Membership>,
    log: etcd_storage::Log,
    dialer: &Dialer,
) -> Options {
    let ServerConfig { member, clustering, tuning, .. } = config;
    let mut options = Options::new(identity.member, identity.cluster, log, dialer);
    options.version = ETCD_VERSION;
    options.bootstrap = initial_members;
    // Launchers start a majority first, and wait until it serves.
    options.founding = Founding::Majority;
    options.heartbeat_interval = member.heartbeat_interval;
    options.election_timeout = member.election_timeout;
    options.snapshot_entries = member.snapshot_count;
    options.catch_up_entries = tuning.snapshot_catchup_entries;
    options.pre_vote = clustering.pre_vote;
    options.max_learners = tuning.max_learners;
    options.hooks.clock = Some(|| UNIX_EPOCH.elapsed().map_or(0, |it| it.as_micros() as i64));
    options
}

/// Gives the state the settings that may differ between members, before the first command is applied.
pub(crate) fn configure_state(config: &ServerConfig, views: &Views) {
    views.metrics().set_slow_threshold(config.tuning.warning_apply_duration);
    views.auth.tokens().set_ttl(authentication::token_ttl(&config.auth));
    views.auth.tokens().fall_behind();
    views.quota.limit_to(config.member.quota_backend_bytes);
    if config.member.feature_gates.watch_progress_push {
        views.hub.enable_progress_push();
    }
}

pub(crate) fn api_options(
    config: &ServerConfig,
    identity: Identity,
    dialer: &Dialer,
    authentication: Authentication,
    metrics: Metrics,
) -> ApiOptions {
    let leases = Leases::new(identity.member, leases(&config.member, dialer));
    let reconfiguration = reconfiguration(&config.clustering, dialer);
    let mut options =
        ApiOptions::new(ETCD_VERSION, authentication, leases, reconfiguration, metrics);
    options.limits = request_limits(config);
    options.health = etcd_api::Health::new(defragmenting(&config.member));
    options.extended_headers = config.member.feature_gates.extended_response_headers;
    options.root_only_archive = config.member.feature_gates.root_only_archive;
    options.clients_need_certificates = tls::clients_need_certificates(config);
    options
}

pub(crate) fn request_limits(config: &ServerConfig) -> Limits {
    Limits {
        max_txn_ops: to_usize(config.member.max_txn_ops),
        max_request_bytes: to_usize(config.member.max_request_bytes),
        request_timeout: request_timeout(&config.member),
        watch_progress_interval: config.tuning.watch_progress_notify_interval,
        slow_request: config.logging.warning_unary_request_duration,
        overload: overload(&config.member),
    }
}

pub(crate) fn request_timeout(member: &Member) -> Duration {
    BASE_REQUEST_TIMEOUT + member.election_timeout * 2
}

/// As in etcd, any value but `extensive` means basic metrics.
pub(crate) fn detail(monitoring: &Monitoring) -> Detail {
    if monitoring.metrics == "extensive" { Detail::Extensive } else { Detail::Basic }
}

/// The feature gates, for the metrics.
pub(crate) fn features(member: &Member) -> Vec<Feature> {
    let gates = member.feature_gates.list().into_iter();
    gates.map(|(name, stage, is_on)| Feature { name, stage, is_on }).collect()
}

fn connect(dialer: Dialer) -> Connect {
    Arc::new(move |urls| dialer.peer_channel(urls).map_err(|error| error.to_string()))
}

/// Converts a limit to `usize`, saturating at `usize::MAX`.
fn to_usize(limit: u64) -> usize {
    usize::try_from(limit).unwrap_or(usize::MAX)
}

fn reconfiguration(clustering: &Clustering, dialer: &Dialer) -> Reconfiguration {
    let strictness = match clustering.strict_reconfig_check {
        true => Strictness::Strict,
        false => Strictness::Lax,
    };
    Reconfiguration { dialer: dialer.clone(), strictness }
}

fn leases(member: &Member, dialer: &Dialer) -> LeaseOptions {
    LeaseOptions {
        connect: connect(dialer.clone()),
        heartbeat_interval: member.heartbeat_interval,
        election_timeout: member.election_timeout,
        checkpoint: member.feature_gates.lease_checkpoint,
        fast_keep_alive: member.feature_gates.fast_lease_keep_alive,
    }
}

fn overload(member: &Member) -> Overload {
    match member.feature_gates.priority_request {
        true => Overload::RevokesFirst,
        false => Overload::ForAll,
    }
}

fn defragmenting(member: &Member) -> Defragmenting {
    match member.feature_gates.stop_grpc_service_on_defrag {
        true => Defragmenting::NotServing,
        false => Defragmenting::Serving,
    }
}

/// How much history auto-compaction keeps; `None` if it is off.
pub(crate) fn retention(clustering: &Clustering) -> Result<Option<Retention>, Error> {
    Ok(match clustering.auto_compaction().map_err(Error::Configuration)? {
        AutoCompaction::Off => None,
        AutoCompaction::Periodic(time) => Some(Retention::Time(time)),
        AutoCompaction::Revisions(kept) => Some(Retention::Revisions(kept)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(urls: &[&str], expected: Option<&str>) {
        let urls: Vec<Url> = urls.iter().map(|url| url.parse().expect("a URL")).collect();
        assert_eq!(local_address(&urls).map(|address| address.to_string()).as_deref(), expected);
    }

    #[test]
    fn the_source_address_is_the_first_one_that_others_can_reach() {
        check(&["http://127.0.0.1:1", "http://10.0.0.1:1", "http://10.0.0.2:1"], Some("10.0.0.1"));
        check(&["http://[::1]:1", "http://a.example:1", "http://[fd00::1]:1"], Some("fd00::1"));
        check(&["http://0.0.0.0:1", "unix:///a/b", "http://localhost:1"], None);
    }
}
