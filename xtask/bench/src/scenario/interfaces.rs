//! The `interfaces` scenario: the cost of one call through each interface that users have. Each row runs from one
//! client and from many, at a usual size and at ten times that, and checks its answers.

mod route;
mod caller;
mod grpc;
mod http;
mod tools;
mod kube;
mod keyspaces;

use anyhow::{Context, Result};
use futures_util::FutureExt as _;

use crate::load::crowd;
use crate::outcome::{Measurement, Outcome};
use crate::program::Program;
use crate::run_config::RunConfig;
use caller::{Job, store_keys};
use route::{Route, Target};

/// The processor time of the members, the proxy and the tool.
pub(crate) const CPU: &str = "CPU ms/call";
/// The mean.
pub(crate) const WAIT: &str = "ms/call";
/// Each row runs so: its name in the results, its clients, and the multiple of the usual size.
pub(crate) const VARIANTS: [(&str, usize, u64); 4] =
    [("one", 1, 1), ("many", MANY, 1), ("one, large", 1, 10), ("many, large", MANY, 10)];
const MANY: usize = 24;

macro_rules! rows {
    ($($name:literal, $route:ident, $job:path $(, $argument:expr)*;)*) => {
        &[$(($name, Route::$route, |caller| $job(caller $(, $argument)*).boxed_local())),*]
    };
}

const ROWS: &[(&str, Route, Job)] = rows! {
    "gRPC put", Leader, grpc::put;
    "gRPC put, follower", Follower, grpc::put;
    "gRPC get", Leader, grpc::get;
    "gRPC get, follower", Follower, grpc::get;
    "gRPC list", Leader, grpc::list;
    "gRPC txn", Leader, grpc::txn;
    "gRPC put and delete", Leader, grpc::delete;
    "gRPC watch event", Leader, grpc::watch_event;
    "gRPC watch from the past", Leader, grpc::watch_past;
    "gRPC grant and revoke", Leader, grpc::grant;
    "gRPC renewal", Leader, grpc::renew;
    "gRPC renewal, follower", Follower, grpc::renew;
    "gRPC time to live", Leader, grpc::time_to_live;
    "gRPC lock", Leader, grpc::lock;
    "gRPC election", Leader, grpc::elect;
    "gRPC members, status, alarms", Leader, grpc::inspect;
    "gRPC connection", Leader, grpc::connect;
    "JSON put", Leader, http::put;
    "JSON get", Leader, http::get;
    "JSON list", Leader, http::list;
    "JSON watch event", Leader, http::watch_event;
    "JSON renewal", Leader, http::renew;
    "WebSocket watch event", Leader, http::websocket_event;
    "TLS get", Tls, grpc::get;
    "TLS list", Tls, grpc::list;
    "TLS connection", Tls, grpc::connect;
    "TLS connection, resumed", ResumedTls, grpc::connect;
    "login with a password", Token, grpc::connect;
    "login for a JWT", Jwt, grpc::connect;
    "put with a token", Token, grpc::put;
    "get with a token", Token, grpc::get;
    "get with a JWT", Jwt, grpc::get;
    "get with a certificate", Certificate, grpc::get;
    "gateway get", Gateway, grpc::get;
    "gateway list", Gateway, grpc::list;
    "proxy put", Proxy, grpc::put;
    "proxy get", Proxy, grpc::get;
    "proxy list", Proxy, grpc::list;
    "proxy watch event", Proxy, grpc::watch_event;
    "proxy leases", Proxy, grpc::many_leases;
    "probe /health", Leader, http::probe, "/health", "true";
    "probe /livez", Leader, http::probe, "/livez", "ok";
    "probe /readyz", Leader, http::probe, "/readyz", "ok";
    "probe /metrics", Leader, http::probe, "/metrics", "etcd_server_has_leader 1";
    "etcdctl put", Lone, tools::put;
    "etcdctl get --prefix", Lone, tools::list, "get --prefix k", "get --prefix k";
    "etcdctl get -w json", Lone, tools::list, "get --prefix k -w json", "get --prefix k -w json";
    "etcdctl export", Lone, tools::list, "export --prefix k", "get --prefix k -w json";
    "etcdctl ls", Lone, tools::ls;
    "etcdctl import", Lone, tools::import;
    "etcdctl lock", Lone, tools::etcdctl, "lock name echo held", "held";
    "etcdctl endpoint status", Lone, tools::etcdctl, "endpoint status -w json", "leader";
    "etcdctl snapshot save", Lone, tools::save;
    "etcdctl history", Lone, tools::only_ours, "history --prefix k", "PUT";
    "etcdctl undo", Lone, tools::only_ours, "undo --prefix k --to-revision 2 --dry-run --force", "delete";
    "etcdctl clients", Lone, tools::only_ours, "clients", "127.0.0.1";
    "etcdctl du", Lone, tools::du;
    "etcdctl du --from-snapshot", Lone, tools::du_of_snapshot;
    "etcdctl kube get", Lone, kube::read, "kube get configmaps -n prod", "kind: ConfigMap";
    "etcdctl kube history", Lone, kube::read, "kube history configmaps -n prod", "changed, configmap/";
    "etcdctl kube undo", Lone, kube::undo;
    "etcdctl tenant apply and delete", Tenants, keyspaces::apply_and_delete;
    "etcdctl tenant list", Tenants, keyspaces::list;
    "etcdctl tenant restore --to", Tenants, keyspaces::restore_to_time;
    "etcdctl tenant restore --from-snapshot", Tenants, keyspaces::restore_snapshot;
    "etcdctl snapshot save, keyspace", Tenants, keyspaces::save;
    "etcdutl snapshot status", Lone, tools::etcdutl, "snapshot status -w json", "totalKey";
    "etcdutl hashkv", Lone, tools::etcdutl, "hashkv -w json", "hash";
    "etcdutl restore, first start", Lone, tools::restore;
    "start and stop", Lone, tools::restart;
    "a new member", Lone, tools::found, 1;
    "three new members", Lone, tools::found, 3;
};

pub(crate) fn loads() -> Vec<&'static str> {
    ROWS.iter().map(|(name, ..)| *name).collect()
}

/// The name of a row's variant in the results.
pub(crate) fn load_name(row: &str, variant: &str) -> String {
    format!("{row}: {variant}")
}

/// Runs each selected row once, on fresh members.
pub(crate) async fn run(program: &Program, config: &RunConfig) -> Result<Outcome> {
    crowd::raise_file_limit()?;
    let mut outcome = Outcome::default();
    for &(name, route, job) in ROWS.iter().filter(|(name, ..)| config.selects(name)) {
        for variants in VARIANTS.chunk_by(|one, other| one.2 == other.2) {
            let mut target = Target::start(program, config, route).await?;
            store_keys(&target.cluster, config, variants[0].2).await?;
            target.open().await?;
            for &(variant, clients, scale) in variants {
                let load = load_name(name, variant);
                let figures = caller::measure(&target, config, job, clients, scale).await;
                let figures = figures.with_context(|| load.clone())?;
                outcome.measurements.extend(figures.map(|figures| Measurement { load, figures }));
            }
        }
    }
    Ok(outcome)
}
