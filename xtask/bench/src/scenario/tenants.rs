//! The `tenants` scenario: the latency of a quiet tenant, alone and beside a noisy one. This server limits the noisy
//! one, and etcd cannot.

mod noise;

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use etcd_proto::etcdserverpb::kv_client::KvClient;
use etcd_proto::etcdserverpb::tenants_client::TenantsClient;
use etcd_proto::etcdserverpb::{
    PrefixLimit, PutRequest, RangeRequest, TenantLimitRequest, TenantUpgradeRequest, UserLimit,
    UserRates,
};
use futures_util::future::join_all;
use hdrhistogram::Histogram;
use tokio::time::{Instant, sleep_until, timeout};

use self::noise::Noise;
use crate::client::admin_client::AdminClient;
use crate::client::login;
use crate::client::tonic_connection::TonicConnection;
use crate::cluster::{Cluster, Setup};
use crate::figures::Figures;
use crate::load::threads::LoadThreads;
use crate::outcome::Measured;
use crate::program::Program;
use crate::run_config::RunConfig;

/// Each with the number of other limited prefixes.
const LOADS: [(&str, Option<Noise>, usize); 7] = [
    ("tenant, alone", None, 0),
    ("tenant, one of 1000", None, 1000),
    ("tenant, beside puts", Some(Noise::Puts), 0),
    ("tenant, beside rewrites", Some(Noise::Rewrites), 0),
    ("tenant, beside lists", Some(Noise::Lists), 0),
    ("tenant, beside watchers", Some(Noise::Watchers), 0),
    ("tenant, beside leases", Some(Noise::Leases), 0),
];
/// The quiet tenant has so many clients, and each makes a call in every period.
const QUIET_CLIENTS: u32 = 30;
const PERIOD: Duration = Duration::from_millis(100);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// It is so small that the rewrites reach it within seconds, even at their limited rate.
const SMALL_QUOTA: &str = "--quota-backend-bytes=33554432";

pub(crate) fn loads() -> Vec<&'static str> {
    LOADS.iter().map(|(name, ..)| *name).collect()
}

/// Runs each selected load once, on three fresh members.
pub(crate) async fn run(program: &Program, config: &RunConfig) -> Result<Measured> {
    let mut measured = Vec::new();
    for (name, noise, others) in LOADS.into_iter().filter(|(name, ..)| config.selects(name)) {
        let mut flags = vec!["--bcrypt-cost=4".to_owned()];
        flags.extend((noise == Some(Noise::Rewrites)).then(|| SMALL_QUOTA.to_owned()));
        let setup = Setup { flags, ..Setup::default() };
        let cluster = Cluster::start_with(program, 3, &config.scratch, setup).await?;
        let addresses = cluster.addresses();
        for user in ["quiet", "noisy"] {
            login::add(addresses[0], user, [format!("{user}/"), format!("{user}0")]).await?;
        }
        if noise == Some(Noise::Lists) {
            noise::fill(&AdminClient::new(addresses[0])?).await?;
        }
        if program.is_this_server()? {
            set_limits(addresses[0], limits(others)).await?;
        }
        login::enable(addresses[0]).await?;
        // The noisy clients get threads of their own, so that they do not delay the quiet ones in this process.
        let threads = LoadThreads::start(1)?;
        let mut quiet = Vec::new();
        for &address in &addresses {
            quiet.push(login::connect_as(address, "quiet").await?);
            if let Some((noise, runtime)) = noise.zip(threads.runtimes().next()) {
                runtime.spawn(noise.start(address)).await??;
            }
        }
        let figures = measure(&quiet, config).await?;
        ensure!(
            figures.get("failed") == Some(0.0) || !program.is_this_server()?,
            "{name}: calls of the quiet tenant failed: {figures}"
        );
        measured.push((name, figures));
    }
    Ok(measured)
}

/// Sets limits as `tenant apply` does, while authentication is off.
pub(super) async fn set_limits(address: SocketAddr, limits: TenantLimitRequest) -> Result<()> {
    let root = TonicConnection::open(address).await?;
    let mut tenants = TenantsClient::with_origin(root.clone(), root.origin());
    tenants.tenant_limit(limits).await?;
    match tenants.tenant_upgrade(TenantUpgradeRequest::default()).await {
        // 0.2.0 has only its own rules.
        Err(refusal) if refusal.code() != tonic::Code::Unimplemented => Err(refusal.into()),
        _ => Ok(()),
    }
}

fn limits(others: usize) -> TenantLimitRequest {
    let prefix = |name: String| PrefixLimit {
        prefix: name.into(),
        max_keys: 100_000,
        max_bytes: 16 << 20,
        requests_per_second: 1000,
        bytes_per_second: 2 << 20,
    };
    let others = (0..others).map(|number| format!("team-{number}/"));
    let names = others.chain(["quiet/", "noisy/"].map(str::to_owned));
    let rates = Some(UserRates { requests_per_second: 200, bytes_per_second: 0 });
    let users =
        vec![UserLimit { name: "noisy".to_owned(), rates, max_watchers: 1000, max_leases: None }];
    TenantLimitRequest { prefixes: names.map(prefix).collect(), users, expected_generation: None }
}

/// Puts and gets in turn, at a fixed rate. A latency counts from when its call was due.
async fn measure(connections: &[TonicConnection], config: &RunConfig) -> Result<Figures> {
    let start = Instant::now();
    let (counted, end) = (start + config.warm_up, start + config.load_duration());
    let client = async |(number, connection): (u32, &TonicConnection)| {
        let mut kv = KvClient::with_origin(connection.clone(), connection.origin());
        let first = start + PERIOD * number / QUIET_CLIENTS;
        let mut calls = Vec::new();
        for (call, due) in
            (0..).map(|call| (call, first + PERIOD * call)).take_while(|it| it.1 < end)
        {
            sleep_until(due).await;
            let (key, value) =
                (format!("quiet/{number}").into(), vec![b'v'; config.value_bytes].into());
            let sent = async {
                match call % 2 {
                    0 => kv.put(PutRequest { key, value, ..Default::default() }).await.is_ok(),
                    _ => kv.range(RangeRequest { key, ..Default::default() }).await.is_ok(),
                }
            };
            let is_done =
                timeout(CALL_TIMEOUT.saturating_sub(due.elapsed()), sent).await == Ok(true);
            calls.extend((due >= counted).then(|| is_done.then(|| due.elapsed())));
        }
        calls
    };
    let calls =
        join_all((0..QUIET_CLIENTS).zip(connections.iter().cycle()).map(client)).await.concat();
    let mut microseconds = Histogram::<u64>::new(3)?;
    calls.iter().flatten().try_for_each(|took| microseconds.record(took.as_micros() as u64))?;
    let mut figures = Figures::default();
    figures.set("failed", calls.iter().filter(|took| took.is_none()).count() as f64);
    figures.set_percentile("p50 ms", &microseconds, 0.5);
    figures.set_percentile("p99 ms", &microseconds, 0.99);
    figures.set("max ms", microseconds.max() as f64 / 1000.0);
    Ok(figures)
}
