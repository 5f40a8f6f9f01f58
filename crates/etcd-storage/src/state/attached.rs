//! Adds changes to a commit that other code makes.

use std::cell::RefCell;
use std::sync::Arc;

use super::{Storage, StorageInternals};
use crate::{Batch, Error};

thread_local! {
    /// What the next commit of this thread to that state includes; `None` once it has. Other threads commit
    /// other changes meanwhile.
    static ATTACHED: RefCell<Option<(Storage, Option<Batch>)>> = const { RefCell::new(None) };
}

/// Drops the attached changes, also after a panic.
struct Detach;

impl Drop for Detach {
    fn drop(&mut self) {
        ATTACHED.take();
    }
}

impl StorageInternals<'_> {
    /// Runs `work`, whose only commit on this thread includes the puts of `attached`. If it succeeds without such a
    /// commit, they are committed alone.
    ///
    /// # Errors
    /// That of `work`, or of [`Storage::commit`].
    pub fn commit_with<T, E: From<Error>>(
        &self,
        attached: Batch,
        work: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        ATTACHED.set(Some((Storage::clone(self), Some(attached))));
        let _detach = Detach;
        let result = work()?;
        if ATTACHED.with_borrow(|attached| matches!(attached, Some((_, Some(_))))) {
            self.commit(Batch::new())?;
        }
        Ok(result)
    }
}

impl Storage {
    /// Fails for a second commit. The first has marked all of the work as done, so a crash would lose this one.
    pub(super) fn take_attached(&self) -> Result<Option<Batch>, &'static str> {
        ATTACHED.with_borrow_mut(|attached| match attached {
            Some((to, batch)) if Arc::ptr_eq(&to.shared, &self.shared) => {
                batch.take().map(Some).ok_or("`apply` must commit all its changes in one batch")
            }
            _ => Ok(None),
        })
    }
}
