//! Reads key-values without their values from the index, so that no record is read from storage.

use std::sync::Arc;

use crate::index::KeyState;
use crate::read::cursor::Cursor;
use crate::store::Store;
use crate::{Error, record};

/// The keys of a range that are not read yet, in key order.
#[derive(Debug, Clone)]
pub(crate) struct IndexedKeys {
    pub(crate) store: Arc<Store>,
    pub(crate) cursor: Cursor,
}

impl IndexedKeys {
    /// Passes the next `limit` keys to `take`, each as a record without a value.
    ///
    /// # Errors
    /// `Compacted` if the revision of the cursor was compacted meanwhile.
    pub(crate) fn read(&mut self, limit: usize, mut take: impl FnMut(&[u8])) -> Result<(), Error> {
        let (mut read, mut encoded) = (0, Vec::new());
        while !self.cursor.is_done() && read < limit {
            self.cursor.step(&self.store, limit - read, |key, state| {
                let KeyState { revision, create_revision, version, .. } = state;
                encoded.clear();
                let main = revision.main;
                record::encode_without_value(key, create_revision, main, version, &mut encoded);
                take(&encoded);
                read += 1;
            })?;
        }
        Ok(())
    }
}
