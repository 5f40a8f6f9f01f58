//! Finds a state machine that commits changes without [`Applied::save`].
//!
//! Saving the position for it would take a second commit, and a flush may fall between the two. So the state is marked
//! instead, and a start refuses it: the entries since the saved position would be applied twice.

use etcd_storage::{Batch, Storage, Table};

use crate::entry::proposals;
use crate::{Applied, Entry, Error};

/// The key in [`Table::Raft`] of the last index whose changes were committed without their position. It counts only
/// while the saved position is lower.
const UNSAVED: &[u8] = b"unsaved";

/// Checks each batch that a state machine has applied.
#[derive(Default)]
pub(crate) struct SaveCheck {
    has_logged: bool,
}

impl SaveCheck {
    /// Marks the state if `entries` have changed it, but not its position. `commits` is
    /// [`Storage::commit_count`] before they were applied.
    pub(crate) fn after_apply(
        &mut self,
        storage: &Storage,
        commits: u64,
        entries: &[Entry],
        applied: &Applied,
    ) -> Result<(), Error> {
        if applied.is_saved_in(storage)? {
            return Ok(());
        }
        if !std::mem::replace(&mut self.has_logged, true) {
            tracing::error!(
                index = applied.position.index,
                "the state machine has applied entries without committing Applied::save; this member may be unable \
                 to restart and to send snapshots"
            );
        }
        if storage.commit_count() != commits && proposals(entries).next().is_some() {
            let mut batch = Batch::new();
            batch.put(Table::Raft, UNSAVED, &applied.position.index.to_be_bytes());
            storage.commit(batch)?;
        }
        Ok(())
    }
}

/// Refuses a state that has the changes of entries after its position.
pub(crate) fn check(storage: &Storage, applied: &Applied) -> Result<(), Error> {
    let row = storage.get(Table::Raft, UNSAVED)?;
    let changed = row.and_then(|row| row.first_chunk().copied()).map_or(0, u64::from_be_bytes);
    let saved = applied.position.index;
    if changed > saved {
        return Err(Error::Damaged(format!(
            "the state has the changes of the entries up to {changed}, but the position {saved}, so commands would be \
             applied twice: call Applied::save in each StateMachine::apply, and move the state's directory aside. \
             Do not delete it: the log can replace it only if it has not been purged"
        )));
    }
    Ok(())
}
