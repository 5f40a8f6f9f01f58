//! Which of the copies that are left has the most writes: the command `compare`, and the last step of a recovery.

pub(crate) mod remedy;
pub(crate) mod source;

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs};

use etcd_cli::{Failure, ParsedArgs};
use etcd_migration::DataPaths;
use etcd_recovery::DataCopy;

use self::source::{Kind, Source, data_directories, is_replaced, replaced_directories};
use crate::progress::print_error;
use crate::report::Recovered;
use crate::settings::Settings;
use crate::{arguments, backup};

/// How long a recovery waits for a backup that it only compares with.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(15);

const SEVERAL_PASTS: &str = "Nothing is advised, since revisions compare only within one past. A restore, a forced \
    cluster and a test restore each begin another one. Choose the past whose writes you want, by their times.\n";

const ONE_HOST: &str = "If other hosts have data, compare there too, and go on with only one host: that with the \
    highest revision.\n";

const DIFFERENT_DATA: &str = "Data that differed are listed first, whatever their revision, since they have other writes. \
    `etcdutl salvage` makes a snapshot of them, from which `etcdctl undo` can take keys.\n";

/// Lists the sources by their pasts and revisions. Fails if it cannot read one, since that may be the best.
pub(crate) fn compare(parsed: &ParsedArgs, member: Option<&Settings>) -> Result<String, Failure> {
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
    let is_data = |source: &Source| !matches!(source.kind, Kind::Snapshot | Kind::Backup);
    let is_on_a_host = member.is_some() || sources.iter().any(is_data);
    let (different, mut pasts) = group(sources);
    for past in &mut pasts {
        failures.extend(sort_and_verify(parsed, past).err());
    }
    pasts.retain(|past| !past.is_empty());
    let line = |it: &Source| format!("revision {}: {}\n", it.copy.revision, it.copy.name);
    let mut text = String::from_iter(different.iter().map(line));
    match &pasts[..] {
        [only] => text.extend(only.iter().map(line)),
        several => {
            text.extend((1..).zip(several).map(|(number, past)| describe(number, past, member)))
        }
    }
    if !different.is_empty() {
        text += DIFFERENT_DATA;
    }
    if is_on_a_host && failures.is_empty() {
        text += ONE_HOST;
    }
    match pasts.last().unwrap_or(&different).last() {
        Some(_) if failures.is_empty() && pasts.len() > 1 => Ok(text + SEVERAL_PASTS),
        Some(best) if failures.is_empty() => Ok(format!(
            "{text}The most is revision {}: {}\n",
            best.copy.revision,
            best.advice_for(member)
        )),
        _ => Err(Failure::error(format!(
            "{}\n{text}Nothing is advised, since a copy that cannot be read may have the most. Fix it, or leave it out.",
            failures.join("\n")
        ))),
    }
}

/// Returns the data that differed from those of their cluster, and the other sources by their pasts.
fn group(mut sources: Vec<Source>) -> (Vec<Source>, Vec<Vec<Source>>) {
    let mut different = Vec::from_iter(sources.extract_if(.., |it| it.kind == Kind::DifferentData));
    different.sort_by_key(Source::rank);
    // Group timelines and intact data first, because they identify their past best. Other sources
    // may fit several groups.
    sources.sort_by_key(|it| (it.kind != Kind::Backup, it.kind != Kind::IntactData));
    let mut pasts: Vec<Vec<Source>> = Vec::new();
    for source in sources {
        let fits =
            |past: &&mut Vec<Source>| past.iter().all(|it| it.copy.may_share_past(&source.copy));
        match pasts.iter_mut().rfind(fits) {
            Some(past) => past.push(source),
            None => pasts.push(vec![source]),
        }
    }
    (different, pasts)
}

/// One of several pasts, whose best source is the last.
fn describe(number: usize, past: &[Source], member: Option<&Settings>) -> String {
    let lines = String::from_iter(past.iter().map(Source::dated_line));
    let advice = past.last().map(|best| best.advice_for(member)).unwrap_or_default();
    let advice = advice.replace('\n', "\n  ");
    format!("Past {number}:\n{lines}  For this past, {advice}\n")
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
    // Look at the data directory now, because the recovery may write to it.
    let paths = paths.filter(|paths| paths.state().is_dir());
    let recovered = recover(parsed)?;
    if let Some(copy) = &recovered.copy {
        let data = paths.and_then(|it| if_readable(it.data_dir.display(), Source::data(&it)));
        let backup = variable("ETCD_BACKUP_URL").map(|url| timelines(&url)).unwrap_or_default();
        report(copy, data.into_iter().chain(backup).collect());
    }
    Ok(recovered.output)
}

/// The timelines of a backup that a recovery can do without.
pub(crate) fn timelines(url: &str) -> Vec<Source> {
    if_readable(url, Source::timelines(url, BACKUP_TIMEOUT)).unwrap_or_default()
}

fn if_readable<T>(name: impl Display, found: Result<T, Failure>) -> Option<T> {
    found.inspect_err(|it| print_error(&format!("not compared with {name}: {}\n", it.message))).ok()
}

/// Says on stderr whether one of the sources has more than was recovered.
pub(crate) fn report(recovered: &DataCopy, mut sources: Vec<Source>) {
    let own = recovered.revision;
    sources.retain(|source| source.kind != Kind::DifferentData);
    let others = sources.extract_if(.., |source| !source.copy.may_share_past(recovered));
    let others = String::from_iter(others.map(|source| source.dated_line()));
    if !others.is_empty() {
        print_error(&format!(
            "These copies have other pasts, so only their times tell whether you want their writes:\n{others}"
        ));
    }
    match sources.iter().max_by_key(|source| source.rank()) {
        Some(Source { copy: DataCopy { revision, name, .. }, advice, .. }) if *revision > own => {
            print_error(&format!(
                "This copy ends at revision {own}, but another one has more. Revision {revision}: {name}\n"
            ));
            if !advice.is_empty() {
                print_error(&format!("To keep those writes, {advice}\n"));
            }
        }
        Some(_) if others.is_empty() => {
            print_error(&format!("No copy that was compared has more than revision {own}.\n"))
        }
        _ => {}
    }
}

fn read(parsed: &ParsedArgs, argument: &str) -> Result<Vec<Source>, Failure> {
    let path = arguments::snapshot_source(argument);
    if argument.contains("://") {
        return Source::timelines(argument, Duration::MAX);
    } else if !path.is_dir() {
        return Ok(vec![Source::snapshot(path, parsed.time_limit("timeout"))?]);
    }
    let (mut directories, replaced) = (data_directories(path), replaced_directories(path));
    if directories.is_empty() {
        directories = replaced;
    } else {
        // Skip replaced data. They usually belong to an earlier past, and with several pasts the
        // command gives no advice.
        for directory in replaced.iter().map(|it| it.display()) {
            print_error(&format!(
                "not compared with {directory}, which a recovery has replaced: name it if you may want its writes\n"
            ));
        }
    }
    if directories.is_empty() {
        return archive_directory(path);
    }
    let mut sources = Vec::new();
    for data_dir in directories {
        // Replaced data have their log inside.
        let wal_dir = arguments::path(parsed, "wal-dir").filter(|_| !is_replaced(&data_dir));
        let paths = DataPaths { data_dir, wal_dir };
        match Source::data(&paths) {
            Ok(source) => sources.push(source),
            Err(failure) if paths.data_dir == path => return Err(failure),
            // Only warn: the user has not named this directory, and so has no way to exclude it.
            Err(failure) => print_error(&format!(
                "not compared with {}: {}\n",
                paths.data_dir.display(),
                failure.message
            )),
        }
    }
    if sources.is_empty() { Err(Failure::error("it has no readable data")) } else { Ok(sources) }
}

/// A directory that has no data of a member.
fn archive_directory(path: &Path) -> Result<Vec<Source>, Failure> {
    if fs::read_dir(path).map_err(Failure::error)?.next().is_none() {
        return Err(Failure::error("the directory is empty; check that its volume is mounted"));
    }
    let path = std::path::absolute(path).map_err(Failure::error)?;
    Source::timelines(&path.to_string_lossy(), Duration::MAX).map_err(|failure| {
        Failure::error(format!("it has no data of a member, and as a backup: {}", failure.message))
    })
}

/// Sorts the sources of a past so that the best is last. If that is a backup, all its objects are read first, since a damaged one
/// ends it earlier than its listing says.
fn sort_and_verify(parsed: &ParsedArgs, sources: &mut Vec<Source>) -> Result<(), String> {
    let variable = env::var_os("ETCD_BACKUP_KEY_FILE").filter(|it| !it.is_empty());
    let key_file = arguments::path(parsed, "backup-key-file").or(variable.map(PathBuf::from));
    loop {
        sources.sort_by_key(Source::rank);
        let Some((url, id)) = sources.last_mut().and_then(|best| best.unverified.take()) else {
            return Ok(());
        };
        let timeline = backup::verified(&url, key_file.as_deref(), id)
            .map_err(|failure| format!("cannot read {url}: {}", failure.message))?;
        sources.pop();
        match Source::timeline(&url, &timeline) {
            Some(verified) => sources.push(verified),
            None if sources.is_empty() => return Err(format!("cannot read {url}: it is damaged")),
            None => print_error(&format!("timeline {id} of {url} is too damaged to restore\n")),
        }
    }
}
