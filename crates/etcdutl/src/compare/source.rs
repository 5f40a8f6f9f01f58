//! One copy of the data: how far it reaches, and how to recover from it.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use etcd_backup::{Timeline, TimelineId};
use etcd_cli::{Failure, time};
use etcd_migration::{DataPaths, SnapshotRestore};
use etcd_recovery::{AuthState, DataCopy};
use etcd_storage::{KeepReason, KeptCopy};

use super::remedy::Remedy;
use crate::settings::Settings;
use crate::{backup, snapshot};

/// The file in which a member notes why it must not use its data again.
const MARKER: &str = "damaged";
/// The reasons in that file for data that are readable, but have other writes than the cluster.
const OTHER_WRITES: [&str; 3] =
    ["differ from those of its cluster", "does not fit entry", "a cluster of its own"];

/// Of two sources with the same revision, the later kind is the better one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// It has other writes than the cluster, so its revision says nothing. Any other source is better.
    DifferentData,
    /// It may lack values, leases or users.
    DamagedData,
    /// An earlier state of a member, which no majority has confirmed.
    KeptData,
    Snapshot,
    /// It also has the leases and users that changed after the last revision.
    Backup,
    /// It needs no restore.
    IntactData,
}

pub(crate) struct Source {
    pub(crate) copy: DataCopy,
    pub(crate) kind: Kind,
    /// When it was last written, as a phrase.
    pub(crate) written: String,
    /// What to do with it.
    pub(crate) advice: String,
    pub(crate) remedy: Remedy,
    /// The URL and the id of a timeline whose objects were only listed.
    pub(crate) unverified: Option<(String, TimelineId)>,
}

impl Source {
    /// The timelines of a backup, if they can be listed within `limit`.
    pub(crate) fn timelines(url: &str, limit: Duration) -> Result<Vec<Source>, Failure> {
        let sources = backup::timelines(url, limit)?.into_iter().filter_map(|timeline| {
            let unverified = Some((url.to_owned(), timeline.id));
            Some(Source { unverified, ..Source::timeline(url, &timeline)? })
        });
        let sources = Vec::from_iter(sources);
        if sources.is_empty() { Err(Failure::error("nothing is restorable")) } else { Ok(sources) }
    }

    /// `None` if nothing of it is restorable.
    pub(crate) fn timeline(url: &str, timeline: &Timeline) -> Option<Source> {
        let end = timeline.end()?;
        let mut copy = timeline.copy_at(end);
        let mut flags = vec![format!("--timeline={}", timeline.id)];
        copy.name += &if timeline.problems.is_empty() {
            format!(" {url}, complete until {}", time::format(timeline.complete_micros))
        } else {
            flags.push(format!("--to-revision={}", end.revision));
            format!(" {url}, which has problems: see `etcdutl backup verify`")
        };
        Some(Source {
            copy,
            kind: Kind::Backup,
            written: last_write(end.time_micros),
            advice: format!("restore the backup {url} with {}", flags.join(" ")),
            remedy: Remedy::Restore([vec![url.to_owned()], flags].concat()),
            unverified: None,
        })
    }

    pub(crate) fn snapshot(path: &Path, lock_timeout: Option<Duration>) -> Result<Source, Failure> {
        snapshot::check_digest(path)?;
        Source::database(path, lock_timeout)
    }

    /// A snapshot, or the database in a directory of etcd.
    pub(crate) fn database(path: &Path, lock_timeout: Option<Duration>) -> Result<Source, Failure> {
        let snapshot = SnapshotRestore::open(path, lock_timeout)?;
        snapshot.verify()?;
        Ok(Source {
            copy: snapshot.describe()?,
            written: last_change(path),
            kind: Kind::Snapshot,
            advice: format!("restore the snapshot {}", path.display()),
            remedy: Remedy::restore(path),
            unverified: None,
        })
    }

    /// A data directory, or one that a member has kept aside. A salvage reads every byte and applies the whole log, so
    /// it measures intact data too.
    pub(crate) fn data(paths: &DataPaths) -> Result<Source, Failure> {
        let report = etcd_migration::try_salvage(paths)?;
        let (path, lost) = (paths.data_dir.display(), report.lost_values.len());
        let member = member_directory(&paths.data_dir);
        let marker = fs::read_to_string(member.join(MARKER)).ok();
        let has_other_writes = |reason: &String| OTHER_WRITES.iter().any(|it| reason.contains(it));
        let is_disputed = |copy: KeptCopy| copy.reason == KeepReason::Disputed;
        let salvage = format!("salvage {path} and restore the result");
        let (kind, name, advice) = if marker.as_ref().is_some_and(has_other_writes)
            || KeptCopy::at(&member).is_some_and(is_disputed)
        {
            let name = format!("the data in {path}, which differed from those of other members");
            (Kind::DifferentData, name, format!("{salvage}, but only if no other copy is left"))
        } else if !report.findings.is_empty() || lost > 0 || marker.is_some() {
            let name = format!("the damaged data in {path}; keys with a lost value: {lost}");
            (Kind::DamagedData, name, salvage + "; other copies may have the keys that it lacks")
        } else if is_replaced(&paths.data_dir) {
            let advice = format!("restore them with `etcdutl member restore {path}`");
            (Kind::KeptData, format!("the data that a recovery has replaced, in {path}"), advice)
        } else if !member.ends_with("member") {
            (Kind::KeptData, format!("the data that were kept aside in {path}"), salvage)
        } else {
            let advice =
                format!("start the member of {path} after `etcdutl member force-new-cluster`");
            (Kind::IntactData, format!("the intact data in {path}"), advice)
        };
        let remedy = match kind {
            Kind::IntactData => Remedy::restore(&paths.data_dir),
            Kind::KeptData if is_replaced(&paths.data_dir) => Remedy::restore(&paths.data_dir),
            _ => Remedy::Salvage(paths.clone()),
        };
        let copy = DataCopy { name, ..report.copy };
        let log = paths.wal_dir.clone().unwrap_or_else(|| member.join("log"));
        let changed = || last_change(if log.exists() { &log } else { &member });
        let written = copy.written_micros.map_or_else(changed, last_write);
        Ok(Source { copy, kind, written, advice, remedy, unverified: None })
    }

    /// What to do with it. If the member is known, that ends with the commands to paste.
    pub(super) fn advice_for(&self, member: Option<&Settings>) -> String {
        let Some(settings) = member else { return self.advice.clone() };
        let own = settings.paths.data_dir.canonicalize().ok();
        let (advice, remedy) = match (self.kind, &self.remedy) {
            (Kind::IntactData, Remedy::Restore(path)) if fs::canonicalize(&path[0]).ok() == own => {
                (self.advice.clone(), &Remedy::Force)
            }
            // Forcing the member would serve its own data instead of these.
            (Kind::IntactData, remedy) => (format!("restore {}", self.copy.name), remedy),
            (_, remedy) => (self.advice.clone(), remedy),
        };
        let advice = match advice.strip_suffix('`').zip(settings.member_flag.as_ref()) {
            Some((start, flag)) => format!("{start} {flag}`"),
            None => advice,
        };
        format!("{advice}\nTo do that, {}", remedy.steps(settings))
    }

    /// Its line in a list of several pasts.
    pub(crate) fn dated_line(&self) -> String {
        format!("  revision {}, {}: {}\n", self.copy.revision, self.written, self.copy.name)
    }

    /// The best source of a past has the highest. Users and roles change without a revision.
    pub(crate) fn rank(&self) -> (i64, u64, Kind) {
        let users = match self.copy.auth {
            AuthState { is_enabled, .. } if !is_enabled || self.kind <= Kind::DamagedData => 0,
            // An archive before format 8 does not tell, and may have the latest.
            AuthState { revision: 0, .. } => u64::MAX,
            AuthState { revision, .. } => revision,
        };
        (self.copy.revision, users, self.kind)
    }
}

fn last_write(time_micros: i64) -> String {
    format!("last write at {}", time::format(time_micros))
}

/// For data that do not record the time of their last write: that of a file, or of the newest one in a directory.
fn last_change(path: &Path) -> String {
    let files = fs::read_dir(path).into_iter().flatten().flatten().map(|it| it.path());
    let modified = |file: PathBuf| fs::metadata(file).ok()?.modified().ok();
    let time = files.filter_map(modified).max().or_else(|| modified(path.to_owned()));
    match time.and_then(|time| time.duration_since(UNIX_EPOCH).ok()) {
        Some(time) => format!("file changed at {}", time::format(time.as_micros() as i64)),
        None => "written at an unknown time".to_owned(),
    }
}

/// The directories in `directory` that have a state: itself, and those that its member has kept aside.
pub(crate) fn data_directories(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for place in [directory.to_owned(), directory.join("member.damaged")] {
        let state = member_directory(&place).join("state");
        // A directory of etcd is named too, so that the error says what it is.
        let is_of_etcd = place.join("member/snap/db").is_file();
        let has_state = state.exists() || is_of_etcd || KeptCopy::at(&place).is_some();
        found.extend(has_state.then_some(place));
        found.extend(KeptCopy::list(&state).into_iter().map(|copy| copy.path));
    }
    found
}

/// The data directories in which recoveries have kept the earlier data of this one, the oldest first.
pub(crate) fn replaced_directories(directory: &Path) -> Vec<PathBuf> {
    let entries =
        [directory.to_owned(), directory.join("member")].into_iter().flat_map(fs::read_dir);
    let mut found = Vec::from_iter(entries.flatten().flatten().map(|entry| entry.path()));
    found.retain(|path| is_replaced(path));
    found.sort_by_key(|path| replaced_number(path));
    found
}

pub(crate) fn is_replaced(directory: &Path) -> bool {
    replaced_number(directory).is_some()
}

fn replaced_number(directory: &Path) -> Option<u64> {
    let number = directory.file_name().and_then(|name| name.to_str()?.strip_prefix("replaced-"));
    number?.parse().ok()
}

/// The directory `member` of a data directory. Any other directory is returned as it is.
fn member_directory(directory: &Path) -> PathBuf {
    Some(directory.join("member")).filter(|it| it.exists()).unwrap_or_else(|| directory.to_owned())
}
