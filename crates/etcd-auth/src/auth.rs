//! The committed store, for everybody but the applier.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use arc_swap::ArcSwap;
use tokio::sync::Notify;

use crate::{SimpleTokens, Store};

/// The last committed store, and the tokens of this member. It is cheap to clone.
#[derive(Debug, Clone)]
pub struct Auth {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    /// Whether authentication is enabled in `store`. This copy is cheaper to read.
    is_enabled: AtomicBool,
    /// Whether authentication is enabled in `newest`.
    is_enabled_in_newest: AtomicBool,
    /// Whether it is, and `newest` has keyspaces.
    has_keyspaces: AtomicBool,
    store: ArcSwap<Store>,
    /// Invariant: not older than `store`, nor than the keys that readers see.
    newest: ArcSwap<Store>,
    /// How often `store` or `newest` was replaced by one that may lack a right.
    revocations: AtomicU64,
    /// Notified when that has happened to `store`.
    published: Notify,
    tokens: SimpleTokens,
}

impl Auth {
    /// Publishes `store`. There are no tokens yet.
    pub fn new(store: Arc<Store>) -> Auth {
        let shared = Shared {
            is_enabled: AtomicBool::new(store.is_enabled()),
            is_enabled_in_newest: AtomicBool::new(store.is_enabled()),
            has_keyspaces: AtomicBool::new(store.is_enabled() && store.has_keyspaces()),
            store: ArcSwap::new(Arc::clone(&store)),
            newest: ArcSwap::new(store),
            revocations: AtomicU64::new(0),
            published: Notify::new(),
            tokens: SimpleTokens::default(),
        };
        Auth { shared: Arc::new(shared) }
    }

    /// Must be called with a committed store before the keys of the same batch become visible, and
    /// [`Auth::publish`] afterwards. A reader that an older store has permitted, but that has read newer keys,
    /// detects this with [`Auth::newest`].
    pub fn announce(&self, store: &Arc<Store>) {
        if !Arc::ptr_eq(&self.shared.newest.load(), store) {
            let earlier = self.shared.newest.swap(Arc::clone(store));
            self.shared.is_enabled_in_newest.store(store.is_enabled(), Ordering::Relaxed);
            let has_keyspaces = store.is_enabled() && store.has_keyspaces();
            self.shared.has_keyspaces.store(has_keyspaces, Ordering::Relaxed);
            if !store.keeps_rights_of(&earlier) {
                self.shared.revocations.fetch_add(1, Ordering::Release);
            }
        }
    }

    /// Publishes a committed store.
    pub fn publish(&self, store: &Arc<Store>) {
        self.announce(store);
        if !Arc::ptr_eq(&self.shared.store.load(), store) {
            let earlier = self.shared.store.swap(Arc::clone(store));
            self.shared.is_enabled.store(store.is_enabled(), Ordering::Relaxed);
            if !store.keeps_rights_of(&earlier) {
                self.shared.revocations.fetch_add(1, Ordering::Release);
                self.shared.published.notify_waiters();
            }
        }
    }

    /// Publishes a store from a snapshot. This member has not seen the changes that led to it, so only the
    /// tokens of users with an unchanged password stay valid.
    pub fn replace(&self, store: &Arc<Store>) {
        let before = self.store();
        if store.is_enabled() {
            self.shared.tokens.keep_users(|user| store.has_same_password(&before, user));
        } else {
            self.shared.tokens.clear();
        }
        self.publish(store);
    }

    /// Whether authentication is enabled. Each request checks this first, so it must be cheap.
    pub fn is_enabled(&self) -> bool {
        self.shared.is_enabled.load(Ordering::Relaxed)
    }

    /// Whether authentication is enabled in the [newest](Auth::newest) store. To be checked after a read.
    pub fn is_enabled_in_newest(&self) -> bool {
        self.shared.is_enabled_in_newest.load(Ordering::Relaxed)
    }

    /// Whether a request may need a translation: authentication is enabled in the [newest](Auth::newest) store, and it has
    /// keyspaces. Each request checks this, so it must be cheap.
    pub fn has_keyspaces(&self) -> bool {
        self.shared.has_keyspaces.load(Ordering::Relaxed)
    }

    /// The published store, by which requests are permitted.
    pub fn store(&self) -> Arc<Store> {
        self.shared.store.load_full()
    }

    /// The newest committed store. No reader sees keys that were committed after it, so it decides whether a
    /// client may get what was read.
    pub fn newest(&self) -> Arc<Store> {
        self.shared.newest.load_full()
    }

    /// A number that changes whenever somebody may have lost a right or its password. A stream compares it before each
    /// response, and checks its permissions again if it differs.
    pub fn revocations(&self) -> u64 {
        self.shared.revocations.load(Ordering::Acquire)
    }

    /// Completes once [`Auth::revocations`] differs from `seen`; at the latest when that change is published.
    pub async fn revoked_since(&self, seen: u64) {
        let published = self.shared.published.notified();
        if self.revocations() == seen {
            published.await;
        }
    }

    /// The simple tokens.
    pub fn tokens(&self) -> &SimpleTokens {
        &self.shared.tokens
    }
}
