//! Which of the copies that are left has the most writes: the command `compare`, and the last step of a recovery.

use std::env;
use std::path::{Path, PathBuf};
use std::time::Duration;

use etcd_cli::{Failure, ParsedArgs, print_error, time};
use etcd_migration::{DataPaths, SnapshotRestore};

use crate::report::Recovered;
use crate::{arguments, backup, snapshot};

/// How long a finished recovery waits for a backup that it only compares with.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(15);

const SEVERAL_TIMELINES: &str = "The backup has several timelines. They can be of different clusters, or have \
    different writes under the same revisions, so compare their times too.\n";

/// Of two sources with the same revision, the later kind is the better one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    /// It may lack values, leases or users.
    DamagedData,
    Snapshot,
    /// It also has the leases and users that changed after the last revision.
    Backup,
    /// It needs no restore.
    IntactData,
}

struct Source {
    revision: i64,
    kind: Kind,
    name: String,
    /// What to do with it.
    advice: String,
}

/// Lists the sources by their revisions. Fails if it cannot read one, since that may be the best.
pub(crate) fn compare(parsed: &ParsedArgs) -> Result<String, Failure> {
    if parsed.arguments.is_empty() {
        return Err(Failure::bad_arguments("name data directories, snapshot files or backup URLs"));
    }
    let (mut sources, mut failures) = (Vec::new(), Vec::new());
    for argument in &parsed.arguments {
        match read(parsed, argument) {
            Ok(found) => sources.extend(found),
            Err(failure) => failures.push(format!("cannot read {argument}: {}", failure.message)),
        }
    }
    sources.sort_by_key(|source| (source.revision, source.kind));
    let lines = sources.iter().map(|it| format!("revision {}: {}\n", it.revision, it.name));
    let mut text = String::from_iter(lines);
    if sources.iter().filter(|source| source.kind == Kind::Backup).count() > 1 {
        text += SEVERAL_TIMELINES;
    }
    match sources.last() {
        Some(Source { revision, advice, .. }) if failures.is_empty() => {
            Ok(format!("{text}The most is revision {revision}: {advice}\n"))
        }
        _ => Err(Failure::error(format!(
            "{}\n{text}Nothing is advised, since a copy that cannot be read may have the most. Mend it, or leave it out.",
            failures.join("\n")
        ))),
    }
}

/// Runs a recovery, and then says on stderr whether the member's data or backup have more. It knows those from the
/// member's variables. An earlier state may be wanted, so this never fails the recovery.
pub(crate) fn after(
    recover: fn(&ParsedArgs) -> Result<Recovered, Failure>,
    parsed: &ParsedArgs,
) -> Result<String, Failure> {
    let is_source = |text: &str| parsed.arguments.iter().any(|it| Path::new(it) == Path::new(text));
    let variable = |name| env::var(name).ok().filter(|it| !it.is_empty() && !is_source(it));
    let wal_dir = variable("ETCD_WAL_DIR").map(PathBuf::from);
    let paths = variable("ETCD_DATA_DIR").map(|it| DataPaths { data_dir: it.into(), wal_dir });
    // Before the recovery, which may write there.
    let paths = paths.filter(|paths| paths.state().is_dir());
    let Recovered { output, revision } = recover(parsed)?;
    let Some(own) = revision else { return Ok(output) };
    let data =
        paths.map(|it| (it.data_dir.display().to_string(), data_directory(&it).map(|it| vec![it])));
    let backup =
        variable("ETCD_BACKUP_URL").map(|url| (url.clone(), timelines(&url, BACKUP_TIMEOUT)));
    let mut sources = Vec::new();
    for (name, found) in data.into_iter().chain(backup) {
        match found {
            Ok(found) => sources.extend(found),
            Err(failure) => {
                print_error(&format!("not compared with {name}: {}\n", failure.message))
            }
        }
    }
    match sources.iter().max_by_key(|source| (source.revision, source.kind)) {
        Some(Source { revision, name, advice, .. }) if *revision > own => print_error(&format!(
            "This copy ends at revision {own}, but another one has more. Revision {revision}: {name}\n\
             To keep those writes, {advice}\n"
        )),
        Some(_) => {
            print_error(&format!("No copy that was compared has more than revision {own}.\n"))
        }
        None => {}
    }
    Ok(output)
}

fn read(parsed: &ParsedArgs, argument: &str) -> Result<Vec<Source>, Failure> {
    let path = arguments::snapshot_source(argument);
    if argument.contains("://") || path.is_dir() && !path.join("member").exists() {
        return timelines(argument, Duration::MAX);
    }
    let paths =
        DataPaths { data_dir: path.to_owned(), wal_dir: arguments::path(parsed, "wal-dir") };
    let source = if path.is_dir() { data_directory(&paths) } else { snapshot_file(parsed, path) };
    Ok(vec![source?])
}

fn timelines(url: &str, limit: Duration) -> Result<Vec<Source>, Failure> {
    let sources = backup::timelines(url, limit)?.into_iter().filter_map(|timeline| {
        let (id, complete) = (timeline.id, time::format(timeline.complete_micros));
        Some(Source {
            revision: timeline.end()?.revision,
            kind: Kind::Backup,
            name: format!("timeline {id} of the backup {url}, complete until {complete}"),
            advice: format!("restore the backup {url} with --timeline={id}"),
        })
    });
    let sources = Vec::from_iter(sources);
    if sources.is_empty() { Err(Failure::error("nothing is restorable")) } else { Ok(sources) }
}

fn snapshot_file(parsed: &ParsedArgs, path: &Path) -> Result<Source, Failure> {
    snapshot::check_digest(path)?;
    let restore = SnapshotRestore::open(path, parsed.time_limit("timeout"))?;
    Ok(Source {
        revision: restore.revision()?,
        kind: Kind::Snapshot,
        name: format!("the snapshot {}", path.display()),
        advice: format!("restore the snapshot {}", path.display()),
    })
}

/// A salvage reads every byte and applies the whole log, so it measures intact data too.
fn data_directory(paths: &DataPaths) -> Result<Source, Failure> {
    let report = etcd_migration::try_salvage(paths)?;
    let path = paths.data_dir.display();
    let lost = report.lost_values.len();
    Ok(match report.findings.is_empty() && lost == 0 {
        true => Source {
            revision: report.revision,
            kind: Kind::IntactData,
            name: format!("the intact data in {path}"),
            advice: format!("start the member of {path} once with --force-new-cluster"),
        },
        false => Source {
            revision: report.revision,
            kind: Kind::DamagedData,
            name: format!("the damaged data in {path}; keys with a lost value: {lost}"),
            advice: format!(
                "salvage {path} and restore the result; other copies may have the keys that it lacks"
            ),
        },
    })
}
