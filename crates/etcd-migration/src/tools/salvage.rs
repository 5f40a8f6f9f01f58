//! Finds the damage of a stopped member, and makes a snapshot of all that is readable.

mod data_files;
mod table_rules;
mod logged_leases;

use std::mem;
use std::path::Path;

use bytes::Bytes;
use etcd_apply::Applier;
use etcd_mvcc::{CompactorOptions, KeyRange, Mvcc, Previous, Replica};
use etcd_proto::mvccpb::KeyValue;
use etcd_raft::Applied;
use etcd_storage::{
    Batch, Log, LogOperation, LogOptions, Salvaged, Storage, StorageOptions, Table,
};
use prost::Message as _;

use self::data_files::DataFiles;
use crate::export::snapshot_file::save_snapshot;
use crate::{DataPaths, Error, Provenance};

const BATCH_BYTES: usize = 4 << 20;
/// Stands in for a lost value while the log is applied.
const PLACEHOLDER: Bytes = Bytes::from_static(b"\xff\0a value that salvage has lost\0\xff");
/// The length of the row key of a put. That of a tombstone is longer.
const PUT_KEY_LEN: usize = 17;

const AUTHENTICATION_OFF: &str = "AUTHENTICATION IS OFF in this snapshot. If it was on, anybody can read and write after a \
    restore: keep clients away until you have added the lost users and run `etcdctl auth enable`";

/// What is wrong with the data of a member.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct DamageReport {
    /// The damaged files, and what else they cost, one sentence each.
    pub findings: Vec<String>,
    /// The keys with a lost value, each with the revision of that value.
    pub lost_values: Vec<(Bytes, i64)>,
    /// The last revision that a salvage recovers, without its own deletion of lost keys. [`verify`] leaves it zero.
    pub revision: i64,
    /// Where the data come from. [`verify`] leaves it empty.
    pub provenance: Provenance,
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
    let DataFiles { state, log } = DataFiles::find(paths);
    if !state.try_exists().map_err(Error::io(&paths.data_dir))? {
        return Err(Error::data(&paths.data_dir, "it holds no data of this server"));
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
/// Keys whose current value is lost are deleted; the report lists only those. Each leased key gets a lease, each grant
/// a role, and authentication is turned off if the user root is lost.
///
/// # Errors
/// As [`verify`]; or `target` exists, or its disk has no room for twice the data.
pub fn salvage(paths: &DataPaths, target: &Path) -> Result<DamageReport, Error> {
    if target.exists() {
        return Err(Error::data(target, "it exists: name a new file"));
    }
    let parent = std::path::absolute(target).map_err(Error::io(target))?.with_file_name("");
    let scratch =
        tempfile::TempDir::with_prefix_in("salvage.", &parent).map_err(Error::io(&parent))?;
    let (storage, report) = recover(paths, scratch.path())?;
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
    let (_, report) = recover(paths, scratch.path())?;
    Ok(report)
}

/// Builds a state of all that is readable in the directory `scratch`.
fn recover(paths: &DataPaths, scratch: &Path) -> Result<(Storage, DamageReport), Error> {
    let mut storage = Storage::open(&scratch.join("state"), StorageOptions::default())?;
    let mut found = Found::copy(paths, &storage)?;
    let failed = |error: etcd_mvcc::Error| Error::data(&paths.data_dir, error.to_string());
    if let Some(rebuilt) = found.rebuild(&storage, scratch)? {
        storage = rebuilt;
        found.report.revision = last_revision(&storage)?;
    } else {
        // The entries need the leases and the users that they had.
        found.report.findings.extend(table_rules::restore(&storage).map_err(failed)?);
        let has_lost_entries = found.apply_entries(&storage, scratch)?;
        found.add_unflushed_rows(&storage)?;
        found.report.findings.extend(table_rules::restore(&storage).map_err(failed)?);
        found.report.revision = last_revision(&storage)?;
        delete_lost_keys(&storage, &mut found.report).map_err(failed)?;
        if (found.has_lost_tables || has_lost_entries) && !table_rules::is_auth_enabled(&storage)? {
            found.report.findings.push(AUTHENTICATION_OFF.to_owned());
        }
    }
    let mut report = found.report;
    report.provenance = Provenance::of_state(&storage, report.revision)?;
    // Damage can leave revisions without their entries.
    report.provenance.index.take_if(|_| !report.findings.is_empty());
    if let Some(log) = DataFiles::find(paths).log {
        report.provenance.add_ids(&log, &scratch.join("marks"));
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
    is_state_damaged: bool,
    /// Whether rows of the tables beside the keys are lost.
    has_lost_tables: bool,
}

impl Found {
    /// Copies the rows of the last flush to `storage`.
    fn copy(paths: &DataPaths, storage: &Storage) -> Result<Found, Error> {
        let (mut found, mut batch) = (Found::default(), Batch::new());
        let log = DataFiles::find(paths).log;
        read(paths, |salvaged| {
            match (found.report.note(&salvaged), salvaged) {
                (_, Salvaged::Row { table, key, value }) => batch.put(table, key, value),
                (Some(kv), Salvaged::LostRow { key, .. }) => {
                    batch.put(Table::Key, key, &kv.encode_to_vec())
                }
                (_, Salvaged::UnflushedRow { key, value }) => {
                    found.unflushed_rows.push((key.to_vec(), value.to_vec()))
                }
                (_, Salvaged::Entry(index, record)) => {
                    found.entries.push((index, Bytes::copy_from_slice(record)))
                }
                (_, Salvaged::Damage(error)) => {
                    let (is_in_log, has_table) = match &error {
                        etcd_storage::Error::Damaged { path, reason } => {
                            let is_in_log = log.iter().any(|log| Path::new(path).starts_with(log));
                            (is_in_log, reason.contains(" table "))
                        }
                        _ => (false, false),
                    };
                    found.is_log_damaged |= is_in_log;
                    found.is_state_damaged |= !is_in_log;
                    found.has_lost_tables |= has_table;
                }
                _ => {}
            }
            if batch.byte_size() >= BATCH_BYTES {
                // After a failure, the last commit fails too.
                let _ = storage.commit(mem::take(&mut batch));
            }
        })?;
        storage.commit(batch)?;
        if Applied::load(storage).is_err() {
            let mut batch = Batch::new();
            batch.delete_range(Table::Raft, &[]..&[]);
            storage.commit(batch)?;
        }
        Ok(found)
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
    /// whether there are such.
    fn apply_entries(&mut self, storage: &Storage, scratch: &Path) -> Result<bool, Error> {
        let first_index = Applied::load(storage)?.position.index;
        let is_position_lost = first_index == 0 && storage.last(Table::Key)?.is_some();
        let records = if is_position_lost { Vec::new() } else { self.entries_from(first_index) };
        let later = self.entries.iter().filter(|(index, _)| *index >= first_index).count();
        let findings = &mut self.report.findings;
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
                logged_leases::used_before_grant(&log)?,
            )?);
        }
        // Lost values are still there as placeholders, so each entry gets the revision that it had.
        replay(storage, &log).map(|()| has_lost_entries)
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

fn write_log(first_index: u64, records: Vec<Bytes>, directory: &Path) -> Result<Log, Error> {
    let log = Log::open(directory, &LogOptions { sync: false })?;
    log.write(vec![LogOperation::Append { first_index, records }])?;
    Ok(log)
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
    let replica = Replica::load(storage)
        .map_err(|error| Error::data(Path::new("the salvaged state"), error.to_string()));
    Ok(replica?.last.main)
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
