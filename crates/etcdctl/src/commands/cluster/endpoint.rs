//! The commands that ask each endpoint: those below `endpoint`, and `defrag`.

use std::time::{Duration, Instant};

use etcd_cli::{Failure, Flag, Format, Kind, ParsedArgs, print_error, size, table};
use etcd_client_core::Client;
use etcd_client_core::config::Config;
use etcd_client_core::error::Error;
use etcd_config::duration;
use etcd_console::output::endpoint::{Health, Reply};
use etcd_console::settings::Settings;
use etcd_console::terminal::{print, with_spinner};
use etcd_console::{Command, MAINTENANCE, Result, run};
use etcd_proto::etcdserverpb as pb;
use futures_util::future::join_all;

/// `hashkv` waits at least as long as a member takes at this rate. A member has to decompress its values.
const MIN_HASHED_BYTES_PER_SECOND: u64 = 50_000_000;

pub(crate) const ENDPOINT: Command = Command {
    name: "endpoint",
    about: "Endpoint related commands. Use `etcdctl endpoint --help` to see subcommands",
    description: "Endpoint related commands",
    group: MAINTENANCE,
    flags: &[Flag::new(
        "cluster",
        Kind::Bool,
        "false",
        "use all endpoints from the cluster member list",
    )],
    subcommands: &[HASHKV, HEALTH, STATUS],
    ..Command::EMPTY
};

const HASHKV: Command = Command {
    name: "hashkv",
    synopsis: "hashkv [flags]",
    about: "Prints the KV history hash for each endpoint in --endpoints",
    action: run!(hashkv),
    flags: &[Flag::new(
        "rev",
        Kind::Int,
        "0",
        "maximum revision to hash (default: latest revision)",
    )],
    ..Command::EMPTY
};

const HEALTH: Command = Command {
    name: "health",
    synopsis: "health [flags]",
    about: "Checks the healthiness of endpoints specified in `--endpoints` flag",
    action: run!(health),
    ..Command::EMPTY
};

const STATUS: Command = Command {
    name: "status",
    synopsis: "status [flags]",
    about: "Prints out the status of endpoints specified in `--endpoints` flag",
    description: "When --write-out is set to simple, this command prints out comma-separated \
                  status lists for each endpoint.\nThe items in the lists are endpoint, ID, \
                  version, db size, is leader, is learner, raft term, raft index, raft applied \
                  index, errors.",
    action: run!(status),
    ..Command::EMPTY
};

pub(crate) const DEFRAG: Command = Command {
    name: "defrag",
    synopsis: "defrag [flags]",
    about: "Defragments the storage of the etcd members with given endpoints",
    group: MAINTENANCE,
    action: run!(defrag),
    flags: &[Flag::new(
        "cluster",
        Kind::Bool,
        "false",
        "use all endpoints from the cluster member list",
    )],
    ..Command::EMPTY
};

const STATUS_COLUMNS: [&str; 16] = [
    "endpoint",
    "id",
    "version",
    "storage version",
    "db size",
    "in use",
    "percentage not in use",
    "quota",
    "is leader",
    "is learner",
    "raft term",
    "raft index",
    "raft applied index",
    "errors",
    "downgrade target version",
    "downgrade enabled",
];

/// [`STATUS_COLUMNS`] are too wide for one table. Each of these has the indexes of its columns.
const STATUS_TABLES: [&[usize]; 3] =
    [&[0, 1, 8, 9, 13], &[0, 2, 3, 4, 5, 6, 7], &[0, 10, 11, 12, 14, 15]];

async fn health(args: &ParsedArgs) -> Result {
    let Settings { config, printer, .. } = targets(args).await?;
    // Invalid TLS files are not the fault of an endpoint.
    config.dialer()?;
    let mut results =
        join_all(config.endpoints.iter().map(|endpoint| check_health(&config, endpoint))).await;
    results.sort_by_key(|health| !health.error.is_empty());
    if printer.format == Format::Simple {
        for Health { endpoint, took, error } in &results {
            if error.is_empty() {
                print(format!(
                    "{endpoint} is healthy: successfully committed proposal: took = {took}\n"
                ))?;
            } else {
                print_error(&format!(
                    "{endpoint} is unhealthy: failed to commit proposal: {error}\n"
                ));
            }
        }
    } else {
        let rows = results.iter().map(|Health { endpoint, took, error }| {
            vec![endpoint.clone(), error.is_empty().to_string(), took.clone(), error.clone()]
        });
        printer.print_rows(
            &results,
            &["endpoint", "health", "took", "error"],
            &rows.collect::<Vec<_>>(),
        )?;
    }
    if results.iter().all(|health| health.error.is_empty()) {
        Ok(())
    } else {
        Err(Failure::error("unhealthy cluster"))
    }
}

/// An endpoint is healthy if it serves a linearizable read and no alarm is active.
async fn check_health(config: &Config, endpoint: &str) -> Health {
    let endpoint = endpoint.to_owned();
    let client = match Client::connect(config.only(&endpoint)).await {
        Ok(client) => client.timed(),
        Err(failure) => return Health { endpoint, took: String::new(), error: failure.message },
    };
    let start = Instant::now();
    let read =
        client.call(pb::RangeRequest { key: "health".into(), ..pb::RangeRequest::default() }).await;
    let took = duration::format(start.elapsed());
    let error = match read {
        Err(error) if !error.is("permission denied") => error.to_string(),
        _ => match client.call(pb::AlarmRequest::default()).await {
            Err(_) => "Unable to fetch the alarm list".to_owned(),
            Ok(response) if response.alarms.is_empty() => String::new(),
            Ok(response) => {
                let names = response.alarms.iter().map(|alarm| alarm.alarm().as_str_name());
                format!("Active Alarm(s): {} ", names.collect::<Vec<_>>().join(" "))
            }
        },
    };
    Health { endpoint, took, error }
}

async fn status(args: &ParsedArgs) -> Result {
    let Settings { config, printer, .. } = targets(args).await?;
    let ask = async |client: Client| client.timed().call(pb::StatusRequest {}).await;
    let (replies, error) = ask_each(&config, "status", ask).await?;
    let rows = Vec::from_iter(replies.iter().map(status_row));
    if printer.format == Format::Table {
        for columns in STATUS_TABLES {
            let names = Vec::from_iter(columns.iter().map(|&at| STATUS_COLUMNS[at]));
            let cells = |row: &Vec<String>| columns.iter().map(|&at| row[at].clone()).collect();
            print(table(&names, &Vec::from_iter(rows.iter().map(cells))))?;
        }
    } else {
        printer.print_rows(&replies, &STATUS_COLUMNS, &rows)?;
    }
    error.map_or(Ok(()), |_| Err(Failure::silent(1)))
}

fn status_row(Reply { endpoint, response: status }: &Reply<pb::StatusResponse>) -> Vec<String> {
    let id = status.header.unwrap_or_default().member_id;
    let downgrade = status.downgrade_info.clone().unwrap_or_default();
    let percent_in_use = (status.db_size_in_use * 100).checked_div(status.db_size).unwrap_or(100);
    vec![
        endpoint.clone(),
        format!("{id:x}"),
        status.version.clone(),
        status.storage_version.clone(),
        size(status.db_size as u64),
        size(status.db_size_in_use as u64),
        format!("{}%", 100 - percent_in_use),
        size(status.db_size_quota as u64),
        (status.leader == id).to_string(),
        status.is_learner.to_string(),
        status.raft_term.to_string(),
        status.raft_index.to_string(),
        status.raft_applied_index.to_string(),
        status.errors.join(", "),
        downgrade.target_version,
        downgrade.enabled.to_string(),
    ]
}

async fn hashkv(args: &ParsedArgs) -> Result {
    let Settings { args, config, printer } = targets(args).await?;
    let ask = async |client: Client| {
        let mut limit = config.command_timeout;
        if !args.is_set("command-timeout") {
            let bytes = match client.timed().call(pb::StatusRequest {}).await {
                Err(Error::DeadlineExceeded) => return Err(Error::DeadlineExceeded),
                status => status.map_or(0, |status| status.db_size.unsigned_abs()),
            };
            limit += Duration::from_secs(bytes / MIN_HASHED_BYTES_PER_SECOND);
        }
        let message = format!("hashing {}", client.config.endpoints[0]);
        let request = pb::HashKvRequest { revision: args.int("rev") };
        with_spinner(message, client.within(limit).call(request)).await
    };
    let (replies, error) = ask_each(&config, "hash", ask).await?;
    let rows = replies.iter().map(|Reply { endpoint, response }| {
        vec![endpoint.clone(), response.hash.to_string(), response.hash_revision.to_string()]
    });
    printer.print_rows(
        &replies,
        &["endpoint", "hash", "hash revision"],
        &rows.collect::<Vec<_>>(),
    )?;
    error.map_or(Ok(()), |error| Err(error.into()))
}

async fn defrag(args: &ParsedArgs) -> Result {
    let Settings { config, .. } = targets(args).await?;
    let mut outcome = Ok(());
    for endpoint in &config.endpoints {
        let client = Client::connect(config.only(endpoint)).await?;
        let start = Instant::now();
        let message = format!("defragmenting {endpoint}");
        let response = with_spinner(message, client.timed().call(pb::DefragmentRequest {})).await;
        let took = duration::format(start.elapsed());
        if let Err(error) = response {
            print_error(&format!(
                "Failed to defragment etcd member[{endpoint}]. took {took}. ({error})\n"
            ));
            outcome = Err(Failure::silent(1));
        } else {
            print(format!("Finished defragmenting etcd member[{endpoint}]. took {took}\n"))?;
        }
    }
    outcome
}

/// Returns the responses, and the last of the errors, which it prints.
async fn ask_each<R>(
    config: &Config,
    what: &str,
    ask: impl AsyncFn(Client) -> Result<R, Error>,
) -> Result<(Vec<Reply<R>>, Option<Error>)> {
    let (mut replies, mut last_error) = (Vec::new(), None);
    for endpoint in &config.endpoints {
        match ask(Client::connect(config.only(endpoint)).await?).await {
            Ok(response) => replies.push(Reply { endpoint: endpoint.clone(), response }),
            Err(error) => {
                print_error(&format!(
                    "Failed to get the {what} of endpoint {endpoint} ({error})\n"
                ));
                last_error = Some(error);
            }
        }
    }
    Ok((replies, last_error))
}

/// Reads the settings. With `--cluster` the endpoints are those of all members.
async fn targets(args: &ParsedArgs) -> Result<Settings> {
    let Settings { args, mut config, printer } = Settings::read(args).await?;
    if args.is_true("cluster") {
        let client = Client::connect(config.clone())
            .await
            .map_err(|failure| Failure::error(failure.message))?;
        let list = client.timed().call(pb::MemberListRequest { linearizable: true }).await;
        let list = list.map_err(|error| {
            Failure::error(format!(
                "failed to fetch endpoints from etcd cluster member list: {error}"
            ))
        })?;
        config.endpoints = list.members.into_iter().flat_map(|member| member.client_urls).collect();
    }
    Ok(Settings { args, config, printer })
}
