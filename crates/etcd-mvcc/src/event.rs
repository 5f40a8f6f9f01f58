//! The event of a change, for watchers.

use bytes::Bytes;

use crate::{Kind, Revision};

/// The change of one key, with its stored record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// Whether it is a put or a delete.
    pub kind: Kind,
    /// The revision of the change. For a delete, `main` is the mod revision of the event that
    /// clients get.
    pub revision: Revision,
    /// The key. It shares the buffer of `record`: copy it to keep it longer.
    pub key: Bytes,
    /// An encoded `mvccpb.KeyValue`. For a delete it has only the key.
    pub record: Bytes,
}
