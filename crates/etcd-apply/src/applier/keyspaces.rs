//! Executes the changes of keyspaces, and the compactions of their users.

use std::collections::BTreeSet;
use std::sync::Arc;

use etcd_auth::Refusal::KeyspaceRule;
use etcd_auth::{Identity, Store, lease_owner};
use etcd_lease::MAX_TTL_SECONDS;
use etcd_namespace::Fence;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::tenant_keyspace_request::Action;
use etcd_proto::etcdserverpb::{
    KeyspaceLeases, KeyspaceUser, TenantKeyspaceRequest, TenantKeyspaceResponse, TxnRequest,
};
use etcd_storage::{Batch, Storage};

use super::Applier;
use crate::kv::range;
use crate::tenants::record::{is_upgraded, load_limits};
use crate::{Error, Refusal};

/// The most leases that one command grants.
const MAX_LEASES: usize = 1000;
/// A bump leaves half of all revisions for later writes.
const MAX_BUMPED_REVISION: i64 = i64::MAX / 2;

/// Loads users, roles and keyspaces. Keyspaces are part of the rules 1, which a restore by release 0.2.0 turns off.
pub(super) fn load_auth(storage: &Storage) -> Result<Arc<Store>, Error> {
    let mut store = Store::open(storage)?;
    if store.has_keyspaces() && !is_upgraded(&load_limits(storage)?) {
        store.suspend_keyspaces();
    }
    Ok(Arc::new(store))
}

impl Applier {
    pub(super) fn change_keyspace(
        &mut self,
        TenantKeyspaceRequest { prefix, action }: TenantKeyspaceRequest,
        batch: &mut Batch,
    ) -> Result<TenantKeyspaceResponse, Error> {
        if !self.auth.is_enabled() {
            return Err(KeyspaceRule("keyspaces need authentication").into());
        }
        if !self.quotas.is_upgraded() {
            return Err(KeyspaceRule("keyspaces need the new rules of tenants").into());
        }
        match action {
            Some(Action::Assign(user)) => self.assign(&prefix, &user, batch)?,
            Some(Action::Close(closure)) => {
                let (revision, id) = (self.writer.revision(), self.proposal_id);
                self.auth_mut().close_keyspace(&prefix, closure, revision, id, batch)?;
            }
            Some(Action::OpenEpoch(epoch)) => self.open_keyspace(&prefix, epoch, batch)?,
            Some(Action::Remove(true)) => self.remove_keyspace(&prefix, batch)?,
            Some(Action::Grant(grant)) => self.grant_leases(&prefix, &grant, batch)?,
            Some(Action::BumpRevision(revision)) => self.bump(revision, batch)?,
            Some(Action::Remove(false)) | None => {
                return Err(KeyspaceRule("the change of the keyspace has no action").into());
            }
        }
        let header = range::header(self.writer.revision());
        Ok(TenantKeyspaceResponse { header, keyspace: self.auth.keyspace(&prefix).cloned() })
    }

    /// The compaction of a user with a keyspace. It is refused as a real one, but discards nothing.
    pub(super) fn raise_floor(
        &mut self,
        caller: &Identity,
        revision: i64,
        batch: &mut Batch,
    ) -> Result<(), Refusal> {
        if revision <= self.auth.floor(caller).max(self.writer.compact_revision()) {
            return Err(Refusal::Compacted);
        }
        if revision > self.writer.revision() {
            return Err(Refusal::FutureRevision);
        }
        self.auth_mut().set_floor(&caller.keyspace, revision, batch);
        Ok(())
    }

    /// Refuses a txn of a restore whose closure has ended. Otherwise it removes the fence, which as an ordinary comparison
    /// never holds. A proxy may have nested the txn in one of its own.
    pub(super) fn pass_fences(&self, txn: &mut TxnRequest) -> Result<(), Refusal> {
        if let Some(Fence { prefix, epoch }) = txn.compare.last().and_then(Fence::of) {
            self.auth.check_closure(prefix, epoch)?;
            txn.compare.pop();
        }
        txn.success.iter_mut().try_for_each(|operation| match &mut operation.request {
            Some(Request::RequestTxn(nested)) => self.pass_fences(nested),
            _ => Ok(()),
        })
    }

    pub(super) fn auth_mut(&mut self) -> &mut Store {
        Arc::make_mut(&mut self.auth)
    }

    fn assign(
        &mut self,
        prefix: &str,
        user: &KeyspaceUser,
        batch: &mut Batch,
    ) -> Result<(), Refusal> {
        let current = self.auth.keyspace_of(&user.name).unwrap_or_default();
        if current != user.previous_prefix && current != prefix {
            return Err(Refusal::LimitsChanged);
        }
        let (revision, id) = (self.writer.revision(), self.proposal_id);
        Ok(self.auth_mut().assign_keyspace(&user.name, prefix, revision, id, batch)?)
    }

    /// The restore has moved all keys to new leases. Revoking the old ones makes the renewals of their holders fail.
    fn open_keyspace(&mut self, prefix: &str, epoch: u64, batch: &mut Batch) -> Result<(), Error> {
        let was_open = self.auth.keyspace(prefix).is_some_and(|it| it.is_open);
        let revision = self.writer.revision();
        self.auth_mut().open_keyspace(prefix, epoch, revision, batch)?;
        if was_open { Ok(()) } else { self.revoke_leases_without_keys(prefix, batch) }
    }

    /// The next tenant of the prefix gets none of the leases.
    fn remove_keyspace(&mut self, prefix: &str, batch: &mut Batch) -> Result<(), Error> {
        self.auth_mut().remove_keyspace(prefix, batch)?;
        self.revoke_leases_without_keys(prefix, batch)?;
        self.leases.disown_all(&lease_owner(prefix), batch);
        Ok(())
    }

    fn revoke_leases_without_keys(&mut self, prefix: &str, batch: &mut Batch) -> Result<(), Error> {
        for id in self.views.lessor.ids_owned_by(&lease_owner(prefix)) {
            if self.views.lessor.first_key_from(id, b"").is_none() {
                self.leases.revoke(id, batch)?;
            }
        }
        Ok(())
    }

    /// Grants all leases or none. Those that the keyspace has already are skipped, so the command can be repeated.
    fn grant_leases(
        &mut self,
        prefix: &str,
        KeyspaceLeases { leases, epoch }: &KeyspaceLeases,
        batch: &mut Batch,
    ) -> Result<(), Error> {
        self.auth.check_closure(prefix, *epoch)?;
        if leases.len() > MAX_LEASES {
            return Err(KeyspaceRule("one call can grant at most 1,000 leases").into());
        }
        let owner = lease_owner(prefix);
        let is_own = |id| self.views.lessor.owner(id).is_some_and(|it| *it == *owner);
        let missing = Vec::from_iter(leases.iter().filter(|lease| !is_own(lease.id)));
        let mut ids = BTreeSet::new();
        for lease in &missing {
            if lease.id == 0 {
                return Err(Refusal::LeaseNotFound.into());
            }
            if lease.ttl > MAX_TTL_SECONDS {
                return Err(Refusal::LeaseTtlTooLarge.into());
            }
            if self.leases.contains(lease.id) || !ids.insert(lease.id) {
                return Err(Refusal::LeaseExists.into());
            }
        }
        for lease in missing {
            self.leases.grant_to(Some(&owner), lease.id, lease.ttl, batch)?;
        }
        Ok(())
    }

    /// Raises the revision, and compacts up to it. It takes no write back, so all leases keep their ids.
    fn bump(&mut self, revision: i64, batch: &mut Batch) -> Result<(), Error> {
        if revision > MAX_BUMPED_REVISION {
            return Err(KeyspaceRule("the revision is too high for a bump").into());
        }
        if revision <= self.writer.revision() {
            return Ok(());
        }
        tracing::info!(from = self.writer.revision(), revision, "bumped the revision");
        self.writer.bump(revision, batch)?;
        self.authors.compact(revision, &self.storage, batch)?;
        // The hub takes only consecutive revisions. Without the earlier ones it sends its watchers to the history, which
        // tells them of the compaction.
        self.events = self.views.hub.event_batch();
        Ok(())
    }
}
