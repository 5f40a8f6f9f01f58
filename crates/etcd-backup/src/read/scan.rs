//! Finds the changes of some keys in objects. Of the values it fetches only the blocks that it needs.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use etcd_mvcc::{KeyRange, Revision};
use etcd_proto::backuppb::{ChainEnd, Record};
use etcd_proto::mvccpb::KeyValue;
use etcd_storage::Table;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;
use tokio::task::spawn_blocking;

use crate::archive::Extent;
use crate::catalog::is_changes;
use crate::format::keys::Cipher;
use crate::format::name::Name;
use crate::format::object::{MALFORMED, Object};
use crate::{Archive, Error};

/// The blocks that are fetched and decoded at the same time.
const CONCURRENT_BLOCKS: usize = 4;

/// Selects changes of keys.
#[derive(Clone)]
pub(super) struct Filter {
    pub(super) range: KeyRange,
    pub(super) from: Revision,
    pub(super) last: i64,
    pub(super) keys_only: bool,
}

/// What a filter selects in one block.
pub(super) struct Matches {
    pub(super) object: Name,
    /// A record keeps its block in memory; a key-value does not.
    pub(super) changes: Vec<(Record, KeyValue)>,
    /// No later block has a change before it. `None` if the block does not tell.
    pub(super) next: Option<Revision>,
}

/// Scans the parts of a base, or an unbroken run of changes that continues `previous`. An error comes
/// after all blocks before it.
pub(super) fn scan(
    archive: &Archive,
    names: Vec<Name>,
    mut previous: Option<ChainEnd>,
    filter: Filter,
) -> BoxStream<'static, Result<Matches, Error>> {
    let (archive, mut is_first) = (archive.clone(), true);
    let objects = archive.fetch_all(names, Extent::Records).and_then(move |object| {
        let previous = previous.replace(object.end()).filter(|_| is_changes(&object.name));
        let (archive, filter) = (archive.clone(), filter.clone());
        let is_first = std::mem::take(&mut is_first);
        async move {
            let cipher = object.authenticate(&archive.keys)?;
            previous.map_or(Ok(()), |previous| object.check_follows(previous))?;
            let mut blocks = 0..object.blocks();
            let scanner = Arc::new(Scanner { archive, object, cipher, filter });
            if is_first {
                let scanner = Arc::clone(&scanner);
                blocks.start = spawn_blocking(move || scanner.count_earlier_blocks()).await?;
            }
            let start = move |block| Ok::<_, Error>(tokio::spawn(Arc::clone(&scanner).read(block)));
            Ok(stream::iter(blocks).map(start))
        }
    });
    objects
        .try_flatten()
        .map(|task| async move { task?.await? })
        .buffered(CONCURRENT_BLOCKS)
        .boxed()
}

/// The objects of an unbroken run that may have changes from `revision` on.
pub(super) async fn objects_from(
    archive: &Archive,
    run: &[Name],
    revision: i64,
) -> Result<Vec<Name>, Error> {
    let (mut low, mut high) = (0, run.len());
    while low < high {
        let middle = low.midpoint(high);
        match archive.fetch(run[middle], Extent::Header).await {
            Ok(object) if object.end_point().revision < revision => low = middle + 1,
            Err(error) if !error.is_damage() => return Err(error),
            // The scan reports damage if it gets there.
            _ => high = middle,
        }
    }
    // The first wanted entry may begin in earlier objects.
    let mut entry = None;
    while low > 0 {
        let end = archive.fetch(run[low - 1], Extent::Header).await?.end();
        if end.partial_records == 0 || *entry.get_or_insert(end.point) != end.point {
            break;
        }
        low -= 1;
    }
    Ok(run[low..].to_vec())
}

pub(super) fn revision_of(record: &Record) -> Revision {
    Revision { main: record.revision, sub: record.sub_revision }
}

/// The least revision of a change after the main revision `main`.
pub(super) fn after(main: i64) -> Revision {
    Revision { main: main.saturating_add(1), sub: 0 }
}

/// Records, each with the place of its value.
type Records = Vec<(Record, Range<usize>)>;

/// Reads the blocks of one object.
struct Scanner {
    archive: Archive,
    object: Object,
    cipher: Cipher,
    filter: Filter,
}

impl Scanner {
    /// Each page begins within an object, which can have far more blocks than the page. Blocks.
    fn count_earlier_blocks(&self) -> usize {
        let (mut low, mut high) = (0, self.object.blocks());
        while low + 1 < high {
            let middle = low.midpoint(high);
            match self.records(middle - 1) {
                Ok((_, Some(next))) if next <= self.filter.from => low = middle,
                _ => high = middle,
            }
        }
        low
    }

    /// Also returns [`Matches::next`]. Blocks.
    fn records(&self, block: usize) -> Result<(Records, Option<Revision>), Error> {
        let (Filter { range, from, last, .. }, mut next) = (&self.filter, None);
        let records = self.object.records(&self.cipher, block, |record| {
            let (is_key, at) = (record.table == Table::Key as u32, revision_of(record));
            if record.ends_command {
                next = Some(after(at.main));
            } else if is_key {
                next = Some(Revision { sub: at.sub.saturating_add(1), ..at });
            }
            is_key && at >= *from && at.main <= *last && range.contains(&record.key)
        })?;
        Ok((records, next))
    }

    async fn read(self: Arc<Self>, block: usize) -> Result<Matches, Error> {
        let (scanner, object) = (Arc::clone(&self), self.object.name);
        let (records, next) = spawn_blocking(move || scanner.records(block)).await??;
        let changes = if self.filter.keys_only || records.iter().all(|it| it.0.is_delete) {
            records.into_iter().map(|(record, _)| with_key_only(record)).collect()
        } else {
            let place = self.object.values_place(block);
            // A small object has come whole with its header.
            let stored = match place.end <= self.object.bytes.len() {
                true => self.object.bytes.slice(place),
                false => self.archive.bucket.get(object, place).await?.0,
            };
            spawn_blocking(move || self.with_values(records, block, &stored)).await??
        };
        Ok(Matches { object, changes, next })
    }

    fn with_values(
        &self,
        records: Records,
        block: usize,
        stored: &[u8],
    ) -> Result<Vec<(Record, KeyValue)>, Error> {
        let values = self.object.values(&self.cipher, block, stored)?;
        let changes = records.into_iter().map(|(record, place)| {
            let kv = KeyValue::decode(&values[place]);
            let kv = kv.map_err(|_| Error::damaged(self.object.name, MALFORMED))?;
            let kv = KeyValue { mod_revision: record.revision, ..kv };
            Ok((record, kv))
        });
        changes.collect()
    }
}

fn with_key_only(record: Record) -> (Record, KeyValue) {
    let (key, mod_revision) = (Bytes::copy_from_slice(&record.key), record.revision);
    (record, KeyValue { key, mod_revision, ..KeyValue::default() })
}
