//! Restores the rules that hold between the tables of a state, after rows were lost.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use etcd_input::quote_list;
use etcd_mvcc::Mvcc;
use etcd_proto::authpb::{Role, User};
use etcd_proto::leasepb::Lease;
use etcd_storage::{Batch, Storage, Table};
use prost::Message;

/// The TTL with which a lost lease is granted again. A client that still holds the lease has this
/// long to renew it.
const TTL_SECONDS: i64 = 600;
/// The user that authentication needs, and its role, which needs no row.
pub(super) const ROOT: &str = "root";

/// Gives each leased key a lease and each grant a role. Returns a sentence for each kind of change.
pub(super) fn restore(storage: &Storage) -> Result<Vec<String>, etcd_mvcc::Error> {
    let leased = Mvcc::open(storage.clone())?.0.leased_keys()?.into_iter().map(|(_, id)| id);
    let (mut batch, mut done) =
        (Batch::new(), Vec::from_iter(grant_again(storage, leased.collect())?));
    let users = rows::<User>(storage, Table::AuthUsers)?;
    let roles = rows::<Role>(storage, Table::AuthRoles)?;
    let mut lost: BTreeSet<&String> = users.values().flat_map(|user| &user.roles).collect();
    lost.retain(|name| *name != ROOT && !roles.contains_key(name.as_bytes()));
    for name in &lost {
        let role = Role { name: name.as_bytes().to_vec().into(), ..Role::default() };
        batch.put(Table::AuthRoles, name.as_bytes(), &role.encode_to_vec());
    }
    if !lost.is_empty() {
        done.push(format!(
            "these roles were lost, and are added again without permissions: {}",
            quote_list(&lost)
        ));
    }
    storage.commit(batch)?;
    Ok(done)
}

/// Grants those of some leases that do not exist. Returns a sentence if there are any.
pub(super) fn grant_again(
    storage: &Storage,
    mut ids: BTreeSet<i64>,
) -> Result<Option<String>, etcd_storage::Error> {
    let (leases, mut batch) = (rows::<Lease>(storage, Table::Lease)?, Batch::new());
    ids.retain(|id| !leases.contains_key(&id.to_be_bytes()[..]));
    for &id in &ids {
        let lease = Lease { id, ttl: TTL_SECONDS, ..Lease::default() };
        batch.put(Table::Lease, &id.to_be_bytes(), &lease.encode_to_vec());
    }
    storage.commit(batch)?;
    Ok((!ids.is_empty()).then(|| format!(
        "{} leases of keys were lost, and are granted again for {TTL_SECONDS} s: their keys expire unless their clients renew them",
        ids.len()
    )))
}

fn rows<M: Message + Default>(
    storage: &Storage,
    table: Table,
) -> Result<BTreeMap<Vec<u8>, M>, etcd_storage::Error> {
    let mut rows = BTreeMap::new();
    storage.scan(table, &[]..&[], |key, value| {
        rows.insert(key.to_vec(), M::decode(value).unwrap_or_default());
        ControlFlow::Continue(())
    })?;
    Ok(rows)
}
