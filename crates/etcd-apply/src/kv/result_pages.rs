//! Hands the key-values that a txn or a delete returns to its caller while they are still on disk.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use etcd_mvcc::{FrozenRange, RangeResult, Selection};
use etcd_storage::FrozenRevisions;
use parking_lot::Mutex;

use crate::Error;

/// With more registrations than this, each new one removes the oldest whose caller has gone.
const REGISTRATIONS_MAX: usize = 1024;

/// For each range, put and delete of a txn in the order of execution: what it returns, if anything.
/// Boxed, so that a write that returns nothing takes no room for it.
pub(crate) type Selections = Vec<Option<Box<Selection>>>;
type Slot = Mutex<Option<(Selections, FrozenRevisions)>>;

/// Receives the key-values of one txn or delete. Its reply then has neither previous key-values nor the results
/// of ranges. See [`Views::page_results`](crate::Views::page_results).
#[derive(Debug, Clone, Default)]
pub struct PagedResults(Arc<Slot>);

impl PagedResults {
    /// Takes and measures the results once the command has its reply: one for each range, put and delete
    /// in the order of execution, and `None` for writes without `prev_kv`. May block on storage.
    ///
    /// # Errors
    /// The storage fails.
    pub fn measure(self) -> Result<Vec<Option<Box<RangeResult<FrozenRange>>>>, Error> {
        let Some((selections, rows)) = self.0.lock().take() else { return Ok(Vec::new()) };
        let measure = |selection: Box<Selection>| Ok(Box::new(selection.measure(rows.clone())?));
        selections.into_iter().map(|selection| selection.map(measure).transpose()).collect()
    }

    pub(crate) fn deliver(self, selections: Selections, rows: FrozenRevisions) {
        *self.0.lock() = Some((selections, rows));
    }
}

/// How the caller of a txn takes its key-values.
#[derive(Debug)]
pub(crate) enum Delivery {
    InReply,
    Paged(PagedResults),
    /// The caller wanted pages, and has gone.
    Abandoned,
}

/// The proposals whose results are paged, by id. A registration outlives its caller: a txn that is
/// cancelled just as it is applied must not be read whole.
#[derive(Debug, Default)]
pub(crate) struct PagedProposals(Mutex<BTreeMap<u64, Weak<Slot>>>);

impl PagedProposals {
    pub(crate) fn register(&self, id: u64, results: &PagedResults) {
        let mut slots = self.0.lock();
        if slots.len() >= REGISTRATIONS_MAX
            && let Some((&oldest, _)) = slots.iter().find(|(_, slot)| slot.strong_count() == 0)
        {
            slots.remove(&oldest);
        }
        slots.insert(id, Arc::downgrade(&results.0));
    }

    pub(crate) fn take(&self, id: u64) -> Delivery {
        let Some(slot) = self.0.lock().remove(&id) else { return Delivery::InReply };
        slot.upgrade().map_or(Delivery::Abandoned, |slot| Delivery::Paged(PagedResults(slot)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_oldest_abandoned_registrations_are_forgotten() {
        let (proposals, waiting) = (PagedProposals::default(), PagedResults::default());
        proposals.register(0, &waiting);
        for id in 1..=REGISTRATIONS_MAX as u64 {
            proposals.register(id, &PagedResults::default());
        }
        assert!(matches!(proposals.take(0), Delivery::Paged(_)));
        assert!(matches!(proposals.take(1), Delivery::InReply));
        assert!(matches!(proposals.take(2), Delivery::Abandoned));
    }
}
