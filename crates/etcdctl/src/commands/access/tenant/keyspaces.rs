//! Plans the changes of keyspaces, and finds those after which a client would miss its keys.

use std::collections::{BTreeMap, BTreeSet};

use etcd_client_core::Client;
use etcd_client_core::error::Error;
use etcd_console::output::word;
use etcd_proto::authpb::Permission;
use etcd_proto::etcdserverpb::tenant_keyspace_request::Action;
use etcd_proto::etcdserverpb::{KeyspaceUser, TenantKeyspaceRequest, TenantListResponse};
use etcd_proto::{MAX_KEYSPACE_BYTES, MIN_KEYSPACE_RETENTION_SECONDS};

use super::ranges::permissions;

const RESTART: &str = "restart its clients afterwards";

/// The keyspaces of a cluster, and their users.
#[derive(Clone, Default)]
pub(super) struct Keyspaces {
    /// The prefix of each user that has one, by the user's name.
    pub(super) users: BTreeMap<String, String>,
    /// Whether each keyspace is open, by its prefix. After a restore, a user's keyspace may be missing here.
    pub(super) stored: BTreeMap<String, bool>,
    /// Whose keys the keyspaces without users have, by prefix: after a migration, or after that user was deleted.
    reserved: BTreeMap<String, String>,
}

/// A change of a user's keyspace. An empty prefix stands for none.
pub(super) struct Assignment {
    pub(super) user: String,
    pub(super) old: String,
    pub(super) new: String,
    /// Whether the user had roles, with which it may have used other keys.
    had_roles: bool,
}

impl Keyspaces {
    pub(super) fn of(list: &TenantListResponse) -> Keyspaces {
        let users = list.users.iter().filter(|it| !it.keyspace.is_empty());
        let used = BTreeSet::from_iter(users.clone().map(|it| &it.keyspace));
        let unused = list.keyspaces.iter().filter(|it| !used.contains(&it.prefix));
        let reserved = unused.filter(|it| !it.reserved_for.is_empty());
        Keyspaces {
            reserved: reserved.map(|it| (it.prefix.clone(), it.reserved_for.clone())).collect(),
            users: users.map(|it| (it.name.clone(), it.keyspace.clone())).collect(),
            stored: list.keyspaces.iter().map(|it| (it.prefix.clone(), it.is_open)).collect(),
        }
    }

    /// What gives a user the `wanted` keyspace, or none. `None` if nothing has to change.
    pub(super) fn assign(
        &self,
        user: &str,
        wanted: Option<&str>,
        held_roles: &[String],
    ) -> Option<Assignment> {
        let old = self.users.get(user).map(String::as_str);
        let is_stored = wanted.is_none_or(|prefix| self.stored.contains_key(prefix));
        (old != wanted || !is_stored).then(|| Assignment {
            user: user.to_owned(),
            old: old.unwrap_or_default().to_owned(),
            new: wanted.unwrap_or_default().to_owned(),
            had_roles: !held_roles.is_empty(),
        })
    }

    /// The keyspaces after some assignments. One that loses its last user is still stored.
    pub(super) fn after<'a>(&self, assignments: impl Iterator<Item = &'a Assignment>) -> Keyspaces {
        let mut after = self.clone();
        for Assignment { user, new, .. } in assignments {
            after.users.remove(user);
            if !new.is_empty() {
                after.users.insert(user.clone(), new.clone());
                after.stored.entry(new.clone()).or_insert(true);
            }
        }
        after
    }

    pub(super) fn users_of<'k>(&'k self, prefix: &'k str) -> impl Iterator<Item = &'k str> {
        self.users.iter().filter(move |(_, own)| *own == prefix).map(|(user, _)| user.as_str())
    }

    /// The keyspaces without users that have the keys of this user.
    pub(super) fn reserved_for<'k>(&'k self, user: &'k str) -> impl Iterator<Item = &'k str> {
        self.reserved.iter().filter(move |(_, own)| *own == user).map(|(prefix, _)| prefix.as_str())
    }

    /// Why an assignment may give its user the keys of another tenant, or not its own. `wanted` has the keyspaces of the
    /// file's users, and the new prefix has `keys` keys.
    pub(super) fn doubt_owner(
        &self,
        Assignment { user, old, new, .. }: &Assignment,
        wanted: &BTreeMap<&str, &str>,
        keys: u64,
    ) -> Option<String> {
        if new.is_empty() || old == new || self.reserved.get(new) == Some(user) {
            return None;
        }
        let subject = format!("user {} gets the keyspace {}", word(user), word(new));
        if let Some(own) = self.reserved_for(user).next() {
            return Some(format!("{subject}, but its keys are in keyspace {}", word(own)));
        }
        let reserved_for = self.reserved.get(new).map(String::as_str);
        let owners = Vec::from_iter(self.users_of(new).chain(reserved_for));
        if owners.iter().any(|owner| wanted.get(owner) == Some(&new.as_str())) {
            return None;
        }
        match owners.first() {
            Some(owner) => Some(format!(
                "{subject}, and so the keys of user {}: name both in one file if they share it",
                word(owner)
            )),
            None => (keys > 0)
                .then(|| format!("{subject}, which already has keys that may be another tenant's")),
        }
    }

    /// The keyspaces that have users here, and none `after` a change. Closed ones are left out: they must not be
    /// created anew, and so opened, amid a restore.
    pub(super) fn abandoned(&self, after: &Keyspaces) -> Vec<String> {
        let [used, still_used] = [self, after].map(|it| BTreeSet::from_iter(it.users.values()));
        let abandoned = used.difference(&still_used).copied();
        abandoned.filter(|prefix| self.stored.get(*prefix) == Some(&true)).cloned().collect()
    }

    /// Why the cluster would refuse to go from these keyspaces to those `after` a change. The member has the periodic
    /// retention `retention_seconds`.
    pub(super) fn obstacle(&self, after: &Keyspaces, retention_seconds: i64) -> Option<String> {
        let is_short = retention_seconds < MIN_KEYSPACE_RETENTION_SECONDS;
        if self.stored.is_empty() && !after.stored.is_empty() && is_short {
            return Some(
                "the compactions of keyspaces free no space, so start all members with a periodic \
                 --auto-compaction-retention of 10m or more"
                    .to_owned(),
            );
        }
        let prefixes = BTreeSet::from_iter(after.stored.keys().chain(after.users.values()));
        if let Some(invalid) =
            prefixes.iter().find(|it| it.len() > MAX_KEYSPACE_BYTES || it.contains('\0'))
        {
            return Some(format!(
                "keyspace {} has more than {MAX_KEYSPACE_BYTES} bytes, or a zero byte",
                word(invalid)
            ));
        }
        // If a prefix has others inside, one of those follows it directly.
        let mut neighbours = prefixes.iter().zip(prefixes.iter().skip(1));
        let (outer, inner) = neighbours.find(|(one, next)| next.starts_with(one.as_str()))?;
        Some(format!("keyspace {} would be inside keyspace {}", word(inner), word(outer)))
    }
}

impl Assignment {
    pub(super) fn line(&self) -> String {
        let [user, old, new] = [&self.user, &self.old, &self.new].map(word);
        match (self.old.as_str(), self.new.as_str()) {
            (_, "") => format!("user {user}: remove the keyspace {old}"),
            ("", _) => format!("user {user}: set the keyspace {new}"),
            _ if self.old == self.new => format!("keyspace {new}: create again"),
            _ => format!("user {user}: change the keyspace from {old} to {new}"),
        }
    }

    /// Why a client of the user may miss its keys afterwards. A user without a role or a keyspace has seen no keys.
    pub(super) fn doubt(&self) -> Option<String> {
        let [user, old, new] = [&self.user, &self.old, &self.new].map(word);
        Some(match (self.old.as_str(), self.new.as_str()) {
            (_, "") => format!("user {user} loses its keyspace {old}: stop its clients first"),
            ("", _) if !self.had_roles => return None,
            ("", _) => format!(
                "user {user} loses all its roles, and then finds only the keys of keyspace {new}: {RESTART}"
            ),
            _ if self.old == self.new => format!(
                "keyspace {new} of user {user} is missing, as after a restore to a time before it, so its clients \
                 may find it empty, or with an earlier tenant's keys: `etcdctl tenant restore` fills it"
            ),
            _ => format!("user {user} no longer finds the keys of its keyspace {old}: {RESTART}"),
        })
    }

    pub(super) async fn execute(self, client: &Client) -> Result<(), Error> {
        let user = KeyspaceUser { name: self.user, previous_prefix: self.old };
        let action = Some(Action::Assign(user));
        client.call(TenantKeyspaceRequest { prefix: self.new, action }).await.map(drop)
    }
}

/// The access that a keyspace gives to the real keys. An empty prefix stands for no keyspace.
pub(super) fn permission(prefix: &str) -> Option<Permission> {
    permissions(&[], &[prefix.to_owned()]).pop().filter(|_| !prefix.is_empty())
}

pub(super) fn removal_line(prefix: &str) -> String {
    format!("keyspace {}: remove", word(prefix))
}

/// Removes a keyspace that has no user. Its keys stay.
pub(super) async fn remove(client: &Client, prefix: String) -> Result<(), Error> {
    let request = TenantKeyspaceRequest { prefix, action: Some(Action::Remove(true)) };
    client.timed().call(request).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Gives users their keyspaces, and returns the result.
    fn assigned(before: &Keyspaces, wanted: &[(&str, Option<&str>)]) -> Keyspaces {
        let all = wanted.iter().filter_map(|(user, prefix)| before.assign(user, *prefix, &[]));
        before.after(Vec::from_iter(all).iter())
    }

    #[test]
    fn only_a_user_that_may_have_seen_keys_gets_a_doubt() {
        let mut keyspaces = assigned(&Keyspaces::default(), &[("a", Some("/a/"))]);
        keyspaces.users.insert("restored".into(), "/r/".into());
        let role = ["role".to_owned()];
        let doubts = |user, wanted, roles| {
            keyspaces.assign(user, wanted, roles).map(|it| it.doubt().is_some())
        };
        assert_eq!(doubts("a", Some("/a/"), &[]), None);
        assert_eq!(doubts("b", None, &role), None);
        assert_eq!(doubts("b", Some("/b/"), &[]), Some(false));
        assert_eq!(doubts("b", Some("/b/"), &role), Some(true));
        assert_eq!(doubts("a", Some("/b/"), &[]), Some(true));
        assert_eq!(doubts("a", None, &[]), Some(true));
        assert_eq!(doubts("restored", Some("/r/"), &[]), Some(true));
    }

    #[test]
    fn a_keyspace_goes_with_its_last_user_unless_it_is_closed() {
        let all = [("a", Some("/a/")), ("b", Some("/a/")), ("c", Some("/c/"))];
        let mut before = assigned(&Keyspaces::default(), &all);
        before.stored.insert("/c/".into(), false);
        assert!(before.abandoned(&assigned(&before, &[("a", None), ("c", None)])).is_empty());
        assert_eq!(before.abandoned(&assigned(&before, &[("a", None), ("b", None)])), ["/a/"]);
    }

    #[test]
    fn keyspaces_do_not_nest_and_only_the_first_needs_the_retention() {
        let none = Keyspaces::default();
        let first = assigned(&none, &[("a", Some("/1")), ("b", Some("/2/"))]);
        assert!(none.obstacle(&first, 599).is_some_and(|it| it.contains("retention")));
        assert_eq!(none.obstacle(&first, 600), None);
        assert_eq!(first.obstacle(&assigned(&first, &[("c", Some("/3/"))]), 0), None);
        let nested = first.obstacle(&assigned(&first, &[("c", Some("/17/"))]), 600);
        assert_eq!(nested.as_deref(), Some("keyspace /17/ would be inside keyspace /1"));
    }
}
