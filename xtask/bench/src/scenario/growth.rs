//! The `growth` scenario: repeats the same loads on one member as its store grows. Their cost must
//! not grow with it.

use anyhow::Result;
use etcd_proto::etcdserverpb::compare::CompareResult;
use indicatif::ProgressBar;
use tonic::Status;

use crate::client::kv_requests::{self, Consistency};
use crate::client::protobuf_fields::number;
use crate::client::request_headers::Method;
use crate::figures::Figures;
use crate::load::keys::{Keys, Order, value};
use crate::load::workloads::{Gets, Lists, Puts};
use crate::load::{RequestContext, Workload};
use crate::outcome::{Chart, Outcome, Point};
use crate::program::Program;
use crate::run_config::RunConfig;
use crate::scenario::scenario_run::{Effect, ScenarioRun};

/// The key counts at which the loads are measured, with their labels.
const STEPS: [(u64, &str); 5] = [
    (10_000, "10 k"),
    (100_000, "100 k"),
    (1_000_000, "1 M"),
    (10_000_000, "10 M"),
    (100_000_000, "100 M"),
];
/// The loads that run at each step.
pub(crate) const LOADS: [&str; 5] = ["page", "one page", "get", "txn", "put"];
/// Values are small, because the scenario is about the number of keys.
const VALUE_BYTES: usize = 32;
const PAGE_KEYS: i64 = 500;
/// The clients of the "page" load: more than a few CPUs serve at once. The "one page" load has a
/// single client, and so measures latency without queueing.
const PAGE_CLIENTS: usize = 10;

/// Returns the steps up to `growth_to` keys.
pub(crate) fn steps(growth_to: u64) -> impl Iterator<Item = (u64, &'static str)> {
    STEPS.into_iter().filter(move |(keys, _)| *keys <= growth_to)
}

/// Runs the scenario once. At each step the reads run first, because the writes add revisions.
pub(crate) async fn run(
    program: &Program,
    config: &RunConfig,
    progress: &ProgressBar,
) -> Result<Outcome> {
    let mut run = ScenarioRun::start(program, 1, config, progress).await?;
    let mut first: Option<Vec<(&str, Figures)>> = None;
    let mut kept = Figures::default();
    for (count, name) in steps(config.growth_to) {
        run.fill(count, VALUE_BYTES).await?;
        let mut current = Vec::new();
        for load in LOADS {
            if !config.selects(load) {
                continue;
            }
            let Some(mut figures) = measure_load(&run, load, count).await? else { continue };
            figures.set("keys", count as f64);
            current.push((load, figures.clone()));
            let point = Point { chart: Chart::Growth, curve: load.to_owned() };
            run.record_point(format!("{load} at {name}"), point, figures);
        }
        let first = first.get_or_insert_with(|| current.clone());
        kept = compare(first, &current);
    }
    run.record("growth", kept);
    if config.loads.is_empty()
        && let Some((keys, _)) = steps(config.growth_to).last()
    {
        let mut start = Figures::default();
        start.set("start ms", run.cluster.restart().await?.as_secs_f64() * 1000.0);
        // The allocator takes a moment to return what only the start has needed.
        tokio::time::sleep(config.duration).await;
        start.set("resident bytes/key", run.cluster.resident_bytes()? as f64 / keys as f64);
        run.record("start after growth", start);
    }
    Ok(run.finish())
}

async fn measure_load(run: &ScenarioRun<'_>, load: &str, count: u64) -> Result<Option<Figures>> {
    let config = run.config;
    let keys = Keys { count, order: Order::Random };
    let (clients, load_config) = (config.clients as u64, config.load_config(config.clients));
    match load {
        "page" | "one page" => {
            let pages = Lists { keys, limit: PAGE_KEYS };
            let clients = if load == "page" { PAGE_CLIENTS } else { 1 };
            run.measure(load, Effect::Reads, config.load_config(clients), pages).await
        }
        "get" => {
            let gets = Gets { keys, clients, consistency: Consistency::Linearizable };
            run.measure(load, Effect::Reads, load_config, gets).await
        }
        "txn" => {
            let updates = Updates { keys, clients };
            run.measure(load, Effect::Writes, load_config, updates).await
        }
        _ => {
            let puts = Puts { keys, clients, value_bytes: VALUE_BYTES };
            run.measure(load, Effect::Writes, load_config, puts).await
        }
    }
}

/// Transactions that put a random key if it exists, and get it otherwise. Guarded puts would need
/// the revision of every key, which takes too much memory at these sizes.
#[derive(Clone)]
struct Updates {
    keys: Keys,
    clients: u64,
}

impl Workload for Updates {
    async fn send(&self, context: RequestContext<'_>) -> Result<u64, Status> {
        let key = self.keys.next(context.random, context.client, self.clients, context.number);
        let mut txn = kv_requests::guarded_put(key, value(context.random, VALUE_BYTES), 0);
        // A missing key has mod revision 0.
        txn.compare[0].result = CompareResult::NotEqual as i32;
        let response = context.connection.unary(Method::Txn, &txn).await?;
        // TxnResponse: succeeded 2.
        match number(response.message(), 2)? {
            0 => Err(Status::not_found("a key that was stored is not there")),
            _ => Ok(1),
        }
    }
}

/// Returns each load's speed at the last step as a fraction of its speed at the first.
fn compare(first: &[(&str, Figures)], last: &[(&str, Figures)]) -> Figures {
    let mut kept = Figures::default();
    for ((load, first), (_, last)) in first.iter().zip(last) {
        let quotient =
            |numerator: Option<f64>, denominator: Option<f64>| Some(numerator? / denominator?);
        let (name, share) = match *load {
            "page" => ("page kept", quotient(first.get("p50 ms"), last.get("p50 ms"))),
            "one page" => ("one page kept", quotient(first.get("p50 ms"), last.get("p50 ms"))),
            "get" => ("get kept", quotient(last.get("requests/s"), first.get("requests/s"))),
            "txn" => ("txn kept", quotient(last.get("requests/s"), first.get("requests/s"))),
            _ => ("put kept", quotient(last.get("requests/s"), first.get("requests/s"))),
        };
        if let Some(share) = share {
            kept.set(name, share);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    fn figures(name: &'static str, value: f64) -> Figures {
        let mut figures = Figures::default();
        figures.set(name, value);
        figures
    }

    #[test]
    fn a_rate_that_halves_and_a_latency_that_doubles_keep_half() {
        let first = [("put", figures("requests/s", 100.0)), ("page", figures("p50 ms", 2.0))];
        let last = [("put", figures("requests/s", 50.0)), ("page", figures("p50 ms", 4.0))];
        let kept = compare(&first, &last);
        assert_eq!(kept.get("put kept"), Some(0.5));
        assert_eq!(kept.get("page kept"), Some(0.5));
    }

    #[test]
    fn steps_stop_at_the_requested_key_count() {
        let reached: Vec<u64> = steps(1_000_000).map(|(keys, _)| keys).collect();
        assert_eq!(reached, [10_000, 100_000, 1_000_000]);
    }
}
