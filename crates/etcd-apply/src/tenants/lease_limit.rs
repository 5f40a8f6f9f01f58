//! Who owns the leases that it grants, and how many it may own.

use etcd_auth::{ROOT, Store, lease_owner};
use etcd_proto::etcdserverpb::{TenantLimits, UserLimit};

/// The starts of the names of the roles that `etcdctl tenant apply` and the chart manage.
const MANAGED_ROLES: [&str; 2] = ["etcdctl-tenant/", "etcdctl-setup/"];
/// The limit of a tenant that has none of its own. It is part of the rules 1.
const DEFAULT_MAX_LEASES: u64 = 100_000;

/// The most leases that a user may own, where zero means no limit. `None` if the user is no tenant.
pub(crate) fn max_leases(stored: &TenantLimits, store: &Store, user: &str) -> Option<u64> {
    let roles = store.roles_of(user).unwrap_or_default();
    let has_keyspace = store.keyspace_of(user).is_some();
    if user.is_empty() || !has_keyspace && roles.iter().any(|role| role == ROOT) {
        return None;
    }
    let is_managed = |role: &String| MANAGED_ROLES.iter().any(|start| role.starts_with(start));
    match entry(stored, user) {
        Some(entry) => Some(entry.max_leases.unwrap_or(DEFAULT_MAX_LEASES)),
        None => (has_keyspace || roles.iter().any(is_managed)).then_some(DEFAULT_MAX_LEASES),
    }
}

/// The owner of the leases that a tenant grants: its keyspace, or else the user itself.
pub(crate) fn owner_for(store: &Store, user: &str) -> String {
    store.keyspace_of(user).map_or_else(|| user.to_owned(), lease_owner)
}

fn entry<'l>(stored: &'l TenantLimits, user: &str) -> Option<&'l UserLimit> {
    let at = stored.users.binary_search_by(|it| it.name.as_str().cmp(user)).ok()?;
    Some(&stored.users[at])
}
