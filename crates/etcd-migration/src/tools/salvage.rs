//! Finds the damage of a stopped member, and makes a snapshot of all that is readable.

use std::mem;
use std::path::Path;

use bytes::Bytes;
use etcd_apply::Applier;
use etcd_mvcc::{CompactorOptions, KeyRange, Mvcc, Previous};
use etcd_proto::mvccpb::KeyValue;
use etcd_raft::Applied;
use etcd_storage::{
    Batch, Log, LogOperation, LogOptions, Salvaged, Storage, StorageOptions, Table,
};
use prost::Message as _;

use crate::export::snapshot_file::save_snapshot;
use crate::{DataPaths, Error};

const BATCH_BYTES: usize = 4 << 20;
/// Stands in for a lost value while the log is applied.
const PLACEHOLDER: Bytes = Bytes::from_static(b"\xff\0a value that salvage has lost\0\xff");
/// The length of the row key of a put. That of a tombstone is longer.
const PUT_KEY_LEN: usize = 17;

/// What is wrong with the data of a member.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct DamageReport {
    /// The damaged files, and what else they cost, one sentence each.
    pub findings: Vec<String>,
    /// The keys with a lost value, each with the revision of that value.
    pub lost_values: Vec<(Bytes, i64)>,
}

impl DamageReport {
    /// Notes a finding. For a lost row it returns a record with a placeholder.
    fn note(&mut self, found: &Salvaged<'_>) -> Option<KeyValue> {
        let finding = match found {
            Salvaged::Damage(etcd_storage::Error::Damaged { path, reason }) => {
                format!("{path}: {reason}")
            }
            Salvaged::Damage(error) => error.to_string(),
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

/// Reads all files of a stopped member, and changes none.
///
/// # Errors
/// The member runs, or has no data in these directories.
pub fn verify(paths: &DataPaths) -> Result<DamageReport, Error> {
    let mut report = DamageReport::default();
    read(paths, |found| drop(report.note(&found)))?;
    Ok(report)
}

fn read(paths: &DataPaths, visit: impl FnMut(Salvaged<'_>)) -> Result<(), Error> {
    if !paths.state().try_exists().map_err(Error::io(&paths.data_dir))? {
        return Err(Error::data(&paths.data_dir, "it holds no data of this server"));
    }
    if !paths.log().exists() {
        let reason = "there is no log: give the member's --wal-dir, or an empty one if it is lost";
        return Err(Error::data(&paths.log(), reason));
    }
    Ok(etcd_storage::salvage(&paths.state(), &paths.log(), visit)?)
}

/// Writes a snapshot of a stopped member to the new file `target`, and changes none of its files.
/// Keys whose current value is lost are deleted; the report lists only those.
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
    let storage = Storage::open(&scratch.path().join("state"), StorageOptions::default())?;
    let log = Log::open(&scratch.path().join("log"), &LogOptions { sync: false })?;
    let open = || Applier::open(storage.clone()).map_err(Error::state(&paths.data_dir));
    let mut report = copy(paths, &storage, &log)?;
    // Lost values are still there as placeholders, so each entry gets the revision that it had.
    etcd_raft::replay(&log, &mut open()?.0)?;
    let deleted = delete_lost_keys(&storage, &mut report);
    deleted.map_err(|error| Error::data(target, error.to_string()))?;
    save_snapshot(&open()?.1, scratch.path(), target)?;
    Ok(report)
}

/// Copies the readable rows, and the entries that follow them without a gap.
fn copy(paths: &DataPaths, storage: &Storage, log: &Log) -> Result<DamageReport, Error> {
    let (mut report, mut batch, mut entries) = (DamageReport::default(), Batch::new(), Vec::new());
    read(paths, |found| {
        match (report.note(&found), found) {
            (_, Salvaged::Row { table, key, value }) => batch.put(table, key, value),
            (Some(kv), Salvaged::LostRow { key, .. }) => {
                batch.put(Table::Key, key, &kv.encode_to_vec())
            }
            (_, Salvaged::Entry(index, record)) => {
                entries.push((index, Bytes::copy_from_slice(record)))
            }
            _ => {}
        }
        if batch.byte_size() >= BATCH_BYTES {
            // After a failure, the last commit fails too.
            let _ = storage.commit(mem::take(&mut batch));
        }
    })?;
    storage.commit(batch)?;
    let first_index = Applied::load(storage)?.position.index;
    let is_position_lost = first_index == 0 && storage.last(Table::Key)?.is_some();
    entries.retain(|(index, _)| *index >= first_index);
    let following = entries
        .iter()
        .zip(first_index..)
        .take_while(|((index, _), next)| index == next && !is_position_lost);
    let records: Vec<_> = following.map(|((_, record), _)| record.clone()).collect();
    if let left @ 1.. = entries.len() - records.len() {
        report.findings.push(format!(
            "{left} entries of the log cannot be applied: the last writes may be lost"
        ));
    }
    if !records.is_empty() && !report.findings.is_empty() {
        report.findings.push(format!("{} entries of the log are applied again: a txn among them that compares a lost key may take its other branch", records.len()));
    }
    log.write(vec![LogOperation::Append { first_index, records }])?;
    Ok(report)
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
