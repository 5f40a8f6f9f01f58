//! Adds changes to a commit that other code makes.

use std::cell::RefCell;
use std::sync::Arc;

use super::{Storage, StorageInternals};
use crate::{Batch, Error};

thread_local! {
    /// What the next commit of this thread to that state includes. Other threads commit other changes meanwhile.
    static ATTACHED: RefCell<Option<(Storage, Batch)>> = const { RefCell::new(None) };
}

/// Drops the attached changes, also after a panic.
struct Detach;

impl Drop for Detach {
    fn drop(&mut self) {
        ATTACHED.take();
    }
}

impl StorageInternals<'_> {
    /// Runs `work`, whose first commit on this thread includes the puts of `attached`. If it succeeds without such a
    /// commit, they are committed alone.
    ///
    /// # Errors
    /// That of `work`, or of [`Storage::commit`].
    pub fn commit_with<T, E: From<Error>>(
        &self,
        attached: Batch,
        work: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        ATTACHED.set(Some((Storage::clone(self), attached)));
        let _detach = Detach;
        let result = work()?;
        if let Some(attached) = self.take_attached() {
            self.commit(attached)?;
        }
        Ok(result)
    }
}

impl Storage {
    pub(super) fn take_attached(&self) -> Option<Batch> {
        let is_own = |(to, _): &mut (Storage, Batch)| Arc::ptr_eq(&to.shared, &self.shared);
        ATTACHED.with_borrow_mut(|attached| attached.take_if(is_own)).map(|(_, batch)| batch)
    }
}
