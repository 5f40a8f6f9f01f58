//! Measures clients that all begin at once, and each do one job.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::task::JoinSet;
use tokio::time::{interval, sleep, timeout_at};
use tonic::{Code, Status};

use crate::client::kv_requests::{self, Consistency};
use crate::client::tonic_connection::TonicConnection;
use crate::cluster::Cluster;
use crate::figures::{Figures, Spread};
use crate::load::request_stats::RequestStats;
use crate::resource_usage::Usage;

const TIMEOUT: Duration = Duration::from_secs(300);
const MAX_RETRIES: u32 = 30;
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const OTHER_CALL_INTERVAL: Duration = Duration::from_millis(10);

/// Lets this process, and those that it starts, have a connection for each client.
pub(crate) fn raise_file_limit() -> Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    Ok(setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?)
}

/// Runs `job` for each client's number. What a job returns, such as its streams, stays open until
/// all are done. A latency is the time from the common start to the end of a job.
pub(crate) async fn measure<F, T>(
    cluster: &Cluster,
    clients: usize,
    job: impl Fn(usize) -> F + Clone + Send + 'static,
) -> Result<Figures>
where
    F: Future<Output = Result<T>> + Send,
    T: Send + 'static,
{
    let (servers, own, begin) = (cluster.usage()?, Usage::own()?, Instant::now());
    let mut jobs = JoinSet::new();
    for client in 0..clients {
        let job = job.clone();
        jobs.spawn(async move {
            let mut retries = 0;
            loop {
                match job(client).await {
                    Ok(open) => return Ok((open, retries, begin.elapsed())),
                    Err(error) if is_overload(&error) && retries < MAX_RETRIES => retries += 1,
                    Err(error) => return Err(error.context(format!("client {client}"))),
                }
                sleep(RETRY_PAUSE).await;
            }
        });
    }
    let (mut stats, mut all_open, mut all_retries) = (RequestStats::new(0)?, Vec::new(), 0);
    while let Some(done) = timeout_at((begin + TIMEOUT).into(), jobs.join_next())
        .await
        .with_context(|| format!("{} clients still wait after {TIMEOUT:?}", jobs.len()))?
    {
        let (open, retries, wait) = done??;
        stats.record(Ok(1), 0, wait)?;
        all_open.push(open);
        all_retries += retries;
    }
    let mut figures = stats.figures(begin.elapsed().as_secs_f64(), &[])?;
    stats.add_costs(&mut figures, cluster.usage()? - servers, Usage::own()? - own);
    figures.set("retries", f64::from(all_retries));
    figures.set("resident MiB", cluster.resident_bytes()? as f64 / f64::from(1 << 20));
    Ok(figures)
}

/// Whether a busy member may cause this error. tonic reports a lost connection as `Unknown`.
fn is_overload(error: &anyhow::Error) -> bool {
    let codes = [Code::Unavailable, Code::DeadlineExceeded, Code::ResourceExhausted, Code::Unknown];
    error.is::<std::io::Error>()
        || error.downcast_ref::<Status>().is_some_and(|status| codes.contains(&status.code()))
}

/// Sends gets and puts in turn, at a fixed rate, while `crowd` runs. Adds their latencies.
pub(crate) async fn with_other_calls(
    connection: TonicConnection,
    crowd: impl Future<Output = Result<Figures>>,
) -> Result<Figures> {
    let (mut calls, mut ticks) = (JoinSet::new(), interval(OTHER_CALL_INTERVAL));
    let mut crowd = std::pin::pin!(crowd);
    let mut figures = loop {
        let due = tokio::select! {
            figures = &mut crowd => break figures?,
            due = ticks.tick() => due,
        };
        let (mut kv, number) = (kv_requests::kv(&connection), calls.len());
        calls.spawn(async move {
            let failed = match number % 2 {
                0 => kv.range(kv_requests::get(b"other", Consistency::Linearizable)).await.is_err(),
                _ => kv.put(kv_requests::put("other".into(), "value".into())).await.is_err(),
            };
            (due.elapsed().as_secs_f64() * 1000.0, failed)
        });
    };
    let calls = tokio::time::timeout(TIMEOUT, calls.join_all()).await.context("other calls")?;
    // Most crowds are done before there are enough calls for percentiles.
    let waits = calls.iter().map(|(milliseconds, _)| *milliseconds);
    if let Some(spread) = Spread::of(waits.clone()) {
        figures.set("other calls, mean ms", waits.sum::<f64>() / calls.len() as f64);
        figures.set("other calls, max ms", spread.greatest);
    }
    figures.set("other calls, failed", calls.iter().filter(|(_, failed)| *failed).count() as f64);
    Ok(figures)
}
