//! Which user owns which lease.

use std::collections::BTreeMap;
use std::sync::Arc;

/// The owners of leases. They are kept beside the leases, so that a lease without one takes no more memory.
#[derive(Debug, Default)]
pub(crate) struct Owners {
    of_leases: BTreeMap<i64, Arc<str>>,
    /// Invariant: how often each name is in `of_leases`, which shares these names. No count is zero.
    counts: BTreeMap<Arc<str>, u64>,
}

impl Owners {
    /// Sets the owner of a lease that has none.
    pub(crate) fn insert(&mut self, id: i64, owner: &str) {
        let known = self.counts.get_key_value(owner).map(|(name, _)| Arc::clone(name));
        let name = known.unwrap_or_else(|| owner.into());
        *self.counts.entry(Arc::clone(&name)).or_default() += 1;
        self.of_leases.insert(id, name);
    }

    pub(crate) fn remove(&mut self, id: i64) {
        let Some(owner) = self.of_leases.remove(&id) else { return };
        let count = self.counts.get_mut(&owner).expect("each owner is counted");
        *count -= 1;
        if *count == 0 {
            self.counts.remove(&owner);
        }
    }

    pub(crate) fn of(&self, id: i64) -> Option<&Arc<str>> {
        self.of_leases.get(&id)
    }

    /// The leases that a user owns, in order.
    pub(crate) fn leases_of(&self, owner: &str) -> Vec<i64> {
        let owned = self.of_leases.iter().filter(|(_, name)| &***name == owner);
        owned.map(|(id, _)| *id).take(self.count(owner) as usize).collect()
    }

    pub(crate) fn count(&self, owner: &str) -> u64 {
        self.counts.get(owner).copied().unwrap_or(0)
    }
}
