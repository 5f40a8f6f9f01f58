//! Brings users and their roles to a wanted state, through etcd's own methods. It can be repeated after any failure.

use std::collections::{BTreeMap, BTreeSet};

use etcd_client_core::Client;
use etcd_client_core::key_range::with_prefix;
use etcd_proto::authpb::permission::Type;
use etcd_proto::authpb::{Permission, UserAddOptions};
use etcd_proto::etcdserverpb as pb;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use crate::Result;
use crate::output::word;

/// So many users are read or changed at a time, so that their commands share syncs.
const USERS_AT_ONCE: usize = 16;

/// What one user shall have.
pub(crate) struct Rights {
    pub(crate) user: String,
    /// Its other roles stay.
    pub(crate) role: Option<String>,
    /// Exactly those of the role. With `None` they stay.
    pub(crate) permissions: Option<Vec<Permission>>,
    /// The kind of permission that the file leaves out. Those stay, unless the plan prunes.
    pub(crate) unnamed: Option<Type>,
    /// A user that is added without one can only use a certificate.
    pub(crate) password: Option<String>,
    /// Whether an existing user gets the password too.
    pub(crate) replaces_password: bool,
}

/// The permissions for two lists of prefixes.
pub(crate) fn permissions(read: &[String], read_write: &[String]) -> Vec<Permission> {
    let read = read.iter().map(|prefix| (prefix, Type::Read));
    let kinds = BTreeMap::from_iter(read.chain(read_write.iter().map(|it| (it, Type::Readwrite))));
    let permission = |(prefix, kind): (&String, Type)| {
        let (key, range_end) = with_prefix(prefix.as_bytes());
        Permission { perm_type: kind.into(), key, range_end }
    };
    kinds.into_iter().map(permission).collect()
}

/// The name that the file has for a kind of permission.
pub(super) fn kind(permission: &Permission) -> &'static str {
    match permission.perm_type() {
        Type::Read => "read",
        Type::Write => "write",
        Type::Readwrite => "read-write",
    }
}

/// The prefix of a permission, if it has exactly one.
pub(super) fn prefix(Permission { key, range_end, .. }: &Permission) -> Option<&[u8]> {
    [&b""[..], key].into_iter().find(|it| with_prefix(it) == (key.clone(), range_end.clone()))
}

pub(super) fn describe(permission: &Permission) -> String {
    let Permission { key, range_end, .. } = permission;
    let keys = match prefix(permission) {
        Some([]) => "all keys".to_owned(),
        Some(prefix) => word(prefix),
        None if range_end.is_empty() => format!("the key {}", word(key)),
        None => format!("from {} before {}", word(key), word(range_end)),
    };
    format!("{} {keys}", kind(permission))
}

enum Step {
    AddUser(pb::AuthUserAddRequest),
    SetPassword(pb::AuthUserChangePasswordRequest),
    AddRole(pb::AuthRoleAddRequest),
    GrantRole(pb::AuthUserGrantRoleRequest),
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
            Step::Grant(role, it) => format!("role {}: grant {}", word(role), describe(it)),
            Step::Revoke(role, it) => format!("role {}: revoke {}", word(role), describe(it)),
            Step::DeleteRole(role) => format!("role {}: delete", word(role)),
        }
    }

    async fn execute(self, client: Client) -> Result {
        match self {
            Step::AddUser(request) => drop(client.call(request).await?),
            Step::SetPassword(request) => drop(client.call(request).await?),
            Step::AddRole(request) => drop(client.call(request).await?),
            Step::GrantRole(request) => drop(client.call(request).await?),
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

/// The steps of each user, in their order.
pub(crate) struct RightsPlan(Vec<Vec<Step>>);

impl RightsPlan {
    /// Compares `wanted` with the cluster. Other roles that start with `pruned` are to be deleted.
    pub(crate) async fn new(
        client: &Client,
        wanted: &[Rights],
        pruned: Option<&str>,
    ) -> Result<RightsPlan> {
        let roles =
            BTreeSet::from_iter(client.timed().call(pb::AuthRoleListRequest {}).await?.roles);
        let users =
            BTreeSet::from_iter(client.timed().call(pb::AuthUserListRequest {}).await?.users);
        let kept = BTreeSet::from_iter(wanted.iter().flat_map(|it| &it.role));
        let others = roles.iter().filter(|role| !kept.contains(role));
        let others = others.filter(|role| pruned.is_some_and(|prefix| role.starts_with(prefix)));
        let mut steps = Vec::from_iter(others.map(|role| vec![Step::DeleteRole(role.clone())]));
        let plans =
            stream::iter(wanted).map(|it| plan_user(client, it, pruned.is_some(), &users, &roles));
        steps.extend(plans.buffered(USERS_AT_ONCE).try_collect::<Vec<_>>().await?);
        Ok(RightsPlan(steps))
    }

    pub(crate) fn lines(&self) -> impl Iterator<Item = String> {
        self.0.iter().flatten().map(Step::line)
    }

    pub(super) fn prunes(&self) -> bool {
        self.0.iter().flatten().any(|step| matches!(step, Step::DeleteRole(_) | Step::Revoke(..)))
    }

    pub(crate) async fn execute(self, client: &Client) -> Result {
        let execute = async |steps: Vec<Step>| {
            for step in steps {
                step.execute(client.timed()).await?;
            }
            Ok(())
        };
        stream::iter(self.0).map(execute).buffer_unordered(USERS_AT_ONCE).try_collect().await
    }
}

async fn plan_user(
    client: &Client,
    wanted: &Rights,
    prunes: bool,
    users: &BTreeSet<String>,
    roles: &BTreeSet<String>,
) -> Result<Vec<Step>> {
    let (name, password) = (wanted.user.clone(), wanted.password.clone().unwrap_or_default());
    let (mut steps, mut held, hashed_password) = (Vec::new(), Vec::new(), String::new());
    if users.contains(&name) {
        held = client.timed().call(pb::AuthUserGetRequest { name: name.clone() }).await?.roles;
        if wanted.replaces_password
            && !password.is_empty()
            && !logs_in(client, &name, &password).await?
        {
            steps.push(Step::SetPassword(pb::AuthUserChangePasswordRequest {
                name,
                password,
                hashed_password,
            }));
        }
    } else {
        let options = Some(UserAddOptions { no_password: password.is_empty() });
        steps.push(Step::AddUser(pb::AuthUserAddRequest {
            name,
            password,
            options,
            hashed_password,
        }));
    }
    let Some(role) = &wanted.role else { return Ok(steps) };
    let mut current = Vec::new();
    if !roles.contains(role) {
        steps.push(Step::AddRole(pb::AuthRoleAddRequest { name: role.clone() }));
    } else if wanted.permissions.is_some() {
        current = client.timed().call(pb::AuthRoleGetRequest { role: role.clone() }).await?.perm;
    }
    // Grants come first, so that a running application never loses a key that it keeps.
    let permissions = wanted.permissions.as_deref().unwrap_or_default();
    let missing = permissions.iter().filter(|it| !current.contains(it));
    steps.extend(missing.map(|it| Step::Grant(role.clone(), it.clone())));
    current.retain(|it| {
        !permissions.iter().any(|kept| kept.key == it.key && kept.range_end == it.range_end)
    });
    current.retain(|it| prunes || wanted.unnamed != Some(it.perm_type()));
    current.dedup_by(|one, next| one.key == next.key && one.range_end == next.range_end);
    steps.extend(current.into_iter().map(|it| Step::Revoke(role.clone(), it)));
    if !held.contains(role) {
        let (user, role) = (wanted.user.clone(), role.clone());
        steps.push(Step::GrantRole(pb::AuthUserGrantRoleRequest { user, role }));
    }
    Ok(steps)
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
