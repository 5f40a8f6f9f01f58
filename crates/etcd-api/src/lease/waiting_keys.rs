//! The keys with which callers of this member wait for locks and elections.
//!
//! Several calls may wait with one key: a client that had no response in time tries again with the
//! same lease. The key is deleted when the last of them has gone. A call that comes during the
//! delete waits for its end, since it must not rely on a key that disappears.
//!
//! The client may also try again on another member. So a key is deleted only at the mod revision of
//! the last write for calls of this member.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The keys with which callers of this member wait.
#[derive(Default)]
pub(crate) struct WaitingKeys {
    keys: Mutex<HashMap<Bytes, WaitingKey>>,
    /// Notified after each delete.
    deleted: Notify,
}

#[derive(Debug, Default)]
struct WaitingKey {
    calls: usize,
    /// The mod revision at which the key has to be deleted; `None` if this member has not written
    /// it.
    mod_revision: Option<i64>,
    /// The client knows that it has the lock, or leads, and deletes the key itself.
    is_kept: bool,
    is_being_deleted: bool,
}

impl WaitingKeys {
    /// Adds a call that waits with this key. If the key is being deleted, this waits until that is
    /// done.
    pub(crate) async fn add_call(&self, key: &Bytes) {
        loop {
            let deleted = self.deleted.notified();
            if self.try_add_call(key) {
                return;
            }
            deleted.await;
        }
    }

    fn try_add_call(&self, key: &Bytes) -> bool {
        let mut keys = self.keys.lock();
        let waiting = keys.entry(key.clone()).or_default();
        if !waiting.is_being_deleted {
            waiting.calls += 1;
        }
        !waiting.is_being_deleted
    }

    /// Records a write of the key. Writes may be recorded in any order.
    pub(crate) fn set_mod_revision(&self, key: &Bytes, revision: i64) {
        if let Some(waiting) = self.keys.lock().get_mut(key) {
            waiting.mod_revision = waiting.mod_revision.max(Some(revision));
        }
    }

    /// Whether this member may delete the key when its callers have gone.
    pub(crate) fn may_delete(&self, key: &Bytes) -> bool {
        self.keys.lock().get(key).is_some_and(|waiting| !waiting.is_kept)
    }

    /// Keeps the key when its callers have gone.
    pub(crate) fn keep(&self, key: &Bytes) {
        if let Some(waiting) = self.keys.lock().get_mut(key) {
            waiting.is_kept = true;
        }
    }

    /// Removes a call. Returns a mod revision if the caller of this function has to delete the key
    /// at that revision, and then to call [`WaitingKeys::deleted`].
    pub(crate) fn remove_call(&self, key: &Bytes) -> Option<i64> {
        let mut keys = self.keys.lock();
        let Entry::Occupied(mut waiting) = keys.entry(key.clone()) else { return None };
        waiting.get_mut().calls -= 1;
        if waiting.get().calls > 0 {
            return None;
        }
        match waiting.get() {
            WaitingKey { is_kept: false, mod_revision: Some(revision), .. } => {
                let revision = *revision;
                waiting.get_mut().is_being_deleted = true;
                Some(revision)
            }
            _ => {
                waiting.remove();
                None
            }
        }
    }

    /// Ends a delete, whether or not the key still had the mod revision.
    pub(crate) fn deleted(&self, key: &Bytes) {
        self.keys.lock().remove(key);
        self.deleted.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    static KEY: Bytes = Bytes::from_static(b"lock/1");

    /// Adds a call. Returns whether that was possible at once.
    fn add_call(keys: &WaitingKeys) -> bool {
        keys.add_call(&KEY).now_or_never().is_some()
    }

    #[test]
    fn a_key_is_deleted_when_its_last_call_has_gone() {
        let keys = WaitingKeys::default();
        assert!(add_call(&keys) && add_call(&keys));
        keys.set_mod_revision(&KEY, 9);
        keys.set_mod_revision(&KEY, 7);
        assert_eq!(keys.remove_call(&KEY), None);
        assert_eq!(keys.remove_call(&KEY), Some(9));
    }

    #[test]
    fn a_key_may_be_deleted_until_it_is_kept_or_deleted() {
        let keys = WaitingKeys::default();
        assert!(!keys.may_delete(&KEY));
        assert!(add_call(&keys) && keys.may_delete(&KEY));
        keys.set_mod_revision(&KEY, 7);
        assert_eq!((keys.remove_call(&KEY), keys.may_delete(&KEY)), (Some(7), true));
        keys.deleted(&KEY);
        assert!(!keys.may_delete(&KEY) && add_call(&keys));
        keys.keep(&KEY);
        assert!(!keys.may_delete(&KEY));
    }

    #[test]
    fn a_key_that_is_kept_or_was_never_written_is_not_deleted() {
        let keys = WaitingKeys::default();
        assert!(add_call(&keys) && add_call(&keys));
        keys.set_mod_revision(&KEY, 7);
        keys.keep(&KEY);
        assert_eq!((keys.remove_call(&KEY), keys.remove_call(&KEY)), (None, None));
        assert!(add_call(&keys));
        assert_eq!(keys.remove_call(&KEY), None, "the earlier write is forgotten");
    }

    #[test]
    fn a_call_that_comes_during_the_delete_waits_for_its_end() {
        let keys = WaitingKeys::default();
        assert!(add_call(&keys));
        keys.set_mod_revision(&KEY, 7);
        assert_eq!(keys.remove_call(&KEY), Some(7));
        let mut next = std::pin::pin!(keys.add_call(&KEY));
        assert!(next.as_mut().now_or_never().is_none());
        keys.deleted(&KEY);
        assert!(next.now_or_never().is_some());
        assert_eq!(keys.remove_call(&KEY), None);
    }
}
