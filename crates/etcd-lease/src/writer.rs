//! The only writer of the leases.

use std::sync::Arc;

use bytes::Bytes;
use etcd_storage::{Batch, Storage};

use crate::shared::Shared;
use crate::state::{Lease, State};
use crate::{Error, MAX_TTL_SECONDS, row};

/// The handle for the applier. There is one for each storage.
///
/// Its changes are replicated, so they depend only on earlier changes, and not on the clock. They
/// are visible at once, and their rows are added to a [`Batch`] of the caller.
#[derive(Debug)]
pub struct LeaseWriter {
    shared: Arc<Shared>,
}

impl LeaseWriter {
    pub(crate) fn new(shared: Arc<Shared>) -> LeaseWriter {
        LeaseWriter { shared }
    }

    /// Whether a lease exists.
    pub fn contains(&self, id: i64) -> bool {
        self.shared.state.lock().leases.contains_key(&id)
    }

    /// Sets the raft term of the entries whose changes follow.
    pub fn enter_term(&mut self, term: u64) {
        self.shared.state.lock().enter_term(term);
    }

    /// Grants a lease. Any id but zero is allowed. The caller must have applied the minimum time to
    /// live, which depends on the configuration of the member that got the request.
    ///
    /// # Errors
    /// `NotFound` for the id zero, `TtlTooLarge` or `Exists`. Nothing was changed then.
    pub fn grant(&mut self, id: i64, ttl_seconds: i64, batch: &mut Batch) -> Result<(), Error> {
        self.grant_to(None, id, ttl_seconds, batch)
    }

    /// Like [`LeaseWriter::grant`], and records the owner of the lease. Its name must not be empty.
    ///
    /// # Errors
    /// As [`LeaseWriter::grant`].
    pub fn grant_to(
        &mut self,
        owner: Option<&str>,
        id: i64,
        ttl_seconds: i64,
        batch: &mut Batch,
    ) -> Result<(), Error> {
        if id == 0 {
            return Err(Error::NotFound);
        }
        if ttl_seconds > MAX_TTL_SECONDS {
            return Err(Error::TtlTooLarge);
        }
        let mut state = self.shared.state.lock();
        if state.leases.contains_key(&id) {
            return Err(Error::Exists);
        }
        if let Some(owner) = owner {
            state.owners.insert(id, owner);
        }
        let lease = Lease::loaded(ttl_seconds, 0);
        row::put(batch, id, &lease, &state.owners);
        state.leases.insert(id, lease);
        let now = self.shared.clock.now();
        state.refresh(id, now);
        state.schedule_checkpoint(id, now);
        self.shared.metrics.granted.increment();
        self.shared.metrics.ttls.record(u64::try_from(ttl_seconds).unwrap_or(0));
        Ok(())
    }

    /// Revokes a lease, and returns its keys in order. The caller must delete them.
    ///
    /// # Errors
    /// `NotFound`.
    pub fn revoke(&mut self, id: i64, batch: &mut Batch) -> Result<Vec<Bytes>, Error> {
        let keys = self.shared.state.lock().remove(id).ok_or(Error::NotFound)?;
        row::delete(batch, id);
        self.shared.metrics.revoked.increment();
        Ok(keys.into_vec())
    }

    /// Stores the remaining time to live of a lease for the next leader; zero means the full TTL.
    /// Has no effect if the lease does not exist.
    pub fn checkpoint(&mut self, id: i64, remaining_seconds: i64, batch: &mut Batch) {
        let state = &mut *self.shared.state.lock();
        let Some(lease) = state.leases.get_mut(&id) else { return };
        lease.remaining_seconds = remaining_seconds;
        lease.has_pending_checkpoint = false;
        row::put(batch, id, lease, &state.owners);
        state.schedule_checkpoint(id, self.shared.clock.now());
    }

    /// Forgets the owner of a lease, so that the [checkpoint](LeaseWriter::checkpoint) that must follow stores none.
    pub fn forget_owner(&mut self, id: i64) {
        self.shared.state.lock().owners.remove(id);
    }

    /// Leaves all leases of a user without an owner.
    pub fn disown_all(&mut self, owner: &str, batch: &mut Batch) {
        let owned = self.shared.state.lock().owners.leases_of(owner);
        for id in owned {
            let state = &mut *self.shared.state.lock();
            state.owners.remove(id);
            if let Some(lease) = state.leases.get(&id) {
                row::put(batch, id, lease, &state.owners);
            }
        }
    }

    /// Attaches a key to a lease. Has no effect if the lease does not exist.
    pub fn attach(&mut self, id: i64, key: &[u8]) {
        if let Some(lease) = self.shared.state.lock().leases.get_mut(&id) {
            lease.keys.insert(key);
        }
    }

    /// Detaches a key from a lease.
    pub fn detach(&mut self, id: i64, key: &[u8]) {
        if let Some(lease) = self.shared.state.lock().leases.get_mut(&id) {
            lease.keys.remove(key);
        }
    }

    /// Loads all leases again after a snapshot has replaced the contents of the storage. `leased`
    /// are the live keys with their leases. No lease expires until this member is
    /// [promoted](crate::Lessor::promote).
    ///
    /// # Errors
    /// `Damaged` or `Storage`. Nothing was changed then.
    pub fn reload(
        &mut self,
        storage: &Storage,
        leased: impl IntoIterator<Item = (Bytes, i64)>,
    ) -> Result<(), Error> {
        let (mut leases, owners) = row::load(storage)?;
        for (key, id) in leased {
            if let Some(lease) = leases.get_mut(&id) {
                lease.keys.insert(&key);
            }
        }
        let mut state = self.shared.state.lock();
        let replaced = std::mem::take(&mut *state);
        // The epoch is incremented, so that expiries of the old leases are not used.
        *state = State::reloaded(leases, owners, &replaced);
        drop(state);
        drop(replaced);
        Ok(())
    }
}
