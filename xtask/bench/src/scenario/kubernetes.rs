//! The `kubernetes` scenario: one client works with config maps through a real kube-apiserver.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use http::Method;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use indicatif::ProgressBar;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep_until, timeout};

use crate::api_server::ApiServer;
use crate::client::kubernetes_client::KubernetesClient;
use crate::figures::MIN_SAMPLES;
use crate::load::keys::{Keys, Order};
use crate::load::request_stats::RequestStats;
use crate::load::workloads::Puts;
use crate::load::{LoadConfig, RunningLoad};
use crate::outcome::Outcome;
use crate::program::Program;
use crate::run_config::RunConfig;
use crate::scenario::scenario_run::ScenarioRun;

const CREATE: &str = "Kubernetes create";
const UPDATE: &str = "Kubernetes update";
const GET: &str = "Kubernetes get";
const EVENT: &str = "Kubernetes watch event";
const RARE_LISTS: &str = "Kubernetes list, 5/s";
const FREQUENT_LISTS: &str = "Kubernetes list, up to 30/s";
const FREQUENT_GETS: &str = "Kubernetes get, up to 30/s";
pub(crate) const LOADS: [&str; 7] =
    [CREATE, UPDATE, GET, EVENT, RARE_LISTS, FREQUENT_LISTS, FREQUENT_GETS];

const WRITTEN: &str = "/api/v1/namespaces/default/configmaps";
const LISTED: &str = "/api/v1/namespaces/kube-public/configmaps";
const LISTED_OBJECTS: usize = 20;
/// The puts a second that raise the revision during the reads.
const PUT_RATE: f64 = 200.0;
const PUT_CLIENTS: usize = 10;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// About how long the reads at a limited rate take to collect their samples.
pub(crate) const SAMPLING_TIME: Duration = Duration::from_secs(300);

/// Runs the scenario once.
pub(crate) async fn run(
    program: &Program,
    config: &RunConfig,
    progress: &ProgressBar,
) -> Result<Outcome> {
    let run = ScenarioRun::start(program, 3, config, progress).await?;
    let mut server = ApiServer::start(&config.kube_apiserver, &run.cluster, &config.scratch)?;
    let client = server.connect().await?;
    let mut kubernetes = Kubernetes { server, run };
    kubernetes.single_objects(&client).await?;
    kubernetes.reads_beside_puts(&client).await?;
    Ok(kubernetes.run.finish())
}

/// The API server, with the cluster that it stores in.
struct Kubernetes<'r> {
    server: ApiServer,
    run: ScenarioRun<'r>,
}

impl Kubernetes<'_> {
    async fn single_objects(&mut self, client: &KubernetesClient) -> Result<()> {
        let new = self.config_map();
        let create = async || client.call(Method::POST, WRITTEN, Some(&new)).await;
        self.load(CREATE, None, async || timed(create()).await).await?;

        let mut object = create().await?;
        let path = format!("{WRITTEN}/{}", metadata(&object, "name")?);
        self.load(UPDATE, None, async || timed(update(client, &path, &mut object)).await).await?;
        self.load(GET, None, async || timed(client.call(Method::GET, &path, None)).await).await?;

        let version = metadata(&object, "resourceVersion")?;
        let watch = format!("{WRITTEN}?watch=true&resourceVersion={version}");
        let mut events = client.stream(Method::GET, &watch, None).await?;
        self.load(EVENT, None, async || {
            let sent = Instant::now();
            let ((), (event, received)) =
                tokio::try_join!(update(client, &path, &mut object), next_event(&mut events))?;
            ensure!(event["object"] == object, "the update to {object} caused {event}");
            Ok(received - sent)
        })
        .await
    }

    async fn reads_beside_puts(&mut self, client: &KubernetesClient) -> Result<()> {
        let mut path = String::new();
        for _ in 0..LISTED_OBJECTS {
            let object = client.call(Method::POST, LISTED, Some(&self.config_map())).await?;
            path = format!("{LISTED}/{}", metadata(&object, "name")?);
        }
        let config = self.run.config;
        let load =
            LoadConfig { rate: Some(PUT_RATE), connections: 3, ..config.load_config(PUT_CLIENTS) };
        let keys = Keys { count: 1 << 40, order: Order::Sequential };
        let puts = Puts { keys, clients: PUT_CLIENTS as u64, value_bytes: config.value_bytes };
        let putting = RunningLoad::start(&self.run.cluster.addresses(), load, puts).await?;
        putting.start_counting();
        let list = async || {
            let list = client.call(Method::GET, LISTED, None).await?;
            let objects = list["items"].as_array().map_or(0, Vec::len);
            ensure!(objects == LISTED_OBJECTS, "a list has {objects} of {LISTED_OBJECTS} objects");
            Ok(())
        };
        // Frequent reads come last, since the pushes of progress outlast them.
        for (name, max_rate) in [(RARE_LISTS, 5), (FREQUENT_LISTS, 30)] {
            self.load(name, Some(max_rate), async || timed(list()).await).await?;
        }
        let get = async || timed(client.call(Method::GET, &path, None)).await;
        self.load(FREQUENT_GETS, Some(30), get).await?;
        let puts = putting.finish().await?;
        ensure!(puts.failures().is_empty(), "puts beside the reads failed: {:?}", puts.failures());
        Ok(())
    }

    fn config_map(&self) -> Value {
        let value = "v".repeat(self.run.config.value_bytes);
        json!({"metadata": {"generateName": "bench-"}, "data": {"value": value}})
    }

    /// Measures a load, if it is selected. A `request` returns its latency.
    async fn load(
        &mut self,
        name: &'static str,
        max_rate: Option<u32>,
        mut request: impl AsyncFnMut() -> Result<Duration>,
    ) -> Result<()> {
        let (config, cluster) = (self.run.config, &self.run.cluster);
        if !config.selects(name) {
            return Ok(());
        }
        self.run.set_message(name);
        repeat(config.warm_up, 0, max_rate, &mut request).await.context(name)?;
        let (members, server, begin) = (cluster.usage()?, self.server.usage()?, Instant::now());
        let stats =
            repeat(config.duration, MIN_SAMPLES, max_rate, &mut request).await.context(name)?;
        let seconds = begin.elapsed().as_secs_f64();
        let mut figures = stats.figures(seconds, &[])?;
        let requests = figures.get("requests/s").context("a load has no rate")? * seconds;
        // Most of the work during these reads does not depend on their number.
        let (names, divisor) = match max_rate {
            Some(_) => (["members' CPU ms/s", "API server's CPU ms/s"], seconds),
            None => (["members' CPU ms/request", "API server's CPU ms/request"], requests),
        };
        let used = [cluster.usage()? - members, self.server.usage()? - server];
        for (name, used) in names.into_iter().zip(used) {
            figures.set(name, used.cpu_seconds * 1000.0 / divisor);
        }
        self.run.record(name, figures);
        Ok(())
    }
}

/// Sends one request at a time, until both `duration` and `min_requests` are reached.
/// It does not catch up after a slow one.
async fn repeat(
    duration: Duration,
    min_requests: u64,
    max_rate: Option<u32>,
    request: &mut impl AsyncFnMut() -> Result<Duration>,
) -> Result<RequestStats> {
    let (mut stats, begin) = (RequestStats::new(0)?, Instant::now());
    let mut requests = 0;
    while begin.elapsed() < duration || requests < min_requests {
        requests += 1;
        let sent = Instant::now();
        let latency = timeout(REQUEST_TIMEOUT, request()).await.context("no response")??;
        stats.record(Ok(1), 0, latency)?;
        if let Some(rate) = max_rate {
            sleep_until(sent + Duration::from_secs(1) / rate).await;
        }
    }
    Ok(stats)
}

async fn timed<T>(request: impl Future<Output = Result<T>>) -> Result<Duration> {
    let sent = Instant::now();
    request.await.map(|_| sent.elapsed())
}

async fn update(client: &KubernetesClient, path: &str, object: &mut Value) -> Result<()> {
    // An update that changes nothing is not written.
    object["data"]["previous"] = metadata(object, "resourceVersion")?.into();
    *object = client.call(Method::PUT, path, Some(object)).await?;
    Ok(())
}

/// Returns the one event that is on its way, and when it came.
async fn next_event(events: &mut Incoming) -> Result<(Value, Instant)> {
    let mut line = Vec::new();
    while !line.ends_with(b"\n") {
        let frame = events.frame().await.context("the watch has ended")??;
        line.extend_from_slice(&frame.into_data().unwrap_or_default());
    }
    Ok((serde_json::from_slice(&line)?, Instant::now()))
}

fn metadata<'o>(object: &'o Value, field: &str) -> Result<&'o str> {
    object["metadata"][field].as_str().with_context(|| format!("{object} has no {field}"))
}
