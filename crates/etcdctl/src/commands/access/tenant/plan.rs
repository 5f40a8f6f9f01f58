//! Compares a file with the cluster. The result is what has to change, and has no effect yet.

use std::collections::{BTreeMap, BTreeSet};

use etcd_cli::{Failure, printable};
use etcd_client_core::Client;
use etcd_console::Result;
use etcd_proto::authpb::Permission;
use etcd_proto::etcdserverpb::{AuthStatusRequest, TenantListResponse, UserLimit};

use super::doubts::{Change, Measurements};
use super::file::TenantFile;
use super::keyspaces::{self, Keyspaces};
use super::limits::{self, LimitPlan};
use super::ranges::{Access, Range};
use super::rights::{self, RightsPlan};

/// A prefix may have this fraction of the store's quota as history.
const HISTORY_DIVISOR: u64 = 10;
const DENIED: &str = "etcdserver: permission denied";

pub(super) struct Plan {
    /// What the plan has read.
    pub(super) list: TenantListResponse,
    pub(super) limits: LimitPlan,
    pub(super) rights: RightsPlan,
    /// The keyspaces that lose their last user, and are removed.
    pub(super) abandoned: Vec<String>,
    /// The keyspaces after the plan.
    keyspaces: Keyspaces,
}

impl Plan {
    pub(super) async fn new(client: &Client, file: &TenantFile) -> Result<Plan> {
        let needs_limits = file.prunes_limits || limits::names_any(&file.limits);
        let list = match list(client).await {
            // While authentication is off, a client without a certificate may change users, but not always list tenants.
            Err(error) if error.message == DENIED && !needs_limits => users_only(client).await?,
            list => list?,
        };
        file.check_passwords(&list.users).map_err(|reason| refusal(&reason))?;
        let current = list.limits.clone().unwrap_or_default();
        let limits = LimitPlan::new(&file.limits, current, file.prunes_limits);
        let before = Keyspaces::of(&list);
        let rights = RightsPlan::new(client, &file.rights, file.pruned_roles, &before).await?;
        let keyspaces = before.after(rights.assignments());
        let plan =
            Plan { list, limits, rights, abandoned: before.abandoned(&keyspaces), keyspaces };
        if plan.changes_keyspaces() {
            plan.check_keyspaces(client, &before).await?;
        }
        Ok(plan)
    }

    /// Fails where the cluster would refuse a keyspace after the plan has made its other changes.
    async fn check_keyspaces(&self, client: &Client, before: &Keyspaces) -> Result {
        if self.list.newest_rules == 0 {
            return Err(refusal(
                "the endpoint runs etcd or release 0.2.0, which have no keyspaces",
            ));
        }
        if !client.timed().call(AuthStatusRequest {}).await?.enabled {
            return Err(refusal("keyspaces need authentication: run `etcdctl auth enable` first"));
        }
        let obstacle = before.obstacle(&self.keyspaces, self.list.retention_seconds);
        obstacle.map_or(Ok(()), |reason| Err(refusal(&reason)))
    }

    pub(super) fn changes_keyspaces(&self) -> bool {
        self.rights.assignments().next().is_some()
    }

    /// Why a user may find other keys than its own after the plan.
    pub(super) fn keyspace_doubts(
        &self,
        file: &TenantFile,
        measured: &Measurements,
    ) -> Vec<String> {
        let before = Keyspaces::of(&self.list);
        let wanted =
            file.rights.iter().filter_map(|it| Some((it.user.as_str(), it.keyspace.as_deref()?)));
        let wanted = BTreeMap::from_iter(wanted);
        let mut doubts = Vec::new();
        for assignment in self.rights.assignments() {
            let keys = measured.contents.get(assignment.new.as_bytes()).map_or(0, |it| it.keys);
            doubts.extend(assignment.doubt());
            doubts.extend(before.doubt_owner(assignment, &wanted, keys));
        }
        doubts
    }

    pub(super) fn is_empty(&self) -> bool {
        self.limits.is_empty() && self.rights.is_empty()
    }

    pub(super) fn lines(&self) -> impl Iterator<Item = String> {
        let removals = self.abandoned.iter().map(|prefix| keyspaces::removal_line(prefix));
        self.limits.lines().chain(self.rights.lines()).chain(removals)
    }

    /// Whether the member has newer rules for tenants than those in force.
    pub(super) fn can_upgrade(&self) -> bool {
        self.list.limits.as_ref().is_some_and(|it| it.rules < self.list.newest_rules)
    }

    /// What the plan does, for the doubts.
    pub(super) fn change(&self) -> Change {
        let before = access(&self.list);
        let mut after = before.clone();
        let mut unlisted = Vec::new();
        for change in self.rights.changes() {
            let permissions = after.entry(change.user.clone()).or_default();
            remove_once(permissions, &change.old);
            permissions.extend(change.new.iter().cloned());
            unlisted.extend(change.unlisted.iter().map(|it| (change.user.clone(), it.clone())));
        }
        let is_limit = |it: &&UserLimit| !limits::of_user(it).is_empty();
        Change {
            before,
            after,
            unlisted,
            keyspaces: self.keyspaces.clone(),
            prefixes: self.limits.prefix_changes(),
            limited_users: self.limits.users().filter(is_limit).map(|it| it.name.clone()).collect(),
            store_quota_bytes: store_quota_bytes(&self.list),
        }
    }
}

pub(super) fn refusal(reason: &str) -> Failure {
    Failure::error(printable(&format!("nothing was changed: {reason}")))
}

/// The users and the limits. etcd has no such list, and no limits.
pub(super) async fn list(client: &Client) -> Result<TenantListResponse> {
    let list = limits::current(client).await?;
    if list.limits.is_some() { Ok(list) } else { users_only(client).await }
}

async fn users_only(client: &Client) -> Result<TenantListResponse> {
    let users = rights::read_users(client).await?;
    Ok(TenantListResponse { users, ..TenantListResponse::default() })
}

/// A keyspace counts as a permission to read and write its prefix.
pub(super) fn access(list: &TenantListResponse) -> Access {
    let users = list.users.iter().map(|user| match user.is_root {
        true => (user.name.clone(), Vec::new()),
        false => {
            let permissions = user.permissions.iter().cloned();
            (user.name.clone(), permissions.chain(keyspaces::permission(&user.keyspace)).collect())
        }
    });
    users.collect()
}

/// The largest quota of which the list's `max_history_bytes` can be the fraction, or zero without a quota.
fn store_quota_bytes(list: &TenantListResponse) -> u64 {
    match list.max_history_bytes {
        0 => 0,
        fraction => fraction * HISTORY_DIVISOR + (HISTORY_DIVISOR - 1),
    }
}

/// Removes the permissions of one role. Where another role has the same, that one stays.
fn remove_once(permissions: &mut Vec<Permission>, removed: &[Permission]) {
    let identify = |it: &Permission| (Range::of(it), it.perm_type);
    let mut removed = BTreeSet::from_iter(removed.iter().map(identify));
    permissions.retain(|it| !removed.remove(&identify(it)));
}
