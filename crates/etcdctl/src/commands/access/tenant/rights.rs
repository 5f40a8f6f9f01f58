//! Brings users and their roles to a wanted state, through etcd's own methods. It can be repeated after any failure.

use std::collections::BTreeSet;

use etcd_client_core::Client;
use etcd_client_core::error::Error;
use etcd_client_core::users::ROOT;
use etcd_console::Result;
use etcd_console::output::word;
use etcd_proto::authpb::permission::Type;
use etcd_proto::authpb::{Permission, UserAddOptions};
use etcd_proto::etcdserverpb as pb;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use super::keyspaces::{self, Assignment, Keyspaces};
use super::ranges::Range;

/// So many users are read or changed at a time, so that their commands share syncs.
const USERS_AT_ONCE: usize = 16;
const USER_NOT_FOUND: &str = "user name not found";
const ROLE_NOT_FOUND: &str = "role name not found";
/// A step fails so if somebody else has changed its user or role since the plan.
const CONFLICTS: [&str; 7] = [
    "user name already exists",
    "role name already exists",
    USER_NOT_FOUND,
    ROLE_NOT_FOUND,
    "permission is not granted to the role",
    "role is not granted to the user",
    "the limits of tenants have changed since they were read",
];

/// What one user shall have.
#[derive(Clone)]
pub(crate) struct Rights {
    pub(crate) user: String,
    /// Its other roles stay. Without it, so does its keyspace.
    pub(crate) role: Option<String>,
    /// A user with a keyspace has no role. `role` is then empty and not granted, and only tells who prunes the keyspace.
    pub(crate) keyspace: Option<String>,
    /// Exactly those of the role.
    pub(crate) permissions: Vec<Permission>,
    /// The kind of permission whose list the entry lacks.
    pub(crate) missing_list: Option<Type>,
    /// A user that is added without one can only use a certificate.
    pub(crate) password: Option<String>,
    /// Whether an existing user gets the password too.
    pub(crate) replaces_password: bool,
}

/// The name that the file has for a kind of permission.
pub(super) fn kind(permission: &Permission) -> &'static str {
    match permission.perm_type() {
        Type::Read => "read",
        Type::Write => "write",
        Type::Readwrite => "read-write",
    }
}

pub(super) fn describe(permission: &Permission) -> String {
    format!("{} {}", kind(permission), Range::of(permission))
}

enum Step {
    AddUser(pb::AuthUserAddRequest),
    SetPassword(pb::AuthUserChangePasswordRequest),
    AddRole(pb::AuthRoleAddRequest),
    GrantRole(pb::AuthUserGrantRoleRequest),
    RevokeRole(pb::AuthUserRevokeRoleRequest),
    Assign(Assignment),
    Grant(String, Permission),
    Revoke(String, Permission),
    /// Its users stay: an administrator may have given them other roles.
    DeleteRole(String),
}

impl Step {
    fn line(&self) -> String {
        match self {
            Step::AddUser(it) if it.password.is_empty() => {
                format!("user {}: add, without a password", word(&it.name))
            }
            Step::AddUser(it) => format!("user {}: add, with a password", word(&it.name)),
            Step::SetPassword(it) => format!("user {}: set the password", word(&it.name)),
            Step::AddRole(it) => format!("role {}: add", word(&it.name)),
            Step::GrantRole(it) => {
                format!("user {}: grant the role {}", word(&it.user), word(&it.role))
            }
            Step::RevokeRole(it) => {
                format!("user {}: revoke the role {}", word(&it.name), word(&it.role))
            }
            Step::Assign(it) => it.line(),
            Step::Grant(role, it) => format!("role {}: grant {}", word(role), describe(it)),
            Step::Revoke(role, it) => format!("role {}: revoke {}", word(role), describe(it)),
            Step::DeleteRole(role) => format!("role {}: delete", word(role)),
        }
    }

    async fn execute(self, client: Client) -> Result<(), Error> {
        match self {
            Step::AddUser(request) => drop(client.call(request).await?),
            Step::SetPassword(request) => drop(client.call(request).await?),
            Step::AddRole(request) => drop(client.call(request).await?),
            Step::GrantRole(request) => drop(client.call(request).await?),
            Step::RevokeRole(request) => drop(client.call(request).await?),
            Step::Assign(it) => it.execute(&client).await?,
            Step::Grant(name, it) => {
                client.call(pb::AuthRoleGrantPermissionRequest { name, perm: Some(it) }).await?;
            }
            Step::Revoke(role, Permission { key, range_end, .. }) => {
                client.call(pb::AuthRoleRevokePermissionRequest { role, key, range_end }).await?;
            }
            Step::DeleteRole(role) => drop(client.call(pb::AuthRoleDeleteRequest { role }).await?),
        }
        Ok(())
    }
}

/// What a plan does to the permissions that one user has through its role or its keyspace.
#[derive(Default)]
pub(super) struct UserChange {
    pub(super) user: String,
    pub(super) old: Vec<Permission>,
    pub(super) new: Vec<Permission>,
    /// Those of `old` that go because the entry lacks their list.
    pub(super) unlisted: Vec<Permission>,
    /// In their order.
    steps: Vec<Step>,
}

impl UserChange {
    fn assign(&mut self, assignment: Option<Assignment>) {
        let Some(assignment) = assignment else { return };
        self.old.extend(keyspaces::permission(&assignment.old));
        self.new.extend(keyspaces::permission(&assignment.new));
        self.steps.push(Step::Assign(assignment));
    }
}

/// The names of the users and of the roles that exist, and the keyspaces.
struct Existing<'k> {
    users: BTreeSet<String>,
    roles: BTreeSet<String>,
    keyspaces: &'k Keyspaces,
}

/// Whether a plan was executed to its end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Done,
    /// Somebody else has changed what the plan had read, so the rest needs a new plan.
    Conflict,
}

/// The users that change.
pub(super) struct RightsPlan(Vec<UserChange>);

impl RightsPlan {
    /// Compares `wanted` with the cluster. Other roles that start with `pruned` are to be deleted.
    pub(super) async fn new(
        client: &Client,
        wanted: &[Rights],
        pruned: Option<&str>,
        keyspaces: &Keyspaces,
    ) -> Result<RightsPlan> {
        let roles =
            BTreeSet::from_iter(client.timed().call(pb::AuthRoleListRequest {}).await?.roles);
        let users =
            BTreeSet::from_iter(client.timed().call(pb::AuthUserListRequest {}).await?.users);
        let existing = Existing { users, roles, keyspaces };
        let kept = BTreeSet::from_iter(wanted.iter().flat_map(|it| &it.role));
        let others = existing.roles.iter().filter(|role| !kept.contains(role));
        let others = others.filter_map(|role| Some((role.strip_prefix(pruned?)?, role)));
        let deletions =
            stream::iter(others).map(|(user, role)| plan_deletion(client, user, role, keyspaces));
        let mut changes: Vec<_> = deletions.buffered(USERS_AT_ONCE).try_collect().await?;
        let plans = stream::iter(wanted).map(|it| plan_user(client, it, &existing));
        changes.extend(plans.buffered(USERS_AT_ONCE).try_collect::<Vec<_>>().await?);
        changes.retain(|it| !it.steps.is_empty());
        Ok(RightsPlan(changes))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn changes(&self) -> &[UserChange] {
        &self.0
    }

    pub(super) fn lines(&self) -> impl Iterator<Item = String> {
        self.0.iter().flat_map(|it| &it.steps).map(Step::line)
    }

    pub(super) fn assignments(&self) -> impl Iterator<Item = &Assignment> {
        self.0.iter().flat_map(|it| &it.steps).filter_map(|step| match step {
            Step::Assign(assignment) => Some(assignment),
            _ => None,
        })
    }

    pub(super) fn prunes(&self) -> bool {
        let mut steps = self.0.iter().flat_map(|it| &it.steps);
        steps.any(|step| matches!(step, Step::DeleteRole(_) | Step::Revoke(..)))
    }

    /// A conflict ends only the steps of its user. So no command is under way when the next plan reads.
    pub(super) async fn execute(self, client: &Client) -> Result<Outcome> {
        let execute = async |change: UserChange| {
            for step in change.steps {
                match step.execute(client.timed()).await {
                    Err(error) if CONFLICTS.iter().any(|text| error.is(text)) => {
                        return Ok(Outcome::Conflict);
                    }
                    executed => executed?,
                }
            }
            Ok::<_, Error>(Outcome::Done)
        };
        let outcomes = stream::iter(self.0).map(execute).buffer_unordered(USERS_AT_ONCE);
        let outcomes: Vec<_> = outcomes.try_collect().await?;
        Ok(if outcomes.contains(&Outcome::Conflict) { Outcome::Conflict } else { Outcome::Done })
    }
}

async fn plan_deletion(
    client: &Client,
    user: &str,
    role: &str,
    keyspaces: &Keyspaces,
) -> Result<UserChange> {
    let old = permissions_of(client, role).await?.unwrap_or_default();
    let mut change = UserChange { user: user.to_owned(), old, ..UserChange::default() };
    change.assign(keyspaces.assign(user, None, &[]));
    change.steps.push(Step::DeleteRole(role.to_owned()));
    Ok(change)
}

async fn plan_user(
    client: &Client,
    wanted: &Rights,
    Existing { users, roles, keyspaces }: &Existing<'_>,
) -> Result<UserChange> {
    let name = wanted.user.clone();
    let password = wanted.password.clone().unwrap_or_default();
    let mut change = UserChange { user: name.clone(), ..UserChange::default() };
    let held = if users.contains(&name) { roles_of(client, &name).await? } else { None };
    if held.is_none() {
        let options = Some(UserAddOptions { no_password: password.is_empty() });
        let request = pb::AuthUserAddRequest { name, password, options, ..Default::default() };
        change.steps.push(Step::AddUser(request));
    } else if wanted.replaces_password
        && !password.is_empty()
        && !logs_in(client, &name, &password).await?
    {
        let request = pb::AuthUserChangePasswordRequest { name, password, ..Default::default() };
        change.steps.push(Step::SetPassword(request));
    }
    let Some(role) = &wanted.role else { return Ok(change) };
    let current = if roles.contains(role) { permissions_of(client, role).await? } else { None };
    if current.is_none() {
        change.steps.push(Step::AddRole(pb::AuthRoleAddRequest { name: role.clone() }));
    }
    let current = current.unwrap_or_default();
    plan_permissions(role, &current, wanted, &mut change);
    let held = held.unwrap_or_default();
    if held.contains(role) {
        change.old = current;
    }
    if wanted.keyspace.is_some() {
        let revoke = |role: &String| pb::AuthUserRevokeRoleRequest {
            name: wanted.user.clone(),
            role: role.clone(),
        };
        change.steps.extend(held.iter().map(revoke).map(Step::RevokeRole));
    }
    change.assign(keyspaces.assign(&wanted.user, wanted.keyspace.as_deref(), &held));
    if wanted.keyspace.is_none() && !held.contains(role) {
        let request =
            pb::AuthUserGrantRoleRequest { user: wanted.user.clone(), role: role.clone() };
        change.steps.push(Step::GrantRole(request));
    }
    Ok(change)
}

/// Grants come first, so that a running application never loses a key that it keeps.
fn plan_permissions(role: &str, current: &[Permission], wanted: &Rights, change: &mut UserChange) {
    let granted = BTreeSet::from_iter(current.iter().map(|it| (Range::of(it), it.perm_type)));
    let missing =
        wanted.permissions.iter().filter(|it| !granted.contains(&(Range::of(it), it.perm_type)));
    change.steps.extend(missing.map(|it| Step::Grant(role.to_owned(), it.clone())));
    // One revocation takes all permissions on its range.
    let mut settled = BTreeSet::from_iter(wanted.permissions.iter().map(Range::of));
    for permission in current.iter().filter(|it| settled.insert(Range::of(it))) {
        if wanted.missing_list == Some(permission.perm_type()) {
            change.unlisted.push(permission.clone());
        }
        change.steps.push(Step::Revoke(role.to_owned(), permission.clone()));
    }
    change.new.clone_from(&wanted.permissions);
}

/// The roles of a user, or `None` if it does not exist.
pub(super) async fn roles_of(client: &Client, user: &str) -> Result<Option<Vec<String>>> {
    match client.timed().call(pb::AuthUserGetRequest { name: user.to_owned() }).await {
        Err(error) if error.is(USER_NOT_FOUND) => Ok(None),
        response => Ok(Some(response?.roles)),
    }
}

/// The permissions of a role, or `None` if it does not exist.
pub(super) async fn permissions_of(client: &Client, role: &str) -> Result<Option<Vec<Permission>>> {
    match client.timed().call(pb::AuthRoleGetRequest { role: role.to_owned() }).await {
        Err(error) if error.is(ROLE_NOT_FOUND) => Ok(None),
        response => Ok(Some(response?.perm)),
    }
}

/// All users with their permissions, from a server that cannot list tenants.
pub(super) async fn read_users(client: &Client) -> Result<Vec<pb::TenantUser>> {
    let read = async |name: String| -> Result<pb::TenantUser> {
        let mut user = pb::TenantUser { name, ..Default::default() };
        for role in roles_of(client, &user.name).await?.unwrap_or_default() {
            user.is_root |= role == ROOT;
            user.permissions.extend(permissions_of(client, &role).await?.unwrap_or_default());
        }
        Ok(user)
    };
    let names = client.timed().call(pb::AuthUserListRequest {}).await?.users;
    stream::iter(names).map(read).buffered(USERS_AT_ONCE).try_collect().await
}

/// Setting the same password again would end the user's tokens. While authentication is off, there are none.
async fn logs_in(client: &Client, name: &str, password: &str) -> Result<bool> {
    let request = pb::AuthenticateRequest { name: name.to_owned(), password: password.to_owned() };
    match client.timed().call(request).await {
        Ok(_) => Ok(true),
        Err(error) if error.is("authentication is not enabled") => Ok(false),
        Err(error) if error.is("authentication failed, invalid user ID or password") => Ok(false),
        Err(error) => Err(error.into()),
    }
}
