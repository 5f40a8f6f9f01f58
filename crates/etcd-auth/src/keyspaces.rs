//! Commands and queries on keyspaces.
//!
//! A user's row names its keyspace, and the keyspace's own row has its state. A restore can take the two from different
//! times, so a keyspace without a row counts as closed: its user must never find an empty store.
//!
//! Ids and epochs are the ids of proposals. Those are in the log, and begin at a random number, so none recurs after a
//! removal, after a restore of the cluster, or in another cluster.

use std::mem;
use std::sync::Arc;

use etcd_proto::authpb::User;
use etcd_proto::etcdserverpb::{Keyspace, KeyspaceClosure};
use etcd_proto::{MAX_KEYSPACE_BYTES, RESTORE_SUPERSEDED};
use etcd_storage::Batch;

use crate::name_map::NameMap;
use crate::{Identity, ROOT, Refusal, Store, rows};

/// How many keyspaces a cluster can have.
pub const MAX_KEYSPACES: usize = 100_000;
/// The floor of a caller that has none, like the compact revision of a store that was never compacted.
pub const NO_FLOOR: i64 = -1;
/// The revision of a store without any history.
const EMPTY_REVISION: i64 = 1;

const AUTHENTICATION_IS_OFF: Refusal = Refusal::KeyspaceRule("keyspaces need authentication");
const USER_IS_ROOT: Refusal = Refusal::KeyspaceRule("the user root cannot have a keyspace");
const USER_HAS_ROLE: Refusal = Refusal::KeyspaceRule("a user with a role cannot have a keyspace");
const INVALID_PREFIX: Refusal =
    Refusal::KeyspaceRule("the prefix of a keyspace must have 1 to 128 bytes, and no NUL");
const NESTED: Refusal =
    Refusal::KeyspaceRule("a keyspace cannot be inside or around another keyspace");
const TOO_MANY: Refusal = Refusal::KeyspaceRule("a cluster can have at most 100,000 keyspaces");
const SUPERSEDED: Refusal = Refusal::KeyspaceRule(RESTORE_SUPERSEDED);
const IN_USE: Refusal = Refusal::KeyspaceRule("a user still has the keyspace");

/// The owner of a keyspace's leases. It starts with NUL, which tells it from the name of a user.
pub fn lease_owner(prefix: &str) -> String {
    format!("\0{prefix}")
}

impl Store {
    /// Whether a keyspace has a row, or a user has a keyspace.
    pub fn has_keyspaces(&self) -> bool {
        !self.keyspaces.is_empty() || !self.keyspace_users.is_empty()
    }

    /// The prefix of a user's keyspace, whose row may be missing.
    pub fn keyspace_of(&self, user: &str) -> Option<&str> {
        self.users.get(user)?.keyspace()
    }

    /// The id of a user's keyspace; zero if it has none.
    pub fn keyspace_id_of(&self, user: &str) -> u64 {
        self.users.get(user).map_or(0, |account| account.row.keyspace_id)
    }

    /// Checks that the closure with this epoch still lasts.
    ///
    /// # Errors
    /// `KeyspaceRule` if the keyspace was opened, closed again or removed since.
    pub fn check_closure(&self, prefix: &str, epoch: u64) -> Result<(), Refusal> {
        let lasts = self.keyspace(prefix).is_some_and(|it| !it.is_open && it.epoch == epoch);
        if lasts { Ok(()) } else { Err(SUPERSEDED) }
    }

    /// The row of a keyspace.
    pub fn keyspace(&self, prefix: &str) -> Option<&Keyspace> {
        self.keyspaces.get(prefix).map(Arc::as_ref)
    }

    /// The rows of all keyspaces, by prefix.
    pub fn keyspaces(&self) -> impl Iterator<Item = &Keyspace> {
        self.keyspaces.values().map(Arc::as_ref)
    }

    /// The compact revision of a caller's keyspace; -1 if it has none.
    pub fn floor(&self, caller: &Identity) -> i64 {
        self.keyspace(&caller.keyspace).map_or(NO_FLOOR, |keyspace| keyspace.floor)
    }

    /// Checks that a request was translated for the keyspace that its user has now, and that this is open. An
    /// untranslated request passes if its user has no keyspace, or authentication is disabled.
    ///
    /// # Errors
    /// `PermissionDenied` if the user of a translated request was deleted, `KeyspaceChanged`, `KeyspaceClosed`.
    pub fn check_keyspace(&self, caller: &Identity) -> Result<(), Refusal> {
        if caller.keyspace.is_empty() {
            let is_possible = self.is_enabled && !self.keyspace_users.is_empty();
            let has_keyspace = is_possible && self.keyspace_of(&caller.user).is_some();
            return if has_keyspace { Err(Refusal::KeyspaceChanged) } else { Ok(()) };
        }
        let account = self.users.get(&caller.user).ok_or(Refusal::PermissionDenied)?;
        if account.row.keyspace != caller.keyspace {
            return Err(Refusal::KeyspaceChanged);
        }
        match self.keyspace(&caller.keyspace) {
            Some(keyspace) if keyspace.is_open => Ok(()),
            _ => Err(Refusal::KeyspaceClosed),
        }
    }

    /// Gives a user a keyspace, or takes it away if `prefix` is empty. A missing row is created open, with the
    /// store's `revision` as its floor, which hides the history of an earlier tenant. An existing one keeps its state.
    ///
    /// # Errors
    /// `UserNotFound`; `KeyspaceRule` without authentication, for `root`, for a user with a role, and for a new keyspace
    /// that is invalid, nested or one too many.
    pub fn assign_keyspace(
        &mut self,
        user: &str,
        prefix: &str,
        revision: i64,
        proposal_id: u64,
        batch: &mut Batch,
    ) -> Result<(), Refusal> {
        self.check_keyspaces_are_possible()?;
        let row = &self.account(user)?.row;
        let is_assignment = !prefix.is_empty();
        if is_assignment && user == ROOT {
            return Err(USER_IS_ROOT);
        }
        if is_assignment && !row.roles.is_empty() {
            return Err(USER_HAS_ROLE);
        }
        let is_new = is_assignment && !self.keyspaces.contains_key(prefix);
        if !is_new && row.keyspace == prefix {
            return Ok(());
        }
        let id = if is_assignment { self.keyspace_id(prefix).unwrap_or(proposal_id) } else { 0 };
        let changed = User { keyspace: prefix.to_owned(), keyspace_id: id, ..row.clone() };
        if is_new {
            self.check_new_keyspace(prefix, &row.keyspace)?;
            let keyspace = Keyspace {
                prefix: prefix.to_owned(),
                id,
                epoch: proposal_id,
                is_open: true,
                floor: if revision == EMPTY_REVISION { NO_FLOOR } else { revision },
                create_revision: revision,
                ..Keyspace::default()
            };
            self.put_keyspace(keyspace, batch);
        } else {
            self.reserve_keyspace(prefix, "", batch);
        }
        self.put_user(changed, batch);
        self.note_revocation();
        self.increment_revision(batch);
        Ok(())
    }

    /// Closes a keyspace at the store's `revision` with a new epoch, also if it is closed already. A missing row is
    /// created, and one that is reserved for another user becomes a new keyspace.
    ///
    /// # Errors
    /// `KeyspaceRule` without authentication, for another id than the closure's, and for a new keyspace that is invalid,
    /// nested or one too many.
    pub fn close_keyspace(
        &mut self,
        prefix: &str,
        closure: KeyspaceClosure,
        revision: i64,
        proposal_id: u64,
        batch: &mut Batch,
    ) -> Result<(), Refusal> {
        self.check_keyspaces_are_possible()?;
        let id = self.keyspace_id(prefix);
        if closure.id.is_some_and(|expected| expected != id.unwrap_or(0)) {
            return Err(SUPERSEDED);
        }
        let stored = self.keyspace(prefix);
        if stored.is_none() {
            self.check_new_keyspace(prefix, "")?;
        }
        let has_user = self.keyspace_users.contains_key(prefix);
        let own = stored.filter(|it| has_user || it.reserved_for == closure.user);
        let before = own.cloned().unwrap_or_else(|| Keyspace {
            prefix: prefix.to_owned(),
            id: id.filter(|_| has_user).unwrap_or(proposal_id),
            floor: NO_FLOOR,
            close_revision: revision,
            ..Keyspace::default()
        });
        let closed = Keyspace {
            is_open: false,
            epoch: proposal_id,
            reserved_for: if has_user { String::new() } else { closure.user },
            close_revision: if before.is_open { revision } else { before.close_revision },
            restored_prefix: closure.key_prefix,
            ..before
        };
        self.put_keyspace(closed, batch);
        // This ends the streams of its users. No user changes, so the revision stays, and with it all tokens.
        self.note_revocation();
        Ok(())
    }

    /// Opens a keyspace that was closed at `epoch`, with the store's `revision` as its floor. Has no effect if it is
    /// open at that epoch.
    ///
    /// # Errors
    /// `KeyspaceRule` without authentication, and if the row is missing or has another epoch.
    pub fn open_keyspace(
        &mut self,
        prefix: &str,
        epoch: u64,
        revision: i64,
        batch: &mut Batch,
    ) -> Result<(), Refusal> {
        self.check_keyspaces_are_possible()?;
        let keyspace = self.keyspace(prefix).filter(|it| it.epoch == epoch).ok_or(SUPERSEDED)?;
        if !keyspace.is_open {
            let is_new = keyspace.create_revision == 0;
            let opened = Keyspace {
                is_open: true,
                floor: revision,
                create_revision: if is_new { revision } else { keyspace.create_revision },
                open_revision: revision,
                ..keyspace.clone()
            };
            self.put_keyspace(opened, batch);
        }
        Ok(())
    }

    /// Removes the row of a keyspace. Has no effect if it is missing.
    ///
    /// # Errors
    /// `KeyspaceRule` without authentication, and while a user has the keyspace.
    pub fn remove_keyspace(&mut self, prefix: &str, batch: &mut Batch) -> Result<(), Refusal> {
        self.check_keyspaces_are_possible()?;
        if self.keyspace_users.contains_key(prefix) {
            return Err(IN_USE);
        }
        if self.keyspaces.remove(prefix).is_some() {
            rows::delete_keyspace(batch, prefix);
        }
        Ok(())
    }

    /// Sets the floor of a keyspace that has a row. Tenants compact often, so this leaves the revision, and with it all
    /// tokens and streams, as they are.
    pub fn set_floor(&mut self, prefix: &str, floor: i64, batch: &mut Batch) {
        if let Some(keyspace) = self.keyspace(prefix) {
            self.put_keyspace(Keyspace { floor, ..keyspace.clone() }, batch);
        }
    }

    /// Records whose keys a keyspace without users has. An empty name ends the reservation.
    pub(crate) fn reserve_keyspace(&mut self, prefix: &str, user: &str, batch: &mut Batch) {
        if let Some(keyspace) = self.keyspace(prefix).filter(|it| it.reserved_for != user) {
            self.put_keyspace(
                Keyspace { reserved_for: user.to_owned(), ..keyspace.clone() },
                batch,
            );
        }
    }

    /// Makes the store decide and write as a server without keyspaces does, so that one may run in the same cluster.
    /// A user whose row is written meanwhile loses its keyspace, as it does there. Nothing is stored.
    pub fn suspend_keyspaces(&mut self) {
        self.suspended_keyspaces = mem::take(&mut self.keyspaces);
        for (name, account) in self.users.clone().iter() {
            if let Some(prefix) = account.keyspace() {
                let keyspace = (prefix.to_owned(), account.row.keyspace_id);
                self.suspended_users.insert(name.clone(), keyspace);
                let user = User { keyspace: String::new(), keyspace_id: 0, ..account.row.clone() };
                self.insert_account(name.clone(), user);
            }
        }
    }

    /// Ends [`Store::suspend_keyspaces`]. Has no effect if none are suspended.
    pub fn resume_keyspaces(&mut self) {
        if !self.suspended_keyspaces.is_empty() {
            self.keyspaces = mem::take(&mut self.suspended_keyspaces);
        }
        for (name, (prefix, id)) in mem::take(&mut self.suspended_users).iter() {
            let row = &self.users.get(name).expect("a deleted user is not suspended").row;
            let user = User { keyspace: prefix.clone(), keyspace_id: *id, ..row.clone() };
            self.insert_account(name.clone(), user);
            self.note_revocation();
        }
    }

    fn check_keyspaces_are_possible(&self) -> Result<(), Refusal> {
        if self.is_enabled { Ok(()) } else { Err(AUTHENTICATION_IS_OFF) }
    }

    /// Checks that a row may be created, while one user gives up the keyspace `given_up`, which may be empty.
    fn check_new_keyspace(&self, prefix: &str, given_up: &str) -> Result<(), Refusal> {
        if !(1..=MAX_KEYSPACE_BYTES).contains(&prefix.len()) || prefix.contains('\0') {
            return Err(INVALID_PREFIX);
        }
        let keeps_a_user = |other| other != given_up || self.keyspace_users.get(other) != Some(&1);
        if nesting_with(&self.keyspaces, prefix).next().is_some()
            || nesting_with(&self.keyspace_users, prefix).any(keeps_a_user)
        {
            return Err(NESTED);
        }
        if self.keyspaces.len() < MAX_KEYSPACES { Ok(()) } else { Err(TOO_MANY) }
    }

    fn put_keyspace(&mut self, keyspace: Keyspace, batch: &mut Batch) {
        rows::put_keyspace(batch, &keyspace);
        self.keyspaces.insert(keyspace.prefix.clone(), Arc::new(keyspace));
    }

    /// The id in the row of a keyspace, or in those of its users if that is missing.
    fn keyspace_id(&self, prefix: &str) -> Option<u64> {
        self.keyspace(prefix).map(|keyspace| keyspace.id).or_else(|| {
            self.keyspace_users.get(prefix)?;
            let user = self.users.values().find(|user| user.row.keyspace == prefix)?;
            Some(user.row.keyspace_id)
        })
    }
}

/// The prefixes of a map that are around `prefix` or inside it, without `prefix` itself.
fn nesting_with<'p, T: Clone>(
    prefixes: &'p NameMap<T>,
    prefix: &'p str,
) -> impl Iterator<Item = &'p str> {
    let shorter = prefix.char_indices().map(move |(length, _)| &prefix[..length]);
    let around = shorter.filter(move |other| prefixes.contains_key(other));
    let inside = prefixes.keys_after(prefix).take_while(move |other| other.starts_with(prefix));
    around.chain(inside.map(String::as_str))
}
