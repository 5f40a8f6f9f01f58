//! The command `compare`: which of the copies that are left has the most writes.

use std::path::Path;

use etcd_cli::{Failure, ParsedArgs, time};
use etcd_migration::{DataPaths, SnapshotRestore};

use crate::{arguments, backup, snapshot};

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

fn read(parsed: &ParsedArgs, argument: &str) -> Result<Vec<Source>, Failure> {
    let path = arguments::snapshot_source(argument);
    if argument.contains("://") || path.is_dir() && !path.join("member").exists() {
        return timelines(argument);
    }
    let source =
        if path.is_dir() { data_directory(parsed, path) } else { snapshot_file(parsed, path) };
    Ok(vec![source?])
}

fn timelines(url: &str) -> Result<Vec<Source>, Failure> {
    let sources = backup::timelines(url)?.into_iter().filter_map(|timeline| {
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
    let mut restore = SnapshotRestore::open(path, parsed.time_limit("timeout"))?;
    Ok(Source {
        revision: restore.bump_revision(0)?.from,
        kind: Kind::Snapshot,
        name: format!("the snapshot {}", path.display()),
        advice: format!("restore the snapshot {}", path.display()),
    })
}

/// A salvage reads every byte and applies the whole log, so it measures intact data too.
fn data_directory(parsed: &ParsedArgs, path: &Path) -> Result<Source, Failure> {
    let paths =
        DataPaths { data_dir: path.to_owned(), wal_dir: arguments::path(parsed, "wal-dir") };
    let (report, path) = (etcd_migration::try_salvage(&paths)?, path.display());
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
