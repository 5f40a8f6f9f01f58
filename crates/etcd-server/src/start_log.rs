//! Logs the steps of a start with etcd's messages, which scripts wait for.

use etcd_apply::Version;
use etcd_bootstrap::{ETCD_VERSION, LoadedData};
use etcd_config::{Member, Monitoring, ServerConfig, Url, Warning, WarningLevel};
use etcd_raft::Identity;
use etcd_spans::Recent;

/// Logs the values of etcd's flags in one line.
pub(crate) fn configuration(config: &ServerConfig) {
    let fields = serde_json::Value::Object(config.fields()).to_string();
    tracing::info!(
        configuration = fields.as_str(),
        etcd_version = ETCD_VERSION,
        "starting an etcd server"
    );
}

pub(crate) fn warning(warning: &Warning) {
    let fields = warning.fields.iter().map(|(name, value)| (*name, value.clone().into()));
    let fields: serde_json::Map<_, _> = fields.map(|(k, v)| (String::from(k), v)).collect();
    let fields = serde_json::Value::Object(fields).to_string();
    let fields = fields.as_str();
    match warning.level {
        WarningLevel::Info => tracing::info!(configuration = fields, "{}", warning.message),
        WarningLevel::Warn => tracing::warn!(configuration = fields, "{}", warning.message),
    }
}

pub(crate) fn binding(member: &Member) {
    let (peers, clients) = (texts(&member.listen_peer_urls), texts(&member.listen_client_urls));
    tracing::info!(listen_peer_urls = ?peers, "configuring peer listeners");
    tracing::info!(listen_client_urls = ?clients, "configuring client listeners");
}

/// Logs the state that a member starts with.
pub(crate) fn loaded(config: &ServerConfig, data: &LoadedData) {
    let (member, &LoadedData { identity, ref views, is_restart, .. }) = (&config.member, data);
    let (id, data_dir, sizes) = (identity.member, member.data_dir.display(), views.storage.sizes());
    tracing::info!(path = %data_dir, "opened backend db");
    if is_restart {
        tracing::info!(%data_dir, dir_type = "member", "server has already been initialized");
        tracing::info!(
            backend_size_bytes = sizes.total,
            backend_size_in_use_bytes = sizes.in_use,
            "recovered v3 backend"
        );
    }
    let verb = if is_restart { "restarting" } else { "starting" };
    tracing::info!(
        local_member_id = %id, cluster_id = %identity.cluster, name = member.name,
        "{verb} local member"
    );
    tracing::info!(current_rev = views.mvcc.revision(), "kvstore restored");
    match member.quota_backend_bytes {
        ..0 => tracing::info!("disabled backend quota"),
        _ => tracing::info!(quota_size_bytes = views.quota.limit_bytes(), "enabled backend quota"),
    }
    let version = views.cluster().version_number().map(Version::short);
    tracing::info!(
        local_member_id = %id, local_server_version = ETCD_VERSION,
        cluster_version = version.as_deref().unwrap_or("to_be_decided"), "starting etcd server"
    );
    // The storage frees space by itself, so no threshold causes a defragmentation at the start.
    if let megabytes @ 1.. = config.tuning.bootstrap_defrag_threshold_megabytes {
        tracing::info!(
            current_db_size_bytes = sizes.total,
            current_db_size_in_use_bytes = sizes.in_use,
            bootstrap_defrag_threshold_bytes = megabytes.saturating_mul(1 << 20),
            "Skipping defragmentation"
        );
    }
}

/// As in etcd, this comes before there is a quorum. Clients wait until there is one.
pub(crate) fn listening(identity: Identity, member: &Member, monitoring: &Monitoring) {
    let (peers, metrics) =
        (texts(&member.listen_peer_urls), texts(&monitoring.listen_metrics_urls));
    for url in &peers {
        tracing::info!(address = url.rsplit("://").next(), "serving peer traffic");
    }
    for address in &metrics {
        tracing::info!(address, "serving metrics");
    }
    tracing::info!(
        local_member_id = %identity.member, listen_peer_urls = ?peers,
        listen_client_urls = ?texts(&member.listen_client_urls), listen_metrics_urls = ?metrics,
        "now serving peer/client/metrics"
    );
}

pub(crate) fn ready(recent: Option<&Recent>) {
    tracing::info!(service = "", status = "SERVING", "grpc service status changed");
    tracing::info!("ready to serve client requests");
    if let Some(recent) = recent {
        recent.journal.note("ready to serve client requests");
    }
}

fn texts(urls: &[Url]) -> Vec<&str> {
    urls.iter().map(Url::as_str).collect()
}
