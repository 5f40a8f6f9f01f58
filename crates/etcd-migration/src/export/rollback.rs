//! Turns a data directory of this server into one of etcd, in place.
//!
//! etcd's files and a plan are built in `member/rollback.tmp`. Renaming that to `rollback` is the
//! commit point: from then on this server refuses the directory, and another call finishes the plan.
//! etcd refuses it until its database arrives, which is the last step. No data are removed.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use etcd_raft::{HardState, Position};
use serde::{Deserialize, Serialize};

use crate::directory::etcd_version::ORIGIN;
use crate::directory::guard::{self, ROLLBACK};
use crate::directory::member_lock::MemberLock;
use crate::directory::paths::{BACKUP_SUFFIX, DATABASE};
use crate::directory::{exported_wal, format, staging};
use crate::export::etcd_member::EtcdMember;
use crate::export::working_copy::WorkingCopy;
use crate::export::{refusal, uncommitted};
use crate::files::{PARTIAL_SUFFIX, with_suffix};
use crate::{DataPaths, Error, EtcdVersion, files};

const UNFINISHED: &str = "rollback.tmp";
const PLAN: &str = "plan";
/// With a number, the suffix of the files that a rollback sets aside.
const KEPT: &str = ".rollback-";
/// A rollback raises the term of etcd's original WAL by this, which is more elections than a
/// cluster ever holds. Otherwise etcd would reuse terms, and its entries could be confused with
/// those of a member that has kept the later writes. The term is not taken from this server's log,
/// which may be damaged or behind that member's.
const SKIPPED_TERMS: u64 = 1_000_000;
const HAS_KEYSPACES: &str = "it has keyspaces, which etcd lacks, so their clients would not find their keys. Let each \
    tenant leave with its own `etcdctl snapshot save`, and run `etcdctl tenant delete` for it first";

/// The options of [`rollback()`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct RollbackOptions {
    /// Returns to etcd's files from before the import, without the later writes.
    pub to_original: bool,
    /// The etcd to write for; by default the one that the data came from.
    pub version: Option<EtcdVersion>,
    /// Converts the data, and discards the result.
    pub is_dry_run: bool,
    /// How long to wait for the member to stop; forever with `None`.
    pub lock_timeout: Option<Duration>,
}

/// What a rollback does.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RollbackPlan {
    /// The etcd to start, such as "3.5", if it is known.
    pub version: Option<String>,
    /// The last committed revision; `None` for the files from before the import.
    pub revision: Option<i64>,
    /// The suffix of the files that etcd does not need.
    pub suffix: String,
    /// The term and the index of the last entry; `None` for the files from before the import.
    #[serde(default)]
    pub last_entry: Option<(u64, u64)>,
    wal_dir: Option<PathBuf>,
}

/// Rolls a stopped member back, or finishes an interrupted rollback. Returns `None` if the directory
/// is etcd's already. The members of a cluster may have stopped at different positions.
///
/// # Errors
/// The data are in use, damaged or have keyspaces, the log ends with entries that etcd cannot take, or the disk has
/// no room for two more copies of the data. With `to_original`, also if it was rolled back without that.
pub fn rollback(
    paths: &DataPaths,
    options: &RollbackOptions,
) -> Result<Option<RollbackPlan>, Error> {
    let _import_lock = staging::lock(&paths.member())?;
    let [unfinished, committed] = [UNFINISHED, ROLLBACK].map(|name| paths.member().join(name));
    if files::exists(&committed)? {
        return resume(paths, options).map(Some);
    }
    staging::recover(paths)?;
    if paths.has_etcd_database()? && !files::exists(&paths.state())? {
        if options.to_original {
            ensure_not_converted(paths)?;
        }
        return Ok(None);
    }
    let lock = MemberLock::take(paths, options.lock_timeout)?;
    if paths.has_etcd_database()? {
        files::ensure_absent(&paths.etcd_database())?;
    }
    exported_wal::ensure_unused(&paths.etcd_wal())?;
    // The conversion needs its space, and etcd has no use for it. This server allocates it anew.
    files::remove(&paths.state().join(etcd_storage::RESERVE_FILE))?;
    files::remove(&unfinished)?;
    files::create(&unfinished)?;
    let plan = match prepare(paths, options, &lock, &unfinished) {
        Ok(plan) if !options.is_dry_run => plan,
        outcome => {
            // The next rollback removes what is left, too.
            let _ = files::remove(&unfinished);
            return outcome.map(Some);
        }
    };
    guard::guard_snap(&paths.etcd_snap())?;
    exported_wal::retire(&paths.etcd_wal())?;
    files::rename(&unfinished, &committed)?;
    finish(paths, &plan).map(|()| Some(plan))
}

fn resume(paths: &DataPaths, options: &RollbackOptions) -> Result<RollbackPlan, Error> {
    let path = paths.member().join(ROLLBACK).join(PLAN);
    let plan = serde_json::from_slice(&fs::read(&path).map_err(Error::io(&path))?);
    let plan: RollbackPlan = plan.map_err(|error| Error::data(&path, error.to_string()))?;
    if plan.wal_dir != wal_dir(paths)? || plan.revision.is_none() != options.to_original {
        let mut flags = format!("--data-dir {}", paths.data_dir.display());
        flags.extend(plan.wal_dir.map(|it| format!(" --wal-dir {}", it.display())));
        flags.extend(plan.revision.is_none().then_some(" --to-original"));
        let reason = format!("a rollback was interrupted: run `etcdutl rollback {flags}`");
        return Err(Error::data(&paths.member(), reason));
    }
    if !options.is_dry_run {
        finish(paths, &plan)?;
    }
    Ok(plan)
}

fn wal_dir(paths: &DataPaths) -> Result<Option<PathBuf>, Error> {
    paths.wal_dir.as_ref().map(|it| it.canonicalize().map_err(Error::io(it))).transpose()
}

fn prepare(
    paths: &DataPaths,
    options: &RollbackOptions,
    lock: &MemberLock,
    directory: &Path,
) -> Result<RollbackPlan, Error> {
    let version = options.version.or_else(|| EtcdVersion::origin(paths));
    let converted = match version {
        _ if options.to_original && is_known_to_have_keyspaces(paths, lock, directory) => {
            return Err(Error::data(&paths.data_dir, HAS_KEYSPACES));
        }
        _ if options.to_original => ensure_originals(paths).map(|()| None)?,
        Some(version) => {
            Some(convert(paths, WorkingCopy::of(paths, lock, directory)?, version, directory)?)
        }
        None => {
            let reason = "it does not tell which etcd the data came from, since the member has joined or \
                          lost its data after the migration, etcd had never reached all its members, or the \
                          cluster began on etcd-rust: give --target-version, the same for all \
                          members. `etcdutl rollback --dry-run` prints it for a member that knows it";
            return Err(Error::data(&paths.data_dir, reason));
        }
    };
    let (revision, last_entry) = converted.map(|(it, last)| (it, (last.term, last.index))).unzip();
    let taken = [paths.member(), paths.etcd_wal(), paths.etcd_snap()].map(|it| files::names(&it));
    let taken = taken.into_iter().collect::<Result<Vec<_>, _>>()?.concat();
    let mut suffixes = (1..=taken.len() + 1).map(|number| format!("{KEPT}{number}"));
    let suffix = suffixes.find(|suffix| !taken.iter().any(|name| name.ends_with(suffix)));
    let suffix = suffix.expect("there are more suffixes than names");
    let version = version.map(|version| version.to_string());
    let plan = RollbackPlan { version, revision, suffix, last_entry, wal_dir: wal_dir(paths)? };
    let text = serde_json::to_string(&plan).map_err(|it| Error::data(directory, it.to_string()))?;
    files::write(&directory.join(PLAN), &text)?;
    files::copy_owner(&paths.member(), directory)?;
    files::sync_all(directory)?;
    Ok(plan)
}

/// The way back to etcd's original files must stay open if this server's data are damaged.
fn is_known_to_have_keyspaces(paths: &DataPaths, lock: &MemberLock, scratch: &Path) -> bool {
    // The last changes may be only in the log, so this needs a copy. A member without the rules of tenants is spared that.
    let has_keyspaces = |mut copy: WorkingCopy| {
        let _ = copy.apply_all();
        copy.views.auth.store().has_keyspaces()
    };
    format::has_rules(&paths.member())
        && WorkingCopy::of(paths, lock, scratch).is_ok_and(has_keyspaces)
}

fn ensure_originals(paths: &DataPaths) -> Result<(), Error> {
    let wal = paths.etcd_wal();
    let has_wal = paths.wal_dir.is_none()
        && etcd_wal::Wal::exists(&with_suffix(&wal, BACKUP_SUFFIX))?
        || files::names(&wal)?.iter().any(|name| name.ends_with(".wal.etcd"));
    if has_wal && paths.original_database().is_some() {
        return Ok(());
    }
    let reason = "etcd's original files are missing: give the --wal-dir that the member had, or \
                  leave --to-original out on all members. A member that has joined after the migration \
                  has none: leave it stopped, and add it to etcd anew";
    Err(Error::data(&paths.data_dir, reason))
}

/// Fails if the last rollback has kept the later writes. Only such a one sets etcd's original files aside.
fn ensure_not_converted(paths: &DataPaths) -> Result<(), Error> {
    let names = [files::names(&paths.member())?, files::names(&paths.etcd_snap())?].concat();
    let numbers = names.iter().filter_map(|it| it.rsplit_once(KEPT)?.1.parse::<usize>().ok());
    let Some(last) = numbers.max() else { return Ok(()) };
    if !names.iter().any(|name| name.ends_with(&format!("{BACKUP_SUFFIX}{KEPT}{last}"))) {
        return Ok(());
    }
    let reason = "its last rollback was without --to-original, so it still has the later writes. If \
                  the other members have dropped those, do not start this one, since it can bring \
                  them back: remove it from the cluster, and add it anew";
    Err(Error::data(&paths.data_dir, reason))
}

/// Writes etcd's files to `directory`. Returns the last committed revision, and the end of the log.
fn convert(
    paths: &DataPaths,
    mut copy: WorkingCopy,
    version: EtcdVersion,
    directory: &Path,
) -> Result<(i64, Position), Error> {
    let mut rest = etcd_raft::replay_committed(&copy.log, &mut copy.applier)?;
    let cluster = copy.views.cluster();
    if cluster.members.voters().map(|it| it.id).eq([copy.identity.member])
        && !rest.iter().any(|entry| matches!(entry.payload, etcd_raft::Payload::Membership(_)))
    {
        // The log of the only voter is a quorum.
        copy.apply_all()?;
        rest.clear();
    }
    if cluster.members.is_empty() || etcd_raft::is_recovering(&copy.log)? {
        return Err(refusal::without_data(paths, copy.identity.member));
    }
    if copy.views.auth.store().has_keyspaces() {
        return Err(Error::data(&paths.data_dir, HAS_KEYSPACES));
    }
    let last = rest.last().map_or(copy.views.applied(), |entry| entry.position);
    let revision = copy.views.mvcc.revision();
    let member =
        EtcdMember::of(copy.identity, &copy.views, HardState::load(&copy.log)?, Some(version));
    // The database comes first, since the conversion of the entries changes the copy.
    member.write_state(&copy.views, directory)?;
    let Some(entries) = uncommitted::convert(&rest, &mut copy.applier)? else {
        // An export has the members at the end of the log.
        copy.apply_all()?;
        let members = &copy.views.cluster().members;
        return Err(refusal::amid_requests(paths, copy.identity.member, members, last, version));
    };
    EtcdMember { entries, ..member }.write_log(directory)?;
    Ok((revision, last))
}

/// Every step can be repeated, even after etcd has run.
fn finish(paths: &DataPaths, plan: &RollbackPlan) -> Result<(), Error> {
    let (member, snap, wal) = (paths.member(), paths.etcd_snap(), paths.etcd_wal());
    let staged = member.join(ROLLBACK);
    let [original_wal, original_snap] =
        ["wal", "snap"].map(|name| with_suffix(&member.join(name), BACKUP_SUFFIX));
    let from = if plan.revision.is_some() { &staged.join("snap") } else { &original_snap };
    let database = match from.is_dir() {
        true => from.join(DATABASE),
        false => with_suffix(&paths.etcd_database(), BACKUP_SUFFIX),
    };
    if database.is_file() {
        // Some file systems cannot exchange it with the guard, so a crash may have left neither.
        guard::remove_unused_database(paths)?;
    }
    if !paths.has_etcd_database()? {
        guard::guard_database(&snap)?;
        // The WAL comes first, so that a database never lacks one.
        match plan.revision {
            Some(_) if paths.wal_dir.is_some() => files::copy_missing(&staged.join("wal"), &wal)?,
            Some(_) => install_wal(&staged.join("wal"), &wal)?,
            None if paths.wal_dir.is_none() && original_wal.is_dir() => {
                install_wal(&original_wal, &wal)?
            }
            None => restore_names(&wal)?,
        }
        exported_wal::remove_retired(&wal)?;
        if plan.revision.is_none() {
            etcd_wal::Wal::open(&wal)?.raise_term(SKIPPED_TERMS)?;
        }
        set_aside(paths, plan)?;
        match from.is_dir() {
            // This skips the database, whose name the guard has.
            true => files::copy_missing(from, &snap)?,
            false => restore_names(&snap)?,
        }
        guard::install_database(&database, &snap)?;
    }
    // Remove what the exchange with the guard has left.
    for suffix in [BACKUP_SUFFIX, PARTIAL_SUFFIX] {
        let leftover = with_suffix(&paths.etcd_database(), suffix);
        if leftover.is_dir() {
            files::remove(&leftover)?;
        }
    }
    if !original_snap.join(DATABASE).is_file() {
        files::remove(&original_snap)?;
    }
    files::rename(&staged, &member.join(UNFINISHED))?;
    files::remove(&member.join(UNFINISHED))
}

/// Moves a directory to `to`, which may be an empty directory or a mount point.
fn install_wal(from: &Path, to: &Path) -> Result<(), Error> {
    if !from.is_dir() {
        Ok(())
    } else if to.is_dir() && fs::remove_dir(to).is_err() {
        files::copy_missing(from, to)
    } else {
        files::rename(from, to)
    }
}

/// Takes the import's suffix off the files of a directory, except for the database.
fn restore_names(directory: &Path) -> Result<(), Error> {
    for name in files::names(directory)? {
        if let Some(original) = name.strip_suffix(BACKUP_SUFFIX).filter(|it| *it != DATABASE) {
            files::rename(&directory.join(&name), &directory.join(original))?;
        }
    }
    Ok(())
}

/// Renames all that would be in the way of a later import.
fn set_aside(paths: &DataPaths, plan: &RollbackPlan) -> Result<(), Error> {
    let names =
        ["state", "log", "peers", "compaction", "backup-timeline", "damaged", ORIGIN, format::FILE];
    let mut unused = Vec::from(names.map(|name| paths.member().join(name)));
    if let Some(wal_dir) = &paths.wal_dir {
        unused.extend(paths.log_files()?.iter().map(|name| wal_dir.join(name)));
    }
    if plan.revision.is_some() {
        for directory in [paths.member(), paths.etcd_wal(), paths.etcd_snap()] {
            let names = files::names(&directory)?.into_iter();
            unused.extend(
                names.filter(|it| it.ends_with(BACKUP_SUFFIX)).map(|it| directory.join(it)),
            );
        }
    }
    unused.retain(|path| path.exists() && Some(path) != paths.wal_dir.as_ref());
    unused.iter().try_for_each(|path| files::rename(path, &with_suffix(path, &plan.suffix)))
}
