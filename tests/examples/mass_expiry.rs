//! Measures put latency on three members before and while many leases expire at once. One client
//! first renews all leases through a follower; the puts run at a steady rate.
//!
//! `cargo run -p etcd-tests --example mass_expiry -- --leases 100000`

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use etcd_proto::etcdserverpb as pb;
use etcd_tests::{Cluster, ClusterConfig, Latencies};
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;
use tonic::transport::{Channel, Endpoint};

/// The number of clients that grant the leases, each over its own connection.
const CLIENTS: usize = 64;
const PUT_INTERVAL: Duration = Duration::from_millis(5);

/// Measures put latency while many leases expire at once.
#[derive(Parser)]
struct Arguments {
    /// The number of leases, each with one key.
    #[arg(long, default_value_t = 100_000)]
    leases: usize,
    /// The TTL in seconds. It must exceed the time needed to grant all leases.
    #[arg(long, default_value_t = 90)]
    ttl: i64,
    /// How many times one client renews all leases.
    #[arg(long, default_value_t = 3)]
    renewals: usize,
}

#[expect(clippy::print_stdout, reason = "it is a program for people")]
fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let cluster = Cluster::start(&ClusterConfig::loopback(3));
    let urls = cluster.client_urls();
    let follower = urls[(cluster.leader() + 1) % urls.len()].clone();
    tokio::runtime::Runtime::new()?.block_on(async {
        let started = Instant::now();
        let ids = grant_all(&urls, &arguments).await?;
        println!("{} leases in {:.1?}", arguments.leases, started.elapsed());
        let keep_alive_channel = Endpoint::from_shared(follower)?.connect().await?;
        for _ in 0..arguments.renewals {
            let started = Instant::now();
            renew(keep_alive_channel.clone(), ids.clone()).await?;
            println!("one client renewed all of them in {:.1?}", started.elapsed());
        }
        let channel = Endpoint::from_shared(urls[0].clone())?.connect().await?;
        let mut kv = KvClient::new(channel.clone());
        let mut leases = LeaseClient::new(channel).max_decoding_message_size(usize::MAX);
        let before =
            measure_puts(&mut kv, &mut leases, |remaining| remaining < arguments.leases).await?;
        println!("puts before the expiry: {before}");
        let started = Instant::now();
        let during = measure_puts(&mut kv, &mut leases, |remaining| remaining == 0).await?;
        println!("puts during the expiry: {during}");
        let rate = arguments.leases as f64 / started.elapsed().as_secs_f64();
        println!("{rate:.0} leases expired per second");
        Ok(())
    })
}

/// Grants all leases and puts their keys.
async fn grant_all(urls: &[String], arguments: &Arguments) -> Result<Vec<i64>> {
    let mut tasks = JoinSet::new();
    for client in 0..CLIENTS {
        let url = urls[client % urls.len()].clone();
        let (ttl, leases) = (arguments.ttl, (client..arguments.leases).step_by(CLIENTS));
        tasks.spawn(async move {
            let channel = Endpoint::from_shared(url)?.connect().await?;
            let mut ids = Vec::new();
            for number in leases {
                ids.push(grant(&channel, number, ttl).await?);
            }
            anyhow::Ok(ids)
        });
    }
    let granted: Result<Vec<_>> = tasks.join_all().await.into_iter().collect();
    Ok(granted?.concat())
}

async fn grant(channel: &Channel, number: usize, ttl: i64) -> Result<i64> {
    let request = pb::LeaseGrantRequest { id: 0, ttl };
    let lease = LeaseClient::new(channel.clone()).lease_grant(request).await?.into_inner().id;
    let key = format!("many/{number:08}").into();
    let put = pb::PutRequest { key, lease, ..pb::PutRequest::default() };
    KvClient::new(channel.clone()).put(put).await?;
    Ok(lease)
}

async fn renew(channel: Channel, ids: Vec<i64>) -> Result<()> {
    let count = ids.len();
    let requests = ids.into_iter().map(|id| pb::LeaseKeepAliveRequest { id });
    let responses =
        LeaseClient::new(channel).lease_keep_alive(tokio_stream::iter(requests)).await?;
    let mut responses = responses.into_inner();
    for _ in 0..count {
        let response = responses.message().await?.context("a keep-alive response is missing")?;
        ensure!(response.ttl > 0, "{} expired during the setup: use a longer --ttl", response.id);
    }
    Ok(())
}

/// Puts until `is_over` accepts the number of remaining leases. Returns the latencies.
async fn measure_puts(
    kv: &mut KvClient<Channel>,
    leases: &mut LeaseClient<Channel>,
    is_over: impl Fn(usize) -> bool,
) -> Result<Latencies> {
    let mut ticks = tokio::time::interval(PUT_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut latencies = Latencies::default();
    loop {
        ticks.tick().await;
        let started = Instant::now();
        let put = pb::PutRequest { key: "other".into(), ..pb::PutRequest::default() };
        kv.put(put).await?;
        latencies.add(started.elapsed());
        // Listing the leases is expensive, so do it rarely and between puts.
        if latencies.count() % 200 == 0 {
            let listed = leases.lease_leases(pb::LeaseLeasesRequest {}).await?.into_inner();
            if is_over(listed.leases.len()) {
                break;
            }
        }
    }
    Ok(latencies)
}
