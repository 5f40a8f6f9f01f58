//! Past versions of keys whose lengths are known, and which are still on disk.

use std::ops::Range;

use bytes::Bytes;
use etcd_storage::FrozenRevisions;

use crate::large_range::frozen_fetch::visit;
use crate::large_range::record_list::RecordRef;
use crate::read::reader::Reader;
use crate::{Error, Revision};

/// A list of encoded key-values, with gaps. No compaction can make their read fail.
#[derive(Debug)]
pub struct FrozenVersions {
    rows: FrozenRevisions,
    records: Vec<Option<RecordRef>>,
}

impl Reader<'_> {
    /// Finds each key at its revision in the index. There is a gap where none is wanted, where the key did not exist, and
    /// where the revision is compacted. The reader must not be that of a transaction.
    pub fn frozen_versions<'k>(
        &self,
        wanted: impl Iterator<Item = Option<(&'k [u8], i64)>>,
    ) -> FrozenVersions {
        let mut rows = self.store.freeze();
        let find = |(key, at)| self.state_at(key, at).ok()?.as_ref().map(RecordRef::of);
        let records: Vec<_> = wanted.map(|wanted| wanted.and_then(find)).collect();
        let revisions = || records.iter().flatten().map(|record| record.revision());
        let none = Revision::first_of(0);
        let (least, greatest) = (revisions().min(), revisions().max());
        rows.retain(&least.unwrap_or(none).put_key(), &greatest.unwrap_or(none).put_key());
        FrozenVersions { rows, records }
    }
}

impl FrozenVersions {
    /// The length of the key-value at an index; `None` for a gap.
    pub fn len_at(&self, index: usize) -> Option<usize> {
        self.records[index].map(RecordRef::len)
    }

    /// The memory that the list takes.
    pub fn memory_bytes(&self) -> usize {
        size_of_val(&self.records[..])
    }

    /// Reads the key-values at these indices.
    ///
    /// # Errors
    /// `Storage`, `Damaged` or `Missing`.
    pub fn read(&self, indices: Range<usize>) -> Result<Vec<Option<Bytes>>, Error> {
        let records = &self.records[indices];
        let mut found: Vec<_> =
            records.iter().flatten().map(|record| (record.revision(), Bytes::new())).collect();
        // A txn can change a key twice.
        found.sort_unstable_by_key(|(revision, _)| *revision);
        found.dedup_by_key(|(revision, _)| *revision);
        let wanted = found.iter_mut().map(|(revision, bytes)| (*revision, bytes)).collect();
        visit(&self.rows, wanted, |_, record, bytes| {
            **bytes = Bytes::copy_from_slice(record);
            Ok(())
        })?;
        let bytes_of = |record: RecordRef| {
            let revision = record.revision();
            let (_, bytes) = &found[found.partition_point(|(it, _)| *it < revision)];
            match bytes.len() == record.len() {
                true => Ok(bytes.clone()),
                false => Err(Error::damaged(&revision.put_key(), "the index has another length")),
            }
        };
        records.iter().map(|record| record.map(bytes_of).transpose()).collect()
    }
}
