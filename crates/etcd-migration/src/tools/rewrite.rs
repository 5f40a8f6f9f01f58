//! Copies a database to a new file, with edits.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::Path;

use bytes::Bytes;
use etcd_bolt::{BoltWriter, Bucket, Layout};
use etcd_storage::Table;

use crate::Error;
use crate::bump::LeaseIds;
use crate::database::Database;

const WRITE_BUFFER_BYTES: usize = 1 << 20;

/// The differences between the new database and its source.
#[derive(Debug, Default)]
pub(crate) struct Edits {
    buckets: BTreeMap<Bytes, BucketEdits>,
}

#[derive(Debug, Default)]
struct BucketEdits {
    is_cleared: bool,
    /// The new leases of its rows, if they are changes of keys.
    lease_ids: Option<LeaseIds>,
    /// The new values by key. `None` deletes the key.
    pairs: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
}

/// A copy that is ready to be written. The source stays locked until this is dropped.
#[derive(Debug)]
pub(crate) struct Rewrite {
    source: Database,
    edits: Edits,
}

/// Distinguishes errors of reading the source from errors of writing the new file.
enum CopyError {
    Source(Error),
    Target(etcd_bolt::Error),
}

impl From<etcd_bolt::Error> for CopyError {
    fn from(error: etcd_bolt::Error) -> CopyError {
        CopyError::Target(error)
    }
}

impl Edits {
    /// Drops all rows that the source has in a table.
    pub(crate) fn clear(&mut self, table: Table) {
        self.bucket(table).is_cleared = true;
    }

    pub(crate) fn put(&mut self, table: Table, key: &[u8], value: Vec<u8>) {
        self.bucket(table).pairs.insert(key.to_vec(), Some(value));
    }

    pub(crate) fn remove(&mut self, table: Table, key: &[u8]) {
        self.bucket(table).pairs.insert(key.to_vec(), None);
    }

    /// Gives the source's keys the new ids of their leases.
    pub(crate) fn replace_leases_of_keys(&mut self, ids: LeaseIds) {
        self.bucket(Table::Key).lease_ids = Some(ids);
    }

    fn bucket(&mut self, table: Table) -> &mut BucketEdits {
        self.buckets.entry(Bytes::from_static(table.name().as_bytes())).or_default()
    }
}

impl Rewrite {
    pub(crate) fn new(source: Database, edits: Edits) -> Rewrite {
        Rewrite { source, edits }
    }

    pub(crate) fn source(&self) -> &Database {
        &self.source
    }

    /// Reads the whole source to find out how large the new file will be.
    ///
    /// # Errors
    /// The source is damaged.
    pub(crate) fn measure(&self) -> Result<u64, Error> {
        let layout = Layout::measure(|writer| fill(&self.source, &self.edits, writer));
        Ok(layout.map_err(|error| error.with_path(self.source.path()))?.byte_size())
    }

    /// Writes the new file, which is open and empty, and syncs it.
    ///
    /// # Errors
    /// The source cannot be read, or the new file cannot be written.
    pub(crate) fn write(&self, path: &Path, file: File) -> Result<(), Error> {
        let mut sink = BufWriter::with_capacity(WRITE_BUFFER_BYTES, file);
        let written =
            Layout::write_unmeasured(&mut sink, |writer| fill(&self.source, &self.edits, writer));
        written.map_err(|error| error.with_path(path))?;
        sink.flush().and_then(|()| sink.get_ref().sync_all()).map_err(Error::io(path))
    }
}

impl CopyError {
    fn with_path(self, target: &Path) -> Error {
        match self {
            CopyError::Source(error) => error,
            CopyError::Target(error) => Error::bolt(target)(error),
        }
    }
}

fn fill(source: &Database, edits: &Edits, writer: &mut BoltWriter<'_>) -> Result<(), CopyError> {
    let unchanged = BucketEdits::default();
    let names: BTreeSet<&Bytes> = source.buckets().keys().chain(edits.buckets.keys()).collect();
    for name in names {
        writer.bucket(name)?;
        let edits = edits.buckets.get(name).unwrap_or(&unchanged);
        let bucket = source.buckets().get(name).filter(|_| !edits.is_cleared);
        fill_bucket(source, bucket, edits, writer)?;
    }
    Ok(())
}

/// Merges what a bucket holds with its changes, both in the order of their keys.
fn fill_bucket(
    source: &Database,
    bucket: Option<&Bucket>,
    edits: &BucketEdits,
    writer: &mut BoltWriter<'_>,
) -> Result<(), CopyError> {
    let mut changed = edits.pairs.iter().peekable();
    for pair in bucket.into_iter().flat_map(|bucket| source.pairs(bucket)) {
        let (key, value) = pair.map_err(CopyError::Source)?;
        while let Some((before, value)) = changed.next_if(|(changed, _)| ***changed < *key) {
            put(writer, before, value.as_ref())?;
        }
        match changed.next_if(|(changed, _)| ***changed == *key) {
            Some((_, value)) => put(writer, &key, value.as_ref())?,
            None => {
                let leased = edits.lease_ids.and_then(|ids| ids.row(value.clone()));
                writer.pair(&key, leased.as_deref().unwrap_or(&value))?;
            }
        }
    }
    for (key, value) in changed {
        put(writer, key, value.as_ref())?;
    }
    Ok(())
}

fn put(
    writer: &mut BoltWriter<'_>,
    key: &[u8],
    value: Option<&Vec<u8>>,
) -> Result<(), etcd_bolt::Error> {
    value.map_or(Ok(()), |value| writer.pair(key, value))
}
