//! Locks and elections on top of keys and leases, like etcd's package `clientv3/concurrency`.
//!
//! A caller has a key under the name of the lock or election. The keys with this prefix are a queue
//! in the order of their creation, and the owner of the first one has the lock, or leads.
//!
//! - [`client::Client`] makes the requests of a caller inside the member.
//! - [`queue`] puts a caller's key into the queue, and waits until it is the first.
//! - [`key_guard::KeyGuard`] deletes the key if the caller goes away while it waits.
//! - [`election_observer::ElectionObserver`] follows the leaders of an election.

pub(crate) mod requests;
pub(crate) mod peer_service;
pub(crate) mod key_guard;
pub(crate) mod client;
pub(crate) mod queue;
pub(crate) mod election_observer;
pub(crate) mod lock;
pub(crate) mod election;
#[cfg(test)]
mod tests;
