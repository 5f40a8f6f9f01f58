//! The rights, the limits and the use that a caller may see.

use std::collections::BTreeSet;

use etcd_apply::{NEWEST_RULES, Views};
use etcd_auth::{ROOT, Store};
use etcd_mvcc::KeyRange;
use etcd_proto::etcdserverpb::{TenantListResponse, TenantUser, UserRates};

/// Lists all, or only what applies to one user: its own entry, and the prefixes in which it may use a key. May block.
pub(super) fn list(views: &Views, only: Option<&str>, limits_only: bool) -> TenantListResponse {
    let (store, mut limits) = (views.auth.store(), views.tenants().limits());
    let own = only.map(|name| user(views, &store, name.to_owned()));
    let is_shown = |prefix: &[u8]| own.as_ref().is_none_or(|own| may_see(own, prefix));
    limits.users.retain(|it| only.is_none_or(|name| it.name == name));
    limits.prefixes.retain(|it| is_shown(&it.prefix));
    let mut list = TenantListResponse::default();
    if only.is_none() {
        list.keyspaces = store.keyspaces().cloned().collect();
    }
    if !limits_only {
        views.tenants().recount_history();
        let prefixes = views.tenants().usage().into_iter().map(|(_, used)| used);
        list.prefixes = prefixes.filter(|used| is_shown(&used.prefix)).collect();
        list.max_history_bytes = views.quota.max_history_bytes().unwrap_or(0);
        let rate = views.budget().default_rate();
        list.default_rates =
            Some(UserRates { requests_per_second: rate.requests, bytes_per_second: rate.bytes });
        list.users = own
            .map(|own| vec![TenantUser { keyspace: String::new(), keyspace_id: 0, ..own }])
            .unwrap_or_else(|| {
                let limited = limits.users.iter().map(|it| it.name.clone());
                let names = BTreeSet::from_iter(limited.chain(store.user_names()));
                names.into_iter().map(|name| user(views, &store, name)).collect()
            });
    }
    TenantListResponse { limits: Some(limits), newest_rules: NEWEST_RULES, ..list }
}

/// A user with a keyspace sees only the prefixes inside that.
fn may_see(user: &TenantUser, prefix: &[u8]) -> bool {
    if !user.keyspace.is_empty() {
        return prefix.starts_with(user.keyspace.as_bytes());
    }
    user.permissions.iter().any(|it| {
        it.key.starts_with(prefix)
            || KeyRange::new(it.key.clone(), it.range_end.clone()).contains(prefix)
    })
}

fn user(views: &Views, store: &Store, name: String) -> TenantUser {
    let roles = store.roles_of(&name).unwrap_or_default();
    let max_leases = views.tenants().max_leases(store, &name);
    TenantUser {
        is_tenant: max_leases.is_some(),
        leases: views.lease_count(&name),
        max_leases: max_leases.filter(|_| views.tenants().is_upgraded()).unwrap_or(0),
        lease_bytes: views.lease_bytes(&name),
        is_root: roles.iter().any(|role| role == ROOT),
        no_password: store.lacks_password(&name),
        permissions: roles.iter().flat_map(|role| store.permissions_of(role)).flatten().collect(),
        watchers: views.budget().watchers().of(&name),
        keyspace: store.keyspace_of(&name).unwrap_or_default().to_owned(),
        keyspace_id: store.keyspace_id_of(&name),
        name,
    }
}
