//! The commands `backup describe`, `verify`, `restore` and `run`.

use etcd_backup::{Archive, Moment, Schedule, Target, Timeline, TimelineId};
use etcd_cli::{Failure, Format, ParsedArgs, size, time};
use etcd_follow::{RestoreOptions, RestoreOutput};
use indicatif::ProgressBar;
use serde_json::{Value, json};

use crate::{arguments, follow};

/// Says what an archive can restore.
pub(crate) fn describe(parsed: &ParsedArgs) -> Result<String, Failure> {
    let (archive, is_json) = (Archive::open(&parsed.arguments[0], None), is_json(parsed)?);
    let archive = archive.map_err(Failure::bad_arguments)?;
    let timelines = block_on(Timeline::describe(&archive, timeline(parsed)?))?;
    Ok(if is_json { as_json(&timelines) } else { as_text(&timelines) })
}

/// Reads a whole archive, and fails if it has a problem.
pub(crate) fn verify(parsed: &ParsedArgs) -> Result<String, Failure> {
    let (archive, only, is_json) = (open(parsed)?, timeline(parsed)?, is_json(parsed)?);
    let timelines = block_on(async {
        let mut timelines = Timeline::describe(&archive, only).await?;
        for timeline in &mut timelines {
            let bar = ProgressBar::new(timeline.bytes);
            *timeline =
                etcd_backup::verify(&archive, timeline.id, |it| bar.set_position(it)).await?;
        }
        Ok::<_, etcd_backup::Error>(timelines)
    })?;
    let report = if is_json { as_json(&timelines) } else { as_text(&timelines) };
    if timelines.iter().all(|timeline| timeline.problems.is_empty()) {
        return Ok(report);
    }
    // The exit status tells of the problems even if stdout is closed.
    let _ = std::io::Write::write_all(&mut std::io::stdout(), report.as_bytes());
    Err(Failure::error("the archive has problems"))
}

/// Restores a state of an archive.
pub(crate) fn restore(parsed: &ParsedArgs) -> Result<String, Failure> {
    let (path, is_dry) = (|flag| arguments::path(parsed, flag), parsed.is_true("dry-run"));
    let mut options = RestoreOptions::default();
    options.output = match (path("data-dir"), path("to-snapshot")) {
        _ if is_dry => RestoreOutput::Nothing,
        (Some(data_dir), None) => RestoreOutput::DataDir { data_dir, wal_dir: path("wal-dir") },
        (None, Some(file)) => RestoreOutput::Snapshot(file),
        _ => return Err(Failure::bad_arguments("give either --data-dir or --to-snapshot")),
    };
    options.timeline = timeline(parsed)?;
    options.target = target(parsed)?;
    options.bump_revision = parsed.uint("bump-revision");
    options.cluster = follow::new_cluster(parsed);
    let done = block_on(etcd_follow::restore(&open(parsed)?, &options))?;
    let verb = if is_dry { "would restore" } else { "restored" };
    let (moment, timeline, revision) = (done.moment, done.timeline, done.revision);
    let paths = String::from_iter(done.paths.iter().map(|path| format!("{}\n", path.display())));
    Ok(format!("{verb} {moment} of timeline {timeline} as revision {revision}\n{paths}"))
}

/// Backs up a running etcd until a signal.
pub(crate) fn run(parsed: &ParsedArgs) -> Result<String, Failure> {
    let (interval, retention) = (parsed.text("backup-interval"), parsed.text("backup-retention"));
    let schedule = etcd_config::Backup::with_schedule(interval, retention).schedule();
    let (interval, retention) = schedule.map_err(Failure::bad_arguments)?;
    let (source, archive) = (follow::source(parsed)?, open(parsed)?);
    etcd_logging::init(&etcd_config::Config::default().logging).map_err(Failure::error)?;
    let (directory, schedule) = (parsed.text("data-dir"), Schedule::new(interval, retention));
    block_on(etcd_follow::back_up(&source, directory.as_ref(), &archive, schedule))?;
    Ok(String::new())
}

fn open(parsed: &ParsedArgs) -> Result<Archive, Failure> {
    let key_file = arguments::path(parsed, "backup-key-file");
    Archive::open(&parsed.arguments[0], key_file.as_deref()).map_err(Failure::bad_arguments)
}

fn timeline(parsed: &ParsedArgs) -> Result<Option<TimelineId>, Failure> {
    let id = parsed.is_set("timeline").then(|| parsed.text("timeline").parse());
    id.transpose().map_err(Failure::bad_arguments)
}

fn target(parsed: &ParsedArgs) -> Result<Target, Failure> {
    match (parsed.is_set("to-revision"), parsed.is_set("to-time")) {
        (false, false) => Ok(Target::Latest),
        (true, false) => Ok(Target::Revision(parsed.int("to-revision"))),
        (false, true) => Ok(Target::Time(time::of_flag(parsed, "to-time")?)),
        (true, true) => Err(Failure::bad_arguments("give either --to-revision or --to-time")),
    }
}

fn is_json(parsed: &ParsedArgs) -> Result<bool, Failure> {
    match Format::parse(&parsed.text("write-out"))? {
        format @ (Format::Simple | Format::Json) => Ok(format == Format::Json),
        _ => Err(Failure::unsupported("this command writes simple or json")),
    }
}

fn block_on<T>(work: impl Future<Output = Result<T, impl ToString>>) -> Result<T, Failure> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(2).enable_all().build().map_err(Failure::error)?;
    let outcome = runtime.block_on(work);
    runtime.shutdown_background();
    outcome.map_err(Failure::error)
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
            "objects": it.objects,
            "bytes": it.bytes,
            "keys": keys(it),
            "unfinishedBases": it.unfinished_bases,
            "problems": it.problems,
        })
    });
    format!("{}\n", Value::from_iter(timelines))
}
