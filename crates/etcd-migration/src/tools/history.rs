//! The bucket `key` of an etcd's database: every change of every key, in the order of revisions.

use bytes::Bytes;
use etcd_proto::mvccpb::KeyValue;
use etcd_storage::Table;
use prost::Message as _;

use crate::Error;
use crate::database::Database;

/// The keys in `meta` for the revisions of the last scheduled and the last finished compaction.
pub(crate) const SCHEDULED_COMPACTION: &[u8] = b"scheduledCompactRev";
const FINISHED_COMPACTION: &[u8] = b"finishedCompactRev";

/// The revision of a store without any change. No row has it.
pub(crate) const INITIAL_REVISION: i64 = 1;

/// Bytes of a revision: two numbers with a separator between them.
const REVISION_BYTES: usize = 17;
const SEPARATOR: u8 = b'_';
/// Follows the revision of a deletion.
const TOMBSTONE: u8 = b't';

/// The main revision, which all changes of a transaction share, and the change's number in it.
pub(crate) type Revision = (i64, i64);

/// A change of a key.
#[derive(Debug)]
pub(crate) struct Change {
    pub(crate) revision: Revision,
    pub(crate) is_deletion: bool,
    /// The key that was changed. It shares the memory of the page that it is in.
    pub(crate) key: Bytes,
    /// The row as it is stored.
    pub(crate) row: (Bytes, Bytes),
}

impl Change {
    /// Reads a row of the bucket. The error says what is wrong with it.
    pub(crate) fn decode(key: &Bytes, value: &Bytes) -> Result<Change, String> {
        let damaged = |reason: &str| format!("{reason}: the key {}", key.escape_ascii());
        let (revision, is_deletion) =
            decode_revision(key).ok_or_else(|| damaged("invalid revision"))?;
        let record = KeyValue::decode(value.clone());
        let record = record.map_err(|_| damaged("invalid key-value record"))?;
        Ok(Change { revision, is_deletion, key: record.key, row: (key.clone(), value.clone()) })
    }
}

/// Iterates over all changes in a database.
pub(crate) fn changes(database: &Database) -> impl Iterator<Item = Result<Change, Error>> + '_ {
    database.rows(Table::Key).map(|row| change(database, &row?))
}

/// The last change in a database. It is found without reading the others.
pub(crate) fn last_change(database: &Database) -> Result<Option<Change>, Error> {
    database.last_row(Table::Key).map(|row| change(database, &row?)).transpose()
}

fn change(database: &Database, (key, value): &(Bytes, Bytes)) -> Result<Change, Error> {
    Change::decode(key, value).map_err(|reason| Error::data(database.path(), reason))
}

/// The oldest readable revision; `None` if there was no compaction. A scheduled compaction counts
/// even if it was interrupted.
pub(crate) fn compact_revision(database: &Database) -> Result<Option<i64>, Error> {
    let finished = compaction(database, FINISHED_COMPACTION)?;
    let scheduled = compaction(database, SCHEDULED_COMPACTION)?.filter(|main| *main > 0);
    Ok(finished.max(scheduled))
}

fn compaction(database: &Database, name: &'static [u8]) -> Result<Option<i64>, Error> {
    let Some(value) = database.get(Table::Meta, name)? else { return Ok(None) };
    let revision = decode_revision(&value).map(|((main, _), _)| main);
    let name = name.escape_ascii();
    revision
        .map(Some)
        .ok_or_else(|| Error::data(database.path(), format!("{name} is not a revision")))
}

/// A main revision as it is stored.
pub(crate) fn encode_revision(main: i64) -> Vec<u8> {
    let mut bytes = main.to_be_bytes().to_vec();
    bytes.push(SEPARATOR);
    bytes.extend(0_i64.to_be_bytes());
    bytes
}

fn decode_revision(bytes: &[u8]) -> Option<(Revision, bool)> {
    let (revision, mark) = bytes.split_at_checked(REVISION_BYTES)?;
    let (main, rest) = revision.split_first_chunk()?;
    let (separator, sub) = rest.split_first()?;
    let is_deletion = mark == [TOMBSTONE];
    let is_valid = *separator == SEPARATOR && (mark.is_empty() || is_deletion);
    let revision = (i64::from_be_bytes(*main), i64::from_be_bytes(sub.try_into().ok()?));
    is_valid.then_some((revision, is_deletion))
}
