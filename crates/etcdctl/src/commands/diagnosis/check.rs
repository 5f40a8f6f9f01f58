//! The commands below `check`.

mod load;

use std::time::Duration;

use etcd_cli::{Candidates, Failure, Flag, Kind, ParsedArgs, quote};
use etcd_client_core::Client;
use etcd_client_core::config::Config;
use etcd_client_core::error::Error;
use etcd_client_core::key_range::{prefix_request, with_prefix};
use etcd_client_core::metrics::Metrics;
use etcd_console::output::lines;
use etcd_console::settings::Settings;
use etcd_console::terminal::print;
use etcd_console::{Command, Result, UTILITY, run};
use etcd_proto::etcdserverpb as pb;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use self::load::{Load, Statistics};

const PERF_SECONDS: u32 = 60;
/// The limit of each put, and of each step of the cleanup.
const TIMEOUT: Duration = Duration::from_secs(30);
const MEMORY_METRIC: &str = "process_resident_memory_bytes";

pub(crate) const CHECK: Command = Command {
    name: "check",
    about: "commands for checking properties of the etcd cluster. Use `etcdctl check --help` to \
            see subcommands",
    description: "commands for checking properties of the etcd cluster",
    group: UTILITY,
    subcommands: &[DATASCALE, PERF],
    ..Command::EMPTY
};

const DATASCALE: Command = Command {
    name: "datascale",
    synopsis: "datascale [options] [flags]",
    about: "Check the memory usage of holding data for different workloads on a given server \
            endpoint.",
    description: "If no endpoint is provided, localhost will be used. If multiple endpoints are \
                  provided, first endpoint will be used.",
    action: run!(datascale),
    flags: DATASCALE_FLAGS,
    ..Command::EMPTY
};

const DATASCALE_FLAGS: &[Flag] = &[
    Flag::new(
        "auto-compact",
        Kind::Bool,
        "false",
        "Compact storage with last revision after test is finished.",
    ),
    Flag::new("auto-defrag", Kind::Bool, "false", "Defragment storage after test is finished."),
    Flag::new(
        "load",
        Kind::Text,
        "s",
        "The datascale check's workload model. Accepted workloads: s(small), m(medium), \
         l(large), xl(xLarge)",
    ),
    Flag::new(
        "prefix",
        Kind::Text,
        "/etcdctl-check-datascale/",
        "The prefix for writing the datascale check's keys.",
    ),
];

const PERF: Command = Command {
    name: "perf",
    synopsis: "perf [options] [flags]",
    about: "Check the performance of the etcd cluster",
    action: run!(perf),
    flags: PERF_FLAGS,
    ..Command::EMPTY
};

const PERF_FLAGS: &[Flag] = &[
    Flag::new(
        "auto-compact",
        Kind::Bool,
        "false",
        "Compact storage with last revision after test is finished.",
    ),
    Flag::new("auto-defrag", Kind::Bool, "false", "Defragment storage after test is finished."),
    Flag::new(
        "load",
        Kind::Text,
        "s",
        "The performance check's workload model. Accepted workloads: s(small), m(medium), \
         l(large), xl(xLarge). Different workload models use different configurations in terms of \
         number of clients and expected throughput.",
    )
    .candidates(Candidates::Values(&["small", "medium", "large", "xLarge"])),
    Flag::new(
        "prefix",
        Kind::Text,
        "/etcdctl-check-perf/",
        "The prefix for writing the performance check's keys.",
    ),
];

/// A value of `--load`.
struct Model {
    clients: usize,
    puts_per_second: u32,
    keys: u32,
}

async fn perf(args: &ParsedArgs) -> Result {
    let (model, clients) = prepare(args, "'").await?;
    let load = Load {
        prefix: args.text("prefix"),
        key_bytes: 256,
        value_bytes: 1024,
        puts: model.puts_per_second * PERF_SECONDS,
        duration: Some(Duration::from_secs(PERF_SECONDS.into())),
    };
    let statistics = load.run(&clients).await?;
    match delete_keys(args, &clients[0].within(TIMEOUT)).await {
        Ok(revision) => reclaim_space(args, &clients[0], revision).await?,
        Err(error) => print(format!("FAIL: Cleanup failed during key deletion: ERROR({error})\n"))?,
    }
    let mut passes = check_errors(&statistics).is_ok();
    let mut judge = |is_good: bool, good: &str, bad: &str, figure: String| {
        passes &= is_good;
        print(if is_good {
            format!("PASS: {good} {figure}\n")
        } else {
            format!("{bad}: {figure}\n")
        })
    };
    let (rate, slowest, deviation) =
        (statistics.rate(), statistics.slowest, statistics.standard_deviation());
    judge(
        rate > 0.9 * f64::from(model.puts_per_second),
        "Throughput is",
        "FAIL: Throughput too low",
        format!("{} writes/s", rate as u64 + 1),
    )?;
    judge(
        slowest <= 0.5,
        "Slowest request took",
        "Slowest request took too long",
        format!("{slowest:.6}s"),
    )?;
    judge(deviation <= 0.1, "Stddev is", "Stddev too high", format!("{deviation:.6}s"))?;
    if passes { print("PASS\n") } else { fail("FAIL\n") }
}

async fn datascale(args: &ParsedArgs) -> Result {
    let (model, clients) = prepare(args, "").await?;
    let before = resident_bytes(&clients[0].config, "before").await?;
    print(format!(
        "Start data scale check for work load [{} key-value pairs, 1024 bytes per key-value, {} \
         concurrent clients].\n",
        model.keys, model.clients
    ))?;
    let load = Load {
        prefix: args.text("prefix"),
        key_bytes: 512,
        value_bytes: 512,
        puts: model.keys,
        duration: None,
    };
    let statistics = load.run(&clients).await?;
    let after = resident_bytes(&clients[0].config, "after").await;
    let revision = delete_keys(args, &clients[0].within(TIMEOUT)).await?;
    reclaim_space(args, &clients[0], revision).await?;
    if statistics.is_interrupted {
        return Err(Failure::interrupted("context canceled"));
    }
    check_errors(&statistics)?;
    print(format!(
        "PASS: Approximate system memory used : {:.2} MB.\n",
        (after? - before) / f64::from(1 << 20)
    ))
}

/// Makes the clients, and checks that the prefix is unused. `mark` quotes the advice if it is not.
async fn prepare(args: &ParsedArgs, mark: &str) -> Result<(Model, Vec<Client>)> {
    let model = match args.text("load").as_str() {
        "s" | "small" => Model { clients: 50, puts_per_second: 150, keys: 10_000 },
        "m" | "medium" => Model { clients: 200, puts_per_second: 1000, keys: 100_000 },
        "l" | "large" => Model { clients: 500, puts_per_second: 8000, keys: 1_000_000 },
        "xl" | "xLarge" => Model { clients: 1000, puts_per_second: 15_000, keys: 3_000_000 },
        other => return Err(Failure::unsupported(format!("unknown load option {other}"))),
    };
    // Each client has its own connections. If the limit stays too low, their puts fail.
    let maximum = getrlimit(Resource::Nofile).maximum;
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    let Settings { mut config, .. } = Settings::read(args).await?;
    let mut clients = Vec::new();
    for _ in 0..model.clients {
        clients.push(Client::connect(config.clone()).await?);
        // Spreads the clients over the members.
        config.endpoints.rotate_left(1);
    }
    let prefix = args.text("prefix");
    if !clients[0].within(TIMEOUT).call(prefix_request(prefix.as_bytes(), 1)).await?.kvs.is_empty()
    {
        return Err(Failure::invalid_input(format!(
            "prefix {} has keys. Delete with {mark}etcdctl del --prefix {prefix}{mark} first",
            quote(&prefix)
        )));
    }
    Ok((model, clients))
}

/// Returns the revision of the deletion.
async fn delete_keys(args: &ParsedArgs, client: &Client) -> Result<i64, Error> {
    let (key, range_end) = with_prefix(args.text("prefix").as_bytes());
    let response = client.call(pb::DeleteRangeRequest { key, range_end, prev_kv: false }).await?;
    Ok(response.header.unwrap_or_default().revision)
}

async fn reclaim_space(args: &ParsedArgs, client: &Client, revision: i64) -> Result {
    if args.is_true("auto-compact") {
        print(format!("Compacting with revision {revision}\n"))?;
        client.within(TIMEOUT).call(pb::CompactionRequest { revision, physical: true }).await?;
        print(format!("Compacted with revision {revision}\n"))?;
    }
    if args.is_true("auto-defrag") {
        for endpoint in &client.config.endpoints {
            print(format!("Defragmenting {}\n", quote(endpoint)))?;
            let member = Client::connect(client.config.only(endpoint)).await?;
            member.within(TIMEOUT).call(pb::DefragmentRequest {}).await?;
            print(format!("Defragmented {}\n", quote(endpoint)))?;
        }
    }
    Ok(())
}

async fn resident_bytes(config: &Config, when: &str) -> Result<f64> {
    let reason = match Metrics::fetch(config, &config.endpoints[0])
        .await
        .map(|metrics| metrics.total(MEMORY_METRIC))
    {
        Ok(Some(bytes)) => return Ok(bytes),
        Ok(None) => format!("could not find: {MEMORY_METRIC}"),
        Err(failure) => format!("fetch error: {}", failure.message),
    };
    fail(&format!("{reason}\nFAIL: Could not read {MEMORY_METRIC} {when} the put operations.\n"))
}

fn check_errors(statistics: &Statistics) -> Result {
    if statistics.errors.is_empty() {
        return Ok(());
    }
    let errors =
        statistics.errors.iter().map(|(error, count)| format!("FAIL: ERROR({error}) -> {count}"));
    fail(&format!("FAIL: too many errors\n{}", lines(errors)))
}

fn fail<T>(verdict: &str) -> Result<T> {
    print(verdict)?;
    Err(Failure::silent(1))
}
