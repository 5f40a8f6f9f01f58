//! What damage has cost a store: current values, or only its history.

use bytes::Bytes;

use super::Mvcc;
use crate::record::lost::{self, NAMED_KEYS_MAX};
use crate::{Error, Revision};

/// The numbers of the values that are known to be lost.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LostValues {
    /// Values that keys have now, or may have. They must be put again.
    pub current: usize,
    /// Values whose keys were put or deleted since. A compaction removes them.
    pub superseded: usize,
}

struct LostValue {
    key: Bytes,
    revision: Revision,
    is_superseded: bool,
}

impl Mvcc {
    /// The known damage of the storage. The error names the first few lost values, each with its
    /// remedy. Current values come first.
    pub fn damage(&self) -> Option<Error> {
        let damage = self.store.storage().damage()?.into();
        let mut values =
            Vec::from_iter(self.classify(self.store.storage().internals().lost_rows()));
        values.sort_by_key(|value| value.is_superseded);
        Some(lost::with_remarks(damage, values.iter().take(NAMED_KEYS_MAX).map(LostValue::advice)))
    }

    /// Counts the lost values. Damage may also cost rows that nobody can name or count.
    pub fn lost_values(&self) -> LostValues {
        let rows = self.store.storage().internals().lost_rows();
        let all = rows.len();
        let superseded = self.classify(rows).filter(|value| value.is_superseded).count();
        LostValues { current: all - superseded, superseded }
    }

    fn classify(&self, rows: Vec<etcd_storage::LostRow>) -> impl Iterator<Item = LostValue> {
        lost::records(rows).map(|(row, key)| LostValue {
            is_superseded: self.is_superseded(&key, row.revision),
            revision: row.revision,
            key,
        })
    }

    /// Whether the key was put or deleted after `revision`. Returns false if the index does not
    /// know the key, because damage may have garbled it.
    fn is_superseded(&self, key: &[u8], revision: Revision) -> bool {
        let reader = self.reader();
        let was_live =
            |at: i64| matches!(reader.state_at(key, at.max(self.compact_revision())), Ok(Some(_)));
        match reader.state(key) {
            Ok(Some(state)) => state.revision > revision,
            // The row is a put before the deletion, or the deletion itself.
            Ok(None) => was_live(revision.main) || was_live(revision.main - 1),
            Err(_) => false,
        }
    }
}

impl LostValue {
    fn advice(&self) -> String {
        let value = lost::value_name(&self.key, self.revision);
        match self.is_superseded {
            true => format!(
                "{value} is lost, but the key has changed since, so do not put it again: a compaction alone repairs this"
            ),
            false => format!("{value} is lost; a put of that key and a compaction repair this"),
        }
    }
}
