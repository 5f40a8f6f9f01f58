//! The job that saves a snapshot. Revisions only grow, also through a restore, so a lower one is of another cluster.
//! The file that it would replace may then be the last copy of the data.

use std::fs::{self, File};
use std::path::Path;

use etcd_bolt::{BoltReader, Bucket, Content, Error};
use etcd_cli::Failure;
use etcd_client_core::log::log;

use crate::Result;

/// All schedules share this file, which bounds the volume's size. No CronJob can have an underscore in its name.
const SET_ASIDE: &str = "set_aside.db";
/// The entries of the bucket `meta` whose values are revisions.
const COMPACTIONS: [&str; 2] = ["finishedCompactRev", "scheduledCompactRev"];

/// Sets `old` aside if its revision is higher than those of `new` and of the file that is set aside already.
///
/// # Errors
/// A file cannot be read or renamed.
pub fn keep_highest(old: &Path, new: &Path) -> Result {
    let kept = old.with_file_name(SET_ASIDE);
    // Keeps the other schedules' jobs out, where the file system can lock a directory.
    let _lock = File::open(old.with_file_name(".")).and_then(|it| it.lock().map(|()| it));
    let old_revision = revision(old)?;
    if old_revision <= revision(new)? || old_revision <= revision(&kept)? {
        return Ok(());
    }
    fs::rename(old, &kept).map_err(|error| Failure::io("rename", old, &error))?;
    let message = "the earlier snapshot has a higher revision, and is set aside";
    log("warn", message, &[("path", &kept.to_string_lossy())]);
    Ok(())
}

/// `None` if the file is missing or damaged, and so not worth keeping.
fn revision(path: &Path) -> Result<Option<i64>> {
    if !path.try_exists()? {
        return Ok(None);
    }
    match BoltReader::open(path).and_then(|reader| last_revision(&reader)) {
        Err(Error::Io(error)) => Err(Failure::io("read", path, &error)),
        read => Ok(read.ok()),
    }
}

/// A restored store has no change at its revision, but is compacted there.
fn last_revision(reader: &BoltReader) -> Result<i64, Error> {
    let mut revisions = Vec::new();
    if let Some(changes) = bucket(reader, "key")? {
        revisions.extend(reader.last_entry(&changes)?.map(|entry| entry.key));
    }
    for entry in bucket(reader, "meta")?.iter().flat_map(|meta| reader.entries(meta)) {
        let entry = entry?;
        if let Content::Value(value) = entry.content
            && COMPACTIONS.iter().any(|name| entry.key == name)
        {
            revisions.push(value);
        }
    }
    let mains = revisions.iter().filter_map(|bytes| bytes.first_chunk());
    Ok(mains.map(|main| i64::from_be_bytes(*main)).fold(1, i64::max))
}

fn bucket(reader: &BoltReader, name: &str) -> Result<Option<Bucket>, Error> {
    for entry in reader.entries(&reader.root()) {
        let entry = entry?;
        if let Content::Bucket(bucket) = entry.content
            && entry.key == name
        {
            return Ok(Some(bucket));
        }
    }
    Ok(None)
}
