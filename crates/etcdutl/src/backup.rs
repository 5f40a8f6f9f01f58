//! The commands `backup describe`, `verify`, `restore` and `run`.

use std::path::Path;
use std::time::Duration;

use etcd_backup::{Archive, Moment, Schedule, Target, Timeline, TimelineEnd, TimelineId};
use etcd_cli::{Failure, Format, ParsedArgs, shell_word, size, time};
use etcd_follow::{BackupError, NewCluster, RestoreOptions, RestoreOutput, Restored};
use etcd_membership::InitialCluster;
use etcd_recovery::{Options, Refusal, Situation, Task};
use indicatif::ProgressBar;
use serde_json::{Value, json};

use crate::progress::{self, print_error};
use crate::report::Recovered;
use crate::{arguments, follow, situation};

/// The value of `--timeline` with which `verify` leaves out ended timelines.
const LIVE: &str = "live";

/// Says what an archive can restore.
pub(crate) fn describe(parsed: &ParsedArgs) -> Result<String, Failure> {
    let (archive, is_json) = (Archive::open(&parsed.arguments[0], None), is_json(parsed)?);
    let archive = with_retries(archive.map_err(Failure::bad_arguments)?);
    let timelines = block_on(Timeline::describe(&archive, timeline(parsed)?))?;
    Ok(if is_json { as_json(&timelines) } else { as_text(&timelines) })
}

/// The timelines at a URL, if they can be read within `limit`.
pub(crate) fn timelines(url: &str, limit: Duration) -> Result<Vec<Timeline>, Failure> {
    let archive = with_retries(Archive::open(url, None).map_err(Failure::bad_arguments)?);
    let describing =
        async { tokio::time::timeout(limit, Timeline::describe(&archive, None)).await };
    let timelines = block_on(describing)?.map_err(Failure::error)?;
    for timeline in timelines.iter().filter(|it| it.end().is_none()) {
        print_error(&format!("{timeline}\n"));
    }
    Ok(timelines)
}

/// A timeline as it is after all its objects were read.
pub(crate) fn verified(
    url: &str,
    key_file: Option<&Path>,
    id: TimelineId,
) -> Result<Timeline, Failure> {
    let archive = with_retries(Archive::open(url, key_file).map_err(Failure::bad_arguments)?);
    progress::end();
    let bar = ProgressBar::no_length();
    let verified = block_on(etcd_backup::verify(&archive, id, |bytes| bar.set_position(bytes)));
    bar.finish_and_clear();
    verified
}

/// Reads a whole archive, and fails if it has a problem.
pub(crate) fn verify(parsed: &ParsedArgs) -> Result<String, Failure> {
    let archive = open(parsed)?;
    let wants_live = parsed.text("timeline") == LIVE;
    let only = if wants_live { None } else { timeline(parsed)? };
    let is_json = is_json(parsed)?;
    if parsed.is_set("max-age") && parsed.time_limit("max-age").is_none() {
        return Err(Failure::bad_arguments("--max-age must be positive, such as 10m"));
    }
    let archive = with_retries(archive);
    let mut failures = Vec::new();
    let timelines = block_on(async {
        let mut timelines = match wants_live {
            true => live_timelines(&archive, parsed.is_set("max-age")).await?,
            false => Timeline::describe(&archive, only).await?,
        };
        // Check the age first, because the verification takes long and would add to it.
        let newest = timelines.iter().max_by_key(|timeline| timeline.complete_micros);
        if let Some((timeline, max_age)) = newest.zip(parsed.time_limit("max-age")) {
            failures = timeline.warnings(max_age);
        }
        for timeline in &mut timelines {
            let bar = ProgressBar::new(timeline.bytes);
            // The verification sees only this timeline.
            let has_successor = timeline.has_successor;
            *timeline =
                etcd_backup::verify(&archive, timeline.id, |it| bar.set_position(it)).await?;
            timeline.has_successor = has_successor;
        }
        Ok::<_, etcd_backup::Error>(timelines)
    })?;
    let report = if is_json { as_json(&timelines) } else { as_text(&timelines) };
    if timelines.iter().any(|timeline| !timeline.problems.is_empty()) {
        failures.insert(0, "the archive has problems".to_owned());
    }
    if failures.is_empty() {
        return Ok(if is_json { report } else { report + "no problem found\n" });
    }
    // The exit status tells of the problems even if stdout is closed.
    let _ = progress::print(&report);
    Err(Failure::error(failures.join("; ")))
}

/// The timeline that was written last, and any other that a cluster still writes. Of the rest, only the last
/// upload is read.
async fn live_timelines(
    archive: &Archive,
    checks_age: bool,
) -> Result<Vec<Timeline>, etcd_backup::Error> {
    let (mut ends, unreadable) = TimelineEnd::all(archive).await?;
    // A timeline that cannot be read may be the last. Then only its age shows that another has ended.
    let newest = ends.iter().map(|it| it.complete_micros).max();
    let newest = newest.filter(|_| unreadable.is_empty() || checks_age);
    ends.retain(|it| it.is_live() || Some(it.complete_micros) == newest);
    if ends.is_empty() {
        // This says what is wrong.
        return Timeline::describe(archive, None).await;
    }
    for end in &unreadable {
        print_error(&format!("{end}; it is left out\n"));
    }
    let mut timelines = Vec::new();
    for end in &ends {
        let is_succeeded = |it: &TimelineEnd| {
            it.cluster_id == end.cluster_id && it.complete_micros > end.complete_micros
        };
        if !ends.iter().any(is_succeeded) {
            timelines.extend(Timeline::describe(archive, Some(end.id)).await?);
        }
    }
    Ok(timelines)
}

/// Restores a state of an archive.
pub(crate) fn restore(parsed: &ParsedArgs) -> Result<Recovered, Failure> {
    let path = |flag| arguments::path(parsed, flag);
    let is_dry = parsed.is_true("dry-run");
    let cluster = follow::new_cluster(parsed);
    let mut output = match (path("data-dir"), path("to-snapshot")) {
        _ if is_dry => RestoreOutput::Nothing,
        (Some(data_dir), None) => RestoreOutput::DataDir { data_dir, wal_dir: path("wal-dir") },
        (None, Some(file)) => RestoreOutput::Snapshot(file),
        _ => return Err(Failure::bad_arguments("give either --data-dir or --to-snapshot")),
    };
    let mut situation = situation::of(parsed, Task::RestoreAll)?;
    let has_bump = situation.options.bump.is_some();
    // A dry run chooses the bump for all hosts, or checks a given one as the restore would.
    let is_for_member = matches!(output, RestoreOutput::DataDir { .. }) || is_dry && has_bump;
    if is_for_member && !cluster.name.is_empty() {
        let members = InitialCluster::parse(&cluster.initial_cluster)?;
        if members.iter().len() > 1 {
            situation.task = Task::RestoreOne;
            situation.has_running_peer =
                has_bump && situation::has_running_peer(&members, &cluster.name);
            if !has_bump {
                // The plan will be a refusal, which must not leave a directory behind.
                output = RestoreOutput::Nothing;
            }
        }
    }
    let explain = |refusal| match &refusal {
        Refusal::NeedsCommonBump(options) => Failure::error(format!(
            "{refusal}\nEach run prints another one, so use one command on all hosts. If a host \
                 is restored already, use the command that was printed there\n{}",
            exact_command(parsed, options)
        )),
        Refusal::RevisionUsed(_) | Refusal::RestoreUsed(_) => Failure::error(format!(
            "{refusal}\nFor a new restore, leave out --bump-revision. To keep the later writes, \
             also leave out the flags that choose the state"
        )),
        _ => Failure::error(refusal),
    };
    let done = run_restore(parsed, open(parsed)?, situation, cluster, output, explain)?;
    situation::warn(&done.plan);
    print_error(&(exact_command(parsed, &done.plan.options) + "\n"));
    if is_dry {
        let state = Options { initial_cluster: None, ..done.plan.options.for_new_restore() };
        print_error(&format!(
            "To restore it in place under systemd, stop all members, and run on one host:\n  \
             etcdutl member restore {} {} --unit etcd\n",
            shell_word(parsed.arguments[0].as_bytes()),
            // Scripts find the command above by `--timeline=`.
            state.flags().join(" ").replace('=', " "),
        ));
    }
    let verb = if is_dry { "would restore" } else { "restored" };
    let mut output = format!("{verb} {}\n", summary(&done));
    output.extend(done.paths.iter().map(|path| format!("{}\n", path.display())));
    Ok(Recovered { output, copy: Some(done.plan.source) })
}

/// Restores the state that the flags name. `explain` adds the command's own advice to a refusal.
pub(crate) fn run_restore(
    parsed: &ParsedArgs,
    archive: Archive,
    situation: Situation,
    cluster: NewCluster,
    output: RestoreOutput,
    explain: impl FnOnce(Refusal) -> Failure,
) -> Result<Restored, Failure> {
    let timeline = timeline(parsed)?;
    let options = RestoreOptions { timeline, target: target(parsed)?, situation, cluster, output };
    progress::end();
    match complete(etcd_follow::restore(&with_retries(archive), &options))? {
        Err(BackupError::Refused(refusal)) => Err(explain(refusal)),
        done => Ok(done?),
    }
}

pub(crate) fn summary(Restored { moment, plan, .. }: &Restored) -> String {
    let timeline = plan.source.timeline.as_deref().unwrap_or_default();
    format!("{moment} of timeline {timeline} as revision {}", plan.revision())
}

fn exact_command(parsed: &ParsedArgs, options: &Options) -> String {
    let key_file = Some(parsed.text("backup-key-file")).filter(|path| !path.is_empty());
    let key_file =
        key_file.map(|path| format!(" --backup-key-file={}", shell_word(path.as_bytes())));
    format!(
        "To restore exactly this state on every host, add that host's --data-dir, --name and \
         --initial-cluster to:\n  etcdutl backup restore {}{} {}",
        shell_word(parsed.arguments[0].as_bytes()),
        key_file.unwrap_or_default(),
        situation::words(None, options),
    )
}

/// Backs up a running etcd until a signal.
pub(crate) fn run(parsed: &ParsedArgs) -> Result<String, Failure> {
    let (interval, retention) = (parsed.text("backup-interval"), parsed.text("backup-retention"));
    let flags = etcd_config::Backup::with_schedule(interval, retention);
    let (interval, retention) = flags.schedule().map_err(Failure::bad_arguments)?;
    let mut schedule = Schedule::new(interval, retention);
    schedule.replaced_retention = flags.replaced_retention().map_err(Failure::bad_arguments)?;
    let (source, archive) = (follow::source(parsed)?, open(parsed)?);
    etcd_logging::init(&etcd_config::ServerConfig::default().logging).map_err(Failure::error)?;
    let lacks_key_file =
        Archive::is_bucket(&parsed.arguments[0]) && !parsed.is_set("backup-key-file");
    if lacks_key_file && block_on(Timeline::describe(&archive, None)).is_err() {
        return Err(Failure::bad_arguments(
            "a new backup in a bucket needs --backup-key-file, or whoever reads the bucket could read all \
             data: give a file with a key from `openssl rand -base64 32`, or with the word none for an \
             unencrypted backup",
        ));
    }
    let directory = parsed.text("data-dir");
    block_on(etcd_follow::back_up(&source, directory.as_ref(), &archive, schedule))?;
    Ok(String::new())
}

fn open(parsed: &ParsedArgs) -> Result<Archive, Failure> {
    let key_file = arguments::path(parsed, "backup-key-file");
    Archive::open(&parsed.arguments[0], key_file.as_deref()).map_err(Failure::bad_arguments)
}

fn with_retries(archive: Archive) -> Archive {
    archive.with_retries(|line| print_error(&format!("{line}\n")))
}

fn timeline(parsed: &ParsedArgs) -> Result<Option<TimelineId>, Failure> {
    let id = parsed.is_set("timeline").then(|| parsed.text("timeline").parse());
    id.transpose().map_err(Failure::bad_arguments)
}

fn target(parsed: &ParsedArgs) -> Result<Target, Failure> {
    parsed.check_once(&["timeline", "to-revision", "to-time", "to-index"])?;
    match ["to-revision", "to-time", "to-index"].map(|flag| parsed.is_set(flag)) {
        [false, false, false] => Ok(Target::Latest),
        [true, false, false] => Ok(Target::Revision(parsed.int("to-revision"))),
        [false, true, false] => Ok(Target::Time(time::of_flag(parsed, "to-time")?)),
        [false, false, true] => Ok(Target::Index(parsed.uint("to-index"))),
        _ => {
            Err(Failure::bad_arguments("give only one of --to-revision, --to-time and --to-index"))
        }
    }
}

fn is_json(parsed: &ParsedArgs) -> Result<bool, Failure> {
    match Format::parse(&parsed.text("write-out"))? {
        format @ (Format::Simple | Format::Json) => Ok(format == Format::Json),
        _ => Err(Failure::unsupported("this command writes simple or json")),
    }
}

pub(crate) fn block_on<T>(
    work: impl Future<Output = Result<T, impl ToString>>,
) -> Result<T, Failure> {
    complete(work)?.map_err(Failure::error)
}

/// Fails only if no runtime starts.
pub(crate) fn complete<T>(work: impl Future<Output = T>) -> Result<T, Failure> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(2).enable_all().build().map_err(Failure::error)?;
    let outcome = runtime.block_on(work);
    runtime.shutdown_background();
    Ok(outcome)
}

fn keys(timeline: &Timeline) -> Vec<String> {
    let name = |id: &u64| if *id == 0 { "none".to_owned() } else { format!("{id:016x}") };
    timeline.key_ids.iter().map(name).collect()
}

fn as_text(timelines: &[Timeline]) -> String {
    String::from_iter(timelines.iter().map(|it| {
        let (objects, size, keys) = (it.objects, size(it.bytes), keys(it).join(", "));
        format!("{it}\n  {objects} objects, {size}; encryption keys: {keys}\n")
    }))
}

fn as_json(timelines: &[Timeline]) -> String {
    let moment = |it: &Moment| json!({ "revision": it.revision, "time": etcd_cli::time::format(it.time_micros) });
    let range = |(from, to): &(Moment, Moment)| json!({ "from": moment(from), "to": moment(to) });
    let timelines = timelines.iter().map(|it| {
        json!({
            "timeline": it.id.to_string(),
            "clusterId": format!("{:x}", it.cluster_id),
            "ranges": Value::from_iter(it.ranges.iter().map(range)),
            "completeUntil": (it.complete_micros != 0).then(|| time::format(it.complete_micros)),
            "live": it.is_live() && !it.has_successor,
            "restoredFrom": it.origin.map(|it| json!({ "timeline": it.timeline.to_string(), "revision": it.revision })),
            "objects": it.objects,
            "bytes": it.bytes,
            "keys": keys(it),
            "unfinishedBases": it.unfinished_bases,
            "problems": it.problems,
        })
    });
    etcd_cli::printable_json(&Value::from_iter(timelines).to_string()) + "\n"
}
