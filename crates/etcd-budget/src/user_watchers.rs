//! Counts the watchers of each user, and limits them.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;

/// The watchers at one member. Clones share the counts.
#[derive(Debug, Clone, Default)]
pub struct UserWatchers(Arc<Mutex<Counts>>);

#[derive(Debug, Default)]
struct Counts {
    limits: BTreeMap<String, u64>,
    /// Only of users who have a watcher.
    open: HashMap<String, u64>,
}

impl UserWatchers {
    /// Replaces the limits. Watchers beyond a lower one stay.
    pub fn set_limits(&self, limits: BTreeMap<String, u64>) {
        self.0.lock().limits = limits;
    }

    /// How many watchers a user has.
    pub fn of(&self, user: &str) -> u64 {
        self.0.lock().open.get(user).copied().unwrap_or(0)
    }

    /// The share of one stream, which has no watcher yet. Those of clients without a name do not count.
    pub fn share(&self, user: &str) -> WatcherShare {
        WatcherShare { all: self.clone(), user: user.to_owned(), held: 0 }
    }
}

/// The watchers of one stream, which count for its user until this is dropped.
#[derive(Debug)]
pub struct WatcherShare {
    all: UserWatchers,
    user: String,
    held: u64,
}

impl WatcherShare {
    /// Whether the user has reached its limit.
    pub fn is_full(&self) -> bool {
        let Counts { limits, open } = &*self.all.0.lock();
        limits.get(&self.user).is_some_and(|limit| open.get(&self.user) >= Some(limit))
    }

    /// Counts one more watcher.
    ///
    /// # Errors
    /// The user's limit, if that is reached.
    pub fn add(&mut self) -> Result<(), u64> {
        if self.user.is_empty() {
            return Ok(());
        }
        let Counts { limits, open } = &mut *self.all.0.lock();
        match (open.get_mut(&self.user), limits.get(&self.user)) {
            (Some(open), Some(limit)) if *open >= *limit => return Err(*limit),
            (Some(open), _) => *open += 1,
            (None, _) => drop(open.insert(self.user.clone(), 1)),
        }
        self.held += 1;
        Ok(())
    }

    /// Stops counting so many watchers.
    pub fn remove(&mut self, count: u64) {
        let count = count.min(self.held);
        if count == 0 {
            return;
        }
        self.held -= count;
        let open = &mut self.all.0.lock().open;
        match open.get_mut(&self.user) {
            Some(left) if *left > count => *left -= count,
            _ => drop(open.remove(&self.user)),
        }
    }
}

impl Drop for WatcherShare {
    fn drop(&mut self) {
        self.remove(self.held);
    }
}
