//! Queries of ranges, and their results.

use bytes::Bytes;

use crate::KeyRange;
use crate::fields::Fields;

/// A query of the keys of a range at one revision. It works as a `RangeRequest` of etcd: see
/// [`Reader::range`](crate::Reader::range).
#[derive(Debug, Clone, Default)]
pub struct RangeQuery {
    /// The key, or the start of the range.
    pub key: Bytes,
    /// Empty for a single key, a zero byte for all keys from `key` on, otherwise the exclusive end.
    pub range_end: Bytes,
    /// The main revision to read. Zero and less mean the current one.
    pub revision: i64,
    /// The maximum number of key-values to return. Zero and less mean no limit.
    pub limit: i64,
    /// The direction in which to sort.
    pub sort_order: SortOrder,
    /// The field to sort by.
    pub sort_target: SortTarget,
    /// Which parts of the key-values to return.
    pub content: Content,
    /// The least mod revision to return; zero for any.
    pub min_mod_revision: i64,
    /// The greatest mod revision to return; zero for any.
    pub max_mod_revision: i64,
    /// The least create revision to return; zero for any.
    pub min_create_revision: i64,
    /// The greatest create revision to return; zero for any.
    pub max_create_revision: i64,
}

/// The direction of a sort.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum SortOrder {
    /// Not given: in key order, or ascending if the target is not the key.
    #[default]
    None,
    /// Ascending.
    Ascend,
    /// Descending.
    Descend,
}

/// The field by which key-values are sorted. Equal ones stay in key order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum SortTarget {
    /// The key.
    #[default]
    Key,
    /// The version.
    Version,
    /// The create revision.
    Create,
    /// The mod revision.
    Mod,
    /// The value, compared bytewise.
    Value,
}

/// Which parts of the key-values a result has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Content {
    /// Whole key-values.
    #[default]
    Full,
    /// No values. As in etcd 3.7, leases are missing too, unless the result is sorted by value.
    KeysOnly,
    /// Only the count, which ignores the limit and the bounds.
    CountOnly,
}

/// The result of a [`RangeQuery`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RangeResult<K = Vec<Bytes>> {
    /// Encoded `mvccpb.KeyValue` messages.
    pub kvs: K,
    /// The number of live keys in the whole range, ignoring the limit and the bounds.
    pub count: i64,
    /// Whether there are more key-values than the limit.
    pub more: bool,
    /// The current revision of the store, and not the one that the query names.
    pub revision: i64,
}

/// The key-values of a short or a long result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyValues {
    /// One encoded `mvccpb.KeyValue` per key.
    Records(Vec<Bytes>),
    /// Encoded fields of a response, many per buffer.
    Fields(Fields),
}

impl KeyValues {
    /// The number of key-values.
    pub fn len(&self) -> usize {
        match self {
            KeyValues::Records(records) => records.len(),
            KeyValues::Fields(fields) => fields.keys,
        }
    }

    /// Whether there are no key-values.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl Default for KeyValues {
    fn default() -> KeyValues {
        KeyValues::Records(Vec::new())
    }
}

impl From<RangeResult> for RangeResult<KeyValues> {
    fn from(result: RangeResult) -> RangeResult<KeyValues> {
        let RangeResult { kvs, count, more, revision } = result;
        RangeResult { kvs: KeyValues::Records(kvs), count, more, revision }
    }
}

impl RangeQuery {
    pub(crate) fn range(&self) -> KeyRange {
        KeyRange::new(self.key.clone(), self.range_end.clone())
    }

    /// The maximum number of key-values to return.
    pub(crate) fn limit(&self) -> usize {
        match usize::try_from(self.limit) {
            Ok(0) | Err(_) => usize::MAX,
            Ok(limit) => limit,
        }
    }

    /// Whether the keys are read in key order. If no order is given, this is so for every target.
    pub(crate) fn is_default_order(&self) -> bool {
        match self.sort_order {
            SortOrder::None => true,
            SortOrder::Ascend => self.sort_target == SortTarget::Key,
            SortOrder::Descend => false,
        }
    }

    pub(crate) fn is_bounded(&self) -> bool {
        self.min_mod_revision != 0
            || self.max_mod_revision != 0
            || self.min_create_revision != 0
            || self.max_create_revision != 0
    }

    /// Whether the result is the first keys of the range in key order, so that nothing has to be
    /// sorted or filtered.
    pub(crate) fn is_plain(&self) -> bool {
        self.is_key_order() && !self.is_bounded()
    }

    pub(crate) fn is_key_order(&self) -> bool {
        self.sort_target == SortTarget::Key && self.is_default_order()
    }

    /// Whether a key with these revisions is within the bounds.
    pub(crate) fn admits(&self, mod_revision: i64, create_revision: i64) -> bool {
        let below = |max: i64, revision: i64| max == 0 || revision <= max;
        let above = |min: i64, revision: i64| min == 0 || revision >= min;
        below(self.max_mod_revision, mod_revision)
            && above(self.min_mod_revision, mod_revision)
            && below(self.max_create_revision, create_revision)
            && above(self.min_create_revision, create_revision)
    }

    /// Whether the index has all that is needed, and no record has to be read.
    pub(crate) fn is_index_only(&self) -> bool {
        self.content == Content::KeysOnly && self.sort_target != SortTarget::Value
    }
}
