//! Deletes a tenant: its user, its role, its keyspace, its limits and, on request, its keys.

use etcd_cli::Failure;
use etcd_client_core::Client;
use etcd_client_core::users::ROOT;
use etcd_console::Result;
use etcd_console::output::{lines, word};
use etcd_proto::authpb::Permission;
use etcd_proto::etcdserverpb as pb;

use super::attempts::Attempts;
use super::file::{CHART_ROLE_PREFIX, TENANT_ROLE_PREFIX};
use super::keyspaces::{self, Keyspaces};
use super::limits::LimitPlan;
use super::plan::{access, list};
use super::ranges::{Access, Range, RangeIndex, allows_writes};
use super::rights::{Outcome, permissions_of, roles_of};

pub(super) struct Deletion<'c> {
    client: &'c Client,
    user: &'c str,
    has_user: bool,
    /// `None` if the role does not exist.
    role: Option<String>,
    /// The other users that have the role. It stays for them, and so do the limits of its prefixes.
    holders: Vec<String>,
    /// The keyspace that is left without a user, and is removed.
    keyspace: Option<String>,
    /// How many leases the user owns. They lose their owner with it.
    leases: u64,
    /// The permissions of the role and of the keyspace that allow writes.
    written: Vec<Permission>,
    /// The permissions of all other users.
    others: Access,
    limits: pb::TenantLimits,
    /// The ranges whose keys are deleted, with their numbers of keys.
    keys: Vec<(Permission, i64)>,
}

impl<'c> Deletion<'c> {
    /// `user` may also be the prefix of a keyspace that has no user.
    pub(super) async fn new(client: &'c Client, user: &'c str) -> Result<Deletion<'c>> {
        let role = format!("{TENANT_ROLE_PREFIX}{user}");
        let permissions = permissions_of(client, &role).await?;
        let held = roles_of(client, user).await?;
        let holds = |role: &str| held.iter().flatten().any(|it| it == role);
        if user == ROOT || holds(ROOT) {
            return Err(refusal(user, "is an administrator, and no tenant"));
        }
        if holds(&format!("{CHART_ROLE_PREFIX}{user}")) {
            let reason = "belongs to the chart: set it to false in `applications` first";
            return Err(refusal(user, reason));
        }
        let list = list(client).await?;
        let mut others = access(&list);
        others.remove(user);
        let holders = match &permissions {
            Some(permissions) => holders(client, &role, permissions, &others).await?,
            None => Vec::new(),
        };
        let keyspaces = Keyspaces::of(&list);
        let is_prefix = held.is_none() && keyspaces.stored.contains_key(user);
        let assigned = keyspaces.users.get(user).map(String::as_str);
        let own = assigned.or_else(|| keyspaces.reserved_for(user).next());
        let prefix = if is_prefix { Some(user) } else { own };
        let sharer = prefix.and_then(|it| keyspaces.users_of(it).find(|other| *other != user));
        if let Some(sharer) = sharer.filter(|_| is_prefix) {
            return Err(refusal(sharer, "has this keyspace: delete that user"));
        }
        // A user with a keyspace has no role, so the keys of that role are not its own.
        let granted = permissions.iter().flatten().filter(|_| assigned.is_none());
        let written = granted.filter(|it| allows_writes(it)).cloned();
        let listed = list.users.iter().find(|it| it.name == user && assigned.is_none());
        let deletion = Deletion {
            client,
            user,
            has_user: held.is_some(),
            role: permissions.is_some().then_some(role),
            holders,
            keyspace: prefix.filter(|_| sharer.is_none()).map(str::to_owned),
            leases: listed.map_or(0, |it| it.leases),
            written: written.chain(prefix.and_then(keyspaces::permission)).collect(),
            others,
            limits: list.limits.unwrap_or_default(),
            keys: Vec::new(),
        };
        let exists = prefix.is_some() || deletion.has_user || deletion.role.is_some();
        match exists || !deletion.limit_plan().is_empty() {
            true => Ok(deletion),
            false => Err(refusal(user, "does not exist")),
        }
    }

    /// Fails if some of the keys may be those of others.
    pub(super) async fn add_keys(&mut self) -> Result {
        let writers = RangeIndex::new(&self.others, allows_writes);
        for permission in &self.written {
            let range = Range::of(permission);
            if let Some(others) = shared_with(&range, &writers) {
                let reason = format!("shares {range} with {others}: leave out --delete-keys");
                return Err(refusal(self.user, &reason));
            }
            let Permission { key, range_end, .. } = permission.clone();
            let count = pb::RangeRequest { key, range_end, count_only: true, ..Default::default() };
            self.keys.push((permission.clone(), self.client.timed().call(count).await?.count));
        }
        Ok(())
    }

    pub(super) fn describe(&self) -> String {
        let user = self.has_user.then(|| format!("user {}: delete", word(self.user)));
        let deleted =
            self.keys.iter().map(|(it, count)| format!("keys {}: delete {count}", Range::of(it)));
        let kept = self.written.iter().filter(|_| self.keys.is_empty());
        let kept = kept.map(|it| format!("keys {}: keep", Range::of(it)));
        let limits = self.limit_plan();
        let leases = (self.leases > 0).then(|| {
            format!(
                "leases of {}: keep {} without an owner until they expire",
                word(self.user),
                self.leases
            )
        });
        let holders = Vec::from_iter(self.holders.iter().map(word)).join(", ");
        let role = self.role.as_ref().map(|role| match holders.is_empty() {
            true => format!("role {}: delete", word(role)),
            false => format!("role {}: keep, since other users have it: {holders}", word(role)),
        });
        let keys = deleted.chain(kept);
        let keyspace = self.keyspace.as_deref().map(keyspaces::removal_line);
        let first = user.into_iter().chain(leases).chain(keys);
        lines(first.chain(limits.lines()).chain(keyspace).chain(role))
    }

    /// The user goes first, so that it writes nothing without limits, and never finds its keys gone. The keyspace and the
    /// role go last, since they tell a repeated command the prefixes.
    pub(super) async fn execute(mut self) -> Result {
        let client = self.client;
        if self.has_user {
            client.timed().call(pb::AuthUserDeleteRequest { name: self.user.to_owned() }).await?;
        }
        for (Permission { key, range_end, .. }, _) in std::mem::take(&mut self.keys) {
            client.timed().call(pb::DeleteRangeRequest { key, range_end, prev_kv: false }).await?;
        }
        let mut attempts = Attempts::default();
        while self.limit_plan().execute(client).await? == Outcome::Conflict {
            attempts.pause().await?;
            let list = list(client).await?;
            self.others = access(&list);
            self.limits = list.limits.unwrap_or_default();
        }
        if let Some(prefix) = self.keyspace {
            keyspaces::remove(client, prefix).await?;
        }
        if let Some(role) = self.role.filter(|_| self.holders.is_empty()) {
            client.timed().call(pb::AuthRoleDeleteRequest { role }).await?;
        }
        Ok(())
    }

    fn limit_plan(&self) -> LimitPlan {
        let writers = RangeIndex::new(&self.others, allows_writes);
        let own = self.written.iter().filter(|it| !Range::of(it).is_everything());
        let own = Access::from([(self.user.to_owned(), own.cloned().collect())]);
        let own = RangeIndex::new(&own, allows_writes);
        LimitPlan::removal(self.limits.clone(), self.user, |prefix| {
            let range = Range::of_prefix(prefix);
            own.containing(&range).next().is_some() && shared_with(&range, &writers).is_none()
        })
    }
}

/// Those of `users` that have a role. Only those that have its permissions are asked for their roles.
async fn holders(
    client: &Client,
    role: &str,
    permissions: &[Permission],
    users: &Access,
) -> Result<Vec<String>> {
    let mut holders = Vec::new();
    for (user, held) in users {
        if permissions.first().is_some_and(|it| held.contains(it))
            && roles_of(client, user).await?.iter().flatten().any(|it| it == role)
        {
            holders.push(user.clone());
        }
    }
    Ok(holders)
}

/// Names somebody else who may have written keys in a range.
fn shared_with(range: &Range, writers: &RangeIndex<'_>) -> Option<String> {
    if range.is_everything() {
        return Some("all other clients".to_owned());
    }
    let mut teams = writers.overlapping(range).filter(|it| !it.range.is_everything());
    teams.next()?.users.first().map(|user| format!("user {}", word(user)))
}

fn refusal(user: &str, reason: &str) -> Failure {
    Failure::error(format!("nothing was changed: user {} {reason}", word(user)))
}
