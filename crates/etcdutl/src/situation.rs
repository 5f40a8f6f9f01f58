//! Gathers what a recovery is asked for, and what the chart's procedures tell their jobs.

use std::net::TcpStream;
use std::time::Duration;
use std::{env, thread};

use etcd_cli::{Failure, ParsedArgs, quote, shell_word};
use etcd_membership::InitialCluster;
use etcd_migration::DataPaths;
use etcd_recovery::{AuthState, DataCopy, Options, Plan, Situation, Task};

use crate::progress::print_error;

/// The revision of the cluster that is restored, and its auth revision if authentication is on.
const RUNNING_CLUSTER: &str = "RESTORE_RUNNING_CLUSTER";
/// The member's data directory, if the job restores beside it.
const MEMBER_DIR: &str = "RESTORE_MEMBER_DIR";
/// A peer that takes longer to accept a connection counts as down. All are asked at once.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The situation without the member's own copies.
pub(crate) fn of(parsed: &ParsedArgs, task: Task) -> Result<Situation, Failure> {
    let others = vec![running_cluster()?];
    let now_micros = etcd_backup::now_micros();
    Ok(Situation { task, options: options(parsed), others, now_micros, ..Situation::default() })
}

/// A command may have only some of the flags.
pub(crate) fn options(parsed: &ParsedArgs) -> Options {
    let given = |flag| parsed.is_set(flag).then_some(flag);
    let text = |flag| given(flag).map(|it| parsed.text(it));
    let number = |flag| given(flag).map(|it| parsed.uint(it));
    let is_true = |flag| given(flag).is_some_and(|it| parsed.is_true(it));
    Options {
        timeline: text("timeline"),
        to_index: number("to-index"),
        to_revision: given("to-revision").map(|it| parsed.int(it)),
        to_time: text("to-time"),
        users_index: number("users-index"),
        bump: number("bump-revision"),
        token: text("initial-cluster-token").filter(|it| !it.is_empty()),
        initial_cluster: text("initial-cluster"),
        accepts_doubtful: is_true("accept-doubtful"),
        accepts_second_cluster: is_true("accept-second-cluster"),
        wants_old_users: is_true("old-users"),
    }
}

/// Outside of a job, it has no revision, and no authentication.
fn running_cluster() -> Result<DataCopy, Failure> {
    let text = env::var(RUNNING_CLUSTER).unwrap_or_default();
    let invalid =
        |_| Failure::bad_arguments(format!("{RUNNING_CLUSTER}: {} has no revisions", quote(&text)));
    let mut words = text.split_whitespace();
    let revision = words.next().map_or(Ok(0), str::parse).map_err(invalid)?;
    let auth = words.next().map(str::parse::<u64>).transpose().map_err(invalid)?;
    let auth =
        AuthState { is_enabled: auth.is_some(), revision: auth.unwrap_or_default(), users: None };
    Ok(DataCopy { name: "the running cluster".to_owned(), revision, auth, ..DataCopy::default() })
}

/// Whether a member of `cluster` other than `own` listens at its peer URL. That needs no certificate.
pub(crate) fn has_running_peer(cluster: &InitialCluster, own: &str) -> bool {
    let listens = |url: &String| {
        let host = url.split_once("://").map_or(url.as_str(), |(_, host)| host);
        let addresses = etcd_srv::resolve(host).unwrap_or_default();
        addresses.iter().any(|it| TcpStream::connect_timeout(it, CONNECT_TIMEOUT).is_ok())
    };
    let others = cluster.iter().filter(|(name, _)| *name != own);
    let urls = Vec::from_iter(others.flat_map(|(_, urls)| urls.clone().into_vec()));
    thread::scope(|scope| {
        let probes = Vec::from_iter(urls.iter().map(|url| scope.spawn(move || listens(url))));
        probes.into_iter().any(|probe| probe.join().unwrap_or_default())
    })
}

/// The data that the restored ones will replace, if this is a job of the chart.
pub(crate) fn member_paths() -> Option<DataPaths> {
    let data_dir = env::var_os(MEMBER_DIR).filter(|it| !it.is_empty())?;
    Some(DataPaths { data_dir: data_dir.into(), wal_dir: None })
}

/// These words and the flags of `options`, for a shell.
pub(crate) fn words(first: Option<&String>, options: &Options) -> String {
    let words = first.cloned().into_iter().chain(options.flags());
    Vec::from_iter(words.map(|it| shell_word(it.as_bytes()))).join(" ")
}

pub(crate) fn warn(plan: &Plan) {
    plan.warnings.iter().for_each(|warning| print_error(&format!("{warning}\n")));
}
