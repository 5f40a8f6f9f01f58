//! A map of values that exist for as long as somebody uses them.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

type Entries<K, V> = Mutex<HashMap<K, Weak<Shared<K, V>>>>;

/// Gives all who ask with equal keys the same value.
pub(crate) struct SharedMap<K: Hash + Eq, V>(Arc<Entries<K, V>>);

/// An entry. It leaves the map when it is dropped.
pub(crate) struct Shared<K: Hash + Eq, V> {
    key: K,
    pub(crate) value: V,
    entries: Arc<Entries<K, V>>,
}

impl<K: Hash + Eq + Clone, V> SharedMap<K, V> {
    pub(crate) fn new() -> SharedMap<K, V> {
        SharedMap(Arc::default())
    }

    /// Makes the key free for a new value, unless it has one already. The users of this one keep it.
    pub(crate) fn forget(&self, shared: &Arc<Shared<K, V>>) {
        let mut entries = self.0.lock();
        if entries.get(&shared.key).is_some_and(|entry| entry.as_ptr() == Arc::as_ptr(shared)) {
            entries.remove(&shared.key);
        }
    }

    pub(crate) fn get_or_make(&self, key: &K, make: impl FnOnce() -> V) -> Arc<Shared<K, V>> {
        let mut entries = self.0.lock();
        entries.get(key).and_then(Weak::upgrade).unwrap_or_else(|| {
            let shared =
                Arc::new(Shared { key: key.clone(), value: make(), entries: self.0.clone() });
            entries.insert(key.clone(), Arc::downgrade(&shared));
            shared
        })
    }
}

impl<K: Hash + Eq, V> Drop for Shared<K, V> {
    fn drop(&mut self) {
        let mut entries = self.entries.lock();
        // A new value may have taken the key already.
        if entries.get(&self.key).is_some_and(|entry| entry.strong_count() == 0) {
            entries.remove(&self.key);
        }
    }
}
