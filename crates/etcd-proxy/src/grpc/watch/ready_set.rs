//! The watchers of one call that may have something to send.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;
use std::task::{Wake, Waker};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Watch ids, each at most once.
#[derive(Default)]
pub(crate) struct ReadySet {
    ids: Mutex<BTreeSet<i64>>,
    added: Notify,
}

struct IdWaker(Arc<ReadySet>, i64);

impl ReadySet {
    /// A waker that adds an id.
    pub(crate) fn waker(self: &Arc<Self>, id: i64) -> Waker {
        Arc::new(IdWaker(self.clone(), id)).into()
    }

    pub(crate) fn add(&self, id: i64) {
        if self.ids.lock().insert(id) {
            self.added.notify_one();
        }
    }

    /// Takes the id that follows `previous` in a circle, so that a busy watcher starves no other.
    /// Cancel safe.
    pub(crate) async fn take_after(&self, previous: i64) -> i64 {
        loop {
            if let Some(id) = self.try_take_after(previous) {
                return id;
            }
            self.added.notified().await;
        }
    }

    fn try_take_after(&self, previous: i64) -> Option<i64> {
        let mut ids = self.ids.lock();
        let id = *ids.range((Bound::Excluded(previous), Bound::Unbounded)).next().or(ids.first())?;
        ids.take(&id)
    }
}

impl Wake for IdWaker {
    fn wake(self: Arc<Self>) {
        self.0.add(self.1);
    }
}
