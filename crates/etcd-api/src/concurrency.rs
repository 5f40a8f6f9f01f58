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

use std::sync::Arc;

use self::client::LocalServices;
use self::client::WRITE_TIMEOUT;
use self::election::ElectionService;
use self::key_guard::KeyCleaner;
use self::lock::LockService;
use self::peer_service::WaitingKeysService;
use crate::Leases;
use crate::components::Components;
use crate::kv::{KvReads, KvWrites};
use crate::lease::LeaseServices;

/// The services of locks and elections.
pub(crate) struct ConcurrencyServices {
    pub(crate) lock: Arc<LockService>,
    pub(crate) election: Arc<ElectionService>,
    pub(crate) peer_service: Arc<WaitingKeysService>,
}

impl ConcurrencyServices {
    pub(crate) fn new(
        member: &Components,
        (reads, writes): (&KvReads, &KvWrites),
        lease: &LeaseServices,
        leases: &Leases,
    ) -> ConcurrencyServices {
        let peer_service = Arc::new(WaitingKeysService {
            views: member.views.clone(),
            member_id: member.member_id,
            leases: leases.clone(),
            waiting_keys: leases.waiting_keys().clone(),
            leader_link: member.leader_link.clone(),
        });
        let key_cleaner = Arc::new(KeyCleaner {
            views: member.views.clone(),
            limits: member.limits.clone(),
            leases: leases.clone(),
            waiting_keys: leases.waiting_keys().clone(),
            stopping: member.stopping.clone(),
            proposer: member.proposer.clone(),
        });
        let services = Arc::new(LocalServices {
            views: member.views.clone(),
            limits: member.limits.clone(),
            stopping: member.stopping.clone(),
            headers: member.headers.clone(),
            authorizer: member.authorizer.clone(),
            proposer: member.proposer.clone(),
            deletes: writes.deletes.clone(),
            ranges: reads.ranges.clone(),
            txns: writes.txns.clone(),
            lease_service: lease.service.clone(),
            waiting_keys: peer_service.clone(),
            key_cleaner: key_cleaner.clone(),
            patient_txns: Arc::new(writes.txns.with_timeout(WRITE_TIMEOUT)),
        });
        let lock = Arc::new(LockService { services: services.clone() });
        let election = Arc::new(ElectionService { services: services.clone() });
        ConcurrencyServices { lock, election, peer_service }
    }
}
