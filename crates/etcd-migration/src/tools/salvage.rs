//! Finds the damage of a stopped member, and makes a snapshot of all that is readable.

mod data_files;
mod table_rules;
mod logged_requests;
mod authentication;

use std::mem;
use std::path::Path;

use bytes::Bytes;
use etcd_apply::Applier;
use etcd_mvcc::{CompactorOptions, KeyRange, Mvcc, Previous, Replica};
use etcd_proto::mvccpb::KeyValue;
use etcd_raft::Applied;
use etcd_recovery::DataCopy;
use etcd_storage::{Batch, Log, Salvaged, Storage, StorageOptions, Table};
use prost::Message as _;

pub use self::authentication::Authentication;
use self::data_files::DataFiles;
use self::logged_requests::write_log;
use crate::export::snapshot_file::save_snapshot;
use crate::tools::provenance;
use crate::{DataPaths, Error};

const BATCH_BYTES: usize = 4 << 20;
/// Stands in for a lost value while the log is applied.
const PLACEHOLDER: Bytes = Bytes::from_static(b"\xff\0a value that salvage has lost\0\xff");
/// The length of the row key of a put. That of a tombstone is longer.
const PUT_KEY_LEN: usize = 17;
/// More unflushed rows than this prove that a lost table file had listed them.
const MAX_UNFLUSHED_BYTES: usize = 256 << 20;

/// What is wrong with the data of a member.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct DamageReport {
    /// The damaged files, and what else they cost, one sentence each.
    pub findings: Vec<String>,
    /// The keys with a lost value, each with the revision of that value.
    pub lost_values: Vec<(Bytes, i64)>,
    /// Whether authentication may have been on, although no readable row says so. [`verify`] leaves it false.
    pub is_authentication_lost: bool,
    /// What a salvage recovers, without its own deletion of lost keys. [`verify`] leaves it empty.
    pub copy: DataCopy,
}

impl DamageReport {
    /// Notes a finding. For a lost row it returns a record with a placeholder.
    fn note(&mut self, found: &Salvaged<'_>) -> Option<KeyValue> {
        let finding = match found {
            Salvaged::Damage(etcd_storage::Error::Damaged { path, reason }) => {
                format!("{path}: {reason}")
            }
            Salvaged::Damage(error) => error.to_string(),
            Salvaged::Corrected(path) => {
                format!("{}: one bit has flipped, which salvage corrects", path.display())
            }
            Salvaged::LostRow { key, summary } => {
                let revision = i64::from_be_bytes(*key.first_chunk()?);
                match KeyValue::decode(*summary) {
                    Ok(tombstone) if key.len() > PUT_KEY_LEN => return Some(tombstone),
                    Ok(kv) => {
                        self.lost_values.push((kv.key.clone(), revision));
                        return Some(KeyValue { mod_revision: revision, value: PLACEHOLDER, ..kv });
                    }
                    Err(_) => {
                        format!("the change of an unknown key at revision {revision} is lost")
                    }
                }
            }
            _ => return None,
        };
        if self.findings.last() != Some(&finding) {
            self.findings.push(finding);
        }
        None
    }
}

/// Reads all files of a stopped member, and changes none. Here and in [`salvage`], the data directory may also be one
/// that a member has kept aside: its `member.damaged`, or a [`KeptCopy`](etcd_storage::KeptCopy) of its state.
///
/// # Errors
/// The member runs, or has no data in these directories.
pub fn verify(paths: &DataPaths) -> Result<DamageReport, Error> {
    let mut report = DamageReport::default();
    read(paths, |found| drop(report.note(&found)))?;
    Ok(report)
}

fn read(paths: &DataPaths, mut visit: impl FnMut(Salvaged<'_>)) -> Result<(), Error> {
    let DataFiles { state, log } = DataFiles::find(paths)?;
    if !state.try_exists().map_err(Error::io(&paths.data_dir))? {
        return Err(Error::data(&paths.data_dir, "it holds no data of etcd-rust"));
    }
    let Some(log) = log else {
        let empty = tempfile::tempdir().map_err(Error::io(&std::env::temp_dir()))?;
        // A kept state never has a log, so do not report the missing log as damage.
        let visit_state = |found: Salvaged<'_>| match &found {
            Salvaged::Damage(etcd_storage::Error::Damaged { path, .. })
                if std::path::Path::new(path).starts_with(&empty) => {}
            _ => visit(found),
        };
        return Ok(etcd_storage::salvage(&state, empty.path(), visit_state)?);
    };
    if !log.exists() {
        let reason = "there is no log: give the member's --wal-dir, or an empty one if it is lost";
        return Err(Error::data(&log, reason));
    }
    Ok(etcd_storage::salvage(&state, &log, visit)?)
}

/// Writes a snapshot of a stopped member to the new file `target`, and changes none of its files.
/// Keys whose current value is lost are deleted; the report lists only those. Each leased key gets a lease, and each
/// grant a role. If authentication is on and the user root is lost, root gets a new password, in the file `target.password`.
///
/// # Errors
/// As [`verify`]; or `target` exists, its disk has no room for twice the data, or
/// [the state of authentication is lost](DamageReport::is_authentication_lost) and is to be [`Authentication::Unchanged`].
pub fn salvage(
    paths: &DataPaths,
    target: &Path,
    wanted: Authentication,
) -> Result<DamageReport, Error> {
    if target.exists() {
        return Err(Error::data(target, "it exists: name a new file"));
    }
    let parent = std::path::absolute(target).map_err(Error::io(target))?.with_file_name("");
    let scratch =
        tempfile::TempDir::with_prefix_in("salvage.", &parent).map_err(Error::io(&parent))?;
    let (storage, mut report) = recover(paths, scratch.path(), wanted)?;
    report.findings.extend(authentication::decide(&storage, wanted, &report, &paths.data_dir)?);
    if let Some(cluster) = report.copy.cluster {
        provenance::record_ids(&storage, cluster, report.copy.history)?;
    }
    report.findings.extend(authentication::give_root_a_password(&storage, target)?);
    let (_, views) = Applier::open(storage).map_err(Error::state(&paths.data_dir))?;
    save_snapshot(&views, scratch.path(), target)?;
    Ok(report)
}

/// Returns what [`salvage`] would report, and writes only to the temporary directory.
///
/// # Errors
/// As [`verify`]; or the temporary directory has no room for the data.
pub fn try_salvage(paths: &DataPaths) -> Result<DamageReport, Error> {
    let scratch = tempfile::TempDir::with_prefix("salvage.");
    let scratch = scratch.map_err(Error::io(&std::env::temp_dir()))?;
    let (_, report) = recover(paths, scratch.path(), Authentication::Unchanged)?;
    Ok(report)
}

/// Builds a state of all that is readable in the directory `scratch`.
fn recover(
    paths: &DataPaths,
    scratch: &Path,
    wanted: Authentication,
) -> Result<(Storage, DamageReport), Error> {
    let mut storage = Storage::open(&scratch.join("state"), StorageOptions::default())?;
    let mut found = Found::copy(paths, &storage, scratch)?;
    if found.has_lost_table_file && !found.log_repeats_unflushed_rows(&storage, scratch, wanted)? {
        let mut batch = Batch::new();
        found.move_unflushed_rows(&mut batch);
        storage.commit(batch)?;
    }
    if let Some(rebuilt) = found.rebuild(&storage, scratch)? {
        storage = rebuilt;
        found.report.copy.revision = last_revision(&storage)?;
    } else {
        let (findings, has_lost_entries) = found.apply_entries(&storage, scratch, wanted)?;
        found.report.findings.extend(findings);
        found.add_unflushed_rows(&storage)?;
        found.report.findings.extend(table_rules::restore(&storage).map_err(state_error)?);
        found.report.copy.revision = last_revision(&storage)?;
        delete_lost_keys(&storage, &mut found.report).map_err(state_error)?;
        // `auth enable` needs the user root, so without one it is not among the lost entries.
        let may_be_in_log = (has_lost_entries || found.is_log_cut)
            && (found.has_logged_enable || authentication::has_root(&storage)?);
        found.report.is_authentication_lost =
            (found.may_lack_auth_row || may_be_in_log) && !authentication::is_on(&storage)?;
    }
    let mut report = found.report;
    report.copy = provenance::of_state(&storage, report.copy.revision)?;
    // Damage can leave revisions without their entries.
    report.copy.index.take_if(|_| !report.findings.is_empty());
    // It can also take users away that nobody has locked out.
    report.copy.auth.users.take_if(|_| !report.findings.is_empty());
    if let Some(log) = DataFiles::find(paths)?.log {
        provenance::add_ids(&mut report.copy, &log, &scratch.join("marks"));
    }
    Ok((storage, report))
}

/// What a member has beside the rows of its last flush.
#[derive(Default)]
struct Found {
    report: DamageReport,
    /// The entries of the log, by their index in it.
    entries: Vec<(u64, Bytes)>,
    unflushed_rows: Vec<(Vec<u8>, Vec<u8>)>,
    is_log_damaged: bool,
    /// Whether the end of the log is lost.
    is_log_cut: bool,
    /// Whether an entry after the last flush turns authentication on, or tries to.
    has_logged_enable: bool,
    is_state_damaged: bool,
    /// Whether rows of the tables beside the keys are lost.
    has_lost_tables: bool,
    has_lost_table_file: bool,
    /// Whether the row that says if authentication is on may be missing or old.
    may_lack_auth_row: bool,
}

impl Found {
    /// Copies the rows of the last flush to `storage`.
    fn copy(paths: &DataPaths, storage: &Storage, scratch: &Path) -> Result<Found, Error> {
        let (mut found, mut batch) = (Found::default(), Batch::new());
        let log = DataFiles::find(paths)?.log;
        let mut unflushed_bytes = 0;
        read(paths, |salvaged| {
            match (found.report.note(&salvaged), salvaged) {
                (_, Salvaged::Row { table, key, value }) => batch.put(table, key, value),
                (Some(kv), Salvaged::LostRow { key, .. }) => {
                    batch.put(Table::Key, key, &kv.encode_to_vec())
                }
                (_, Salvaged::UnflushedRow { key, value }) => {
                    found.unflushed_rows.push((key.to_vec(), value.to_vec()));
                    unflushed_bytes += key.len() + value.len();
                    if found.has_lost_table_file && unflushed_bytes > MAX_UNFLUSHED_BYTES {
                        found.move_unflushed_rows(&mut batch);
                    }
                }
                (_, Salvaged::Entry(index, record)) => {
                    found.entries.push((index, Bytes::copy_from_slice(record)))
                }
                (_, Salvaged::Damage(error)) => {
                    let in_log = match (&error, &log) {
                        (etcd_storage::Error::Damaged { path, .. }, Some(log)) => {
                            Path::new(path).strip_prefix(log).ok()
                        }
                        _ => None,
                    };
                    found.is_log_damaged |= in_log.is_some();
                    found.is_log_cut |= in_log == Some(Path::new(""));
                    found.is_state_damaged |= in_log.is_none();
                }
                (_, Salvaged::IncompleteTable(table)) => {
                    found.has_lost_tables = true;
                    found.may_lack_auth_row |= table == Table::Auth;
                }
                (_, Salvaged::LostTableFile) => found.has_lost_table_file = true,
                _ => {}
            }
            if batch.byte_size() >= BATCH_BYTES {
                // After a failure, the last commit fails too.
                let _ = storage.commit(mem::take(&mut batch));
            }
        })?;
        storage.commit(batch)?;
        mend_position(storage)?;
        found.has_lost_tables |= found.has_lost_table_file;
        found.may_lack_auth_row &= !authentication::has_row(storage)?;
        found.may_lack_auth_row |= found.has_lost_table_file;
        let first_index = Applied::load(storage)?.position.index;
        let later = found.entries.iter().filter(|(index, _)| *index >= first_index);
        let later = later.map(|(_, record)| record.clone()).collect();
        found.has_logged_enable = (found.is_log_damaged || found.has_lost_tables)
            && logged_requests::has_auth_enable(later, scratch)?;
        Ok(found)
    }

    /// Whether the entries after the applied position make the unflushed rows again. If not, a lost table file had
    /// listed some of these rows, and the position belongs after them.
    fn log_repeats_unflushed_rows(
        &self,
        storage: &Storage,
        scratch: &Path,
        wanted: Authentication,
    ) -> Result<bool, Error> {
        if self.unflushed_rows.is_empty() {
            return Ok(true);
        }
        let scratch = tempfile::tempdir_in(scratch).map_err(Error::io(scratch))?;
        let trial = Storage::open(&scratch.path().join("state"), StorageOptions::default())?;
        let checkpoint = trial.scratch_directory("checkpoint");
        storage.checkpoint(&checkpoint)?;
        trial.install(&checkpoint)?;
        self.apply_entries(&trial, scratch.path(), wanted)?;
        for (key, value) in &self.unflushed_rows {
            if trial.get(Table::Key, key)?.as_deref() != Some(value) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Makes them rows of the last flush.
    fn move_unflushed_rows(&mut self, batch: &mut Batch) {
        for (key, value) in self.unflushed_rows.drain(..) {
            batch.put(Table::Key, &key, &value);
        }
    }

    /// The entries from `first_index` on, up to the first gap.
    fn entries_from(&self, first_index: u64) -> Vec<Bytes> {
        let entries = self.entries.iter().filter(|(index, _)| *index >= first_index);
        let following = entries.zip(first_index..).take_while(|((index, _), next)| index == next);
        following.map(|((_, record), _)| record.clone()).collect()
    }

    /// A new state in place of a damaged one, if the log still has all entries since the cluster began.
    fn rebuild(&mut self, damaged: &Storage, scratch: &Path) -> Result<Option<Storage>, Error> {
        let records = self.entries_from(0);
        let is_whole = records.len() as u64 >= Applied::load(damaged)?.position.index.max(1);
        if !self.is_state_damaged || self.is_log_damaged || !is_whole {
            return Ok(None);
        }
        let storage = Storage::open(&scratch.join("rebuilt"), StorageOptions::default())?;
        replay(&storage, &write_log(0, records, &scratch.join("whole-log"))?)?;
        if last_revision(&storage)? < last_revision(damaged)? {
            return Ok(None);
        }
        self.report.lost_values.clear();
        let finding = "the log has every write, so the snapshot is made from it, and lacks nothing";
        self.report.findings.push(finding.to_owned());
        Ok(Some(storage))
    }

    /// Applies the entries that follow the state without a gap. Those after a gap may depend on the lost ones. Returns
    /// its findings, and whether there are such entries.
    fn apply_entries(
        &self,
        storage: &Storage,
        scratch: &Path,
        wanted: Authentication,
    ) -> Result<(Vec<String>, bool), Error> {
        // The log also has the writes that were denied, which must be denied again.
        if wanted == Authentication::On && self.may_lack_auth_row && !self.has_logged_enable {
            authentication::set(storage, wanted)?;
        }
        authentication::restore_root(storage)?;
        // The entries need the leases and the users that they had.
        let mut findings = table_rules::restore(storage).map_err(state_error)?;
        let first_index = Applied::load(storage)?.position.index;
        let is_position_lost = first_index == 0 && storage.last(Table::Key)?.is_some();
        let records = if is_position_lost { Vec::new() } else { self.entries_from(first_index) };
        let later = self.entries.iter().filter(|(index, _)| *index >= first_index).count();
        if let left @ 1.. = later - records.len() {
            findings.push(format!(
                "{left} entries of the log cannot be applied: the last writes may be lost"
            ));
        }
        if !records.is_empty() && self.is_state_damaged {
            findings.push(format!("{} entries of the log are applied again: a txn among them that compares a lost key may take its other branch, and a write of a lost user is refused", records.len()));
        }
        let has_lost_entries = later > records.len();
        let log = write_log(first_index, records, &scratch.join("log"))?;
        if self.has_lost_tables {
            findings.extend(table_rules::grant_again(
                storage,
                logged_requests::leases_used_before_grant(&log)?,
            )?);
        }
        // Lost values are still there as placeholders, so each entry gets the revision that it had.
        replay(storage, &log).map(|()| (findings, has_lost_entries))
    }

    /// Adds the revisions that follow the state without a gap. The last one may be incomplete, and is left out.
    fn add_unflushed_rows(&mut self, storage: &Storage) -> Result<(), Error> {
        let before = last_revision(storage)?;
        let (mut batch, mut last, mut next) = (Batch::new(), before, (before + 1, 0));
        let mut revision = Vec::new();
        for (key, value) in &self.unflushed_rows {
            let Some(at) = revision_of(key).filter(|(main, _)| *main > before) else { continue };
            if at == (next.0 + 1, 0) && !revision.is_empty() {
                mem::take(&mut revision)
                    .into_iter()
                    .for_each(|(key, value)| batch.put(Table::Key, key, value));
                last = next.0;
            } else if at != next {
                break;
            }
            revision.push((key.as_slice(), value.as_slice()));
            next = (at.0, at.1 + 1);
        }
        if last > before {
            self.report.findings.push(format!(
                "the revisions {} to {last} are taken from the files of the state, since the log lacks them: changes of leases and users among them are lost, and so is a later revision, which may be incomplete",
                before + 1
            ));
        }
        Ok(storage.commit(batch)?)
    }
}

/// Makes the applied position readable. It needs a membership, which is written seldom, and so may be lost without it.
fn mend_position(storage: &Storage) -> Result<(), Error> {
    let mut without_members = Batch::new();
    without_members.put(Table::Raft, b"membership", &[]);
    let mut without_position = Batch::new();
    without_position.delete_range(Table::Raft, &[]..&[]);
    for batch in [without_members, without_position] {
        if Applied::load(storage).is_err() {
            storage.commit(batch)?;
        }
    }
    Ok(())
}

fn replay(storage: &Storage, log: &Log) -> Result<(), Error> {
    let opened = Applier::open(storage.clone());
    let (mut applier, _) = opened.map_err(Error::state(Path::new("the salvaged state")))?;
    etcd_raft::replay(log, &mut applier)?;
    Ok(())
}

/// The main revision and the sub revision in the key of a row.
fn revision_of(key: &[u8]) -> Option<(i64, i64)> {
    let number = |at| Some(i64::from_be_bytes(*key.get(at..)?.first_chunk()?));
    number(0).zip(number(9))
}

fn last_revision(storage: &Storage) -> Result<i64, Error> {
    Ok(Replica::load(storage).map_err(state_error)?.last.main)
}

fn state_error(error: etcd_mvcc::Error) -> Error {
    Error::data(Path::new("the salvaged state"), error.to_string())
}

/// Also compacts, so that no read of the history finds a placeholder.
fn delete_lost_keys(storage: &Storage, report: &mut DamageReport) -> Result<(), etcd_mvcc::Error> {
    if report.lost_values.is_empty() {
        return Ok(());
    }
    let ((mvcc, mut writer), mut batch) = (Mvcc::open(storage.clone())?, Batch::new());
    let mut txn = writer.begin(&mut batch);
    for (key, revision) in mem::take(&mut report.lost_values) {
        if let Some(state) = txn.reader().state(&key)?
            && txn.reader().value(&state)? == PLACEHOLDER
        {
            txn.delete_range(KeyRange::One(key.clone()), Previous::Ignored)?;
            report.lost_values.push((key, revision));
        }
    }
    let revision = txn.finish().revision;
    if revision > writer.compact_revision() {
        writer.compact(revision, &mut batch)?;
    }
    storage.commit(batch)?;
    writer.publish();
    mvcc.compactor(CompactorOptions::default()).run_scheduled()
}
