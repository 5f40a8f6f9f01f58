//! A cursor over the live keys of a range at one revision.

use std::ops::ControlFlow;

use crate::index::KeyState;
use crate::store::Store;
use crate::{Error, KeyRange};

/// The maximum number of keys that one step visits: it locks the index for tens of microseconds.
pub(crate) const STEP_KEYS: usize = 256;

/// A cursor moves in steps, and locks the index only during a step. The store may change between
/// two steps: the cursor still sees its own revision, or fails once that is compacted.
#[derive(Debug, Clone)]
pub(crate) struct Cursor {
    range: KeyRange,
    revision: i64,
    /// The key at which the next step starts; `None` at the end.
    next: Option<Vec<u8>>,
}

impl Cursor {
    pub(crate) fn new(range: KeyRange, revision: i64) -> Cursor {
        let next = Some(range.start().to_vec());
        Cursor { range, revision, next }
    }

    pub(crate) fn revision(&self) -> i64 {
        self.revision
    }

    pub(crate) fn is_done(&self) -> bool {
        self.next.is_none()
    }

    /// Passes the states of the next live keys to `found`, in as many steps as `limit` keys take.
    pub(crate) fn advance(
        &mut self,
        store: &Store,
        mut limit: usize,
        mut found: impl FnMut(KeyState),
    ) -> Result<(), Error> {
        while !self.is_done() && limit > 0 {
            self.step(store, limit, |_, state| {
                limit -= 1;
                found(state);
            })?;
        }
        Ok(())
    }

    /// Passes the next live keys to `found`, at most `limit` of them. A step may find none although
    /// there are more.
    pub(crate) fn step(
        &mut self,
        store: &Store,
        limit: usize,
        mut found: impl FnMut(&[u8], KeyState),
    ) -> Result<(), Error> {
        self.step_filtered(store, limit, |key, state| {
            found(key, state);
            true
        })
    }

    /// Like [`Cursor::step`], but only the keys that `accept` returns true for count against `limit`.
    pub(crate) fn step_filtered(
        &mut self,
        store: &Store,
        limit: usize,
        mut accept: impl FnMut(&[u8], KeyState) -> bool,
    ) -> Result<(), Error> {
        let Some(from) = self.next.take() else { return Ok(()) };
        let index = store.index.read();
        // A compaction raises the compact revision before it removes anything from the index.
        store.check_readable(self.revision)?;
        let (mut visited, mut accepted) = (0, 0);
        index.walk(&self.range, &from, |key, history| {
            if visited == STEP_KEYS || accepted == limit {
                self.next = Some(key.to_vec());
                return ControlFlow::Break(());
            }
            visited += 1;
            if let Some(state) = history.at(self.revision) {
                accepted += usize::from(accept(key, state));
            }
            ControlFlow::Continue(())
        });
        Ok(())
    }
}
