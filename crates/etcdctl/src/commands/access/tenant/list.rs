//! Prints the tenants as tables, or as JSON.

use std::collections::BTreeMap;

use etcd_cli::{Failure, Format, printable_json, size, table};
use etcd_client_core::Client;
use etcd_console::Result;
use etcd_console::output::{Printer, word};
use etcd_console::terminal::print;
use etcd_proto::authpb::Permission;
use etcd_proto::etcdserverpb::{
    Keyspace, PrefixLimit, PrefixUse, TenantListRequest, TenantListResponse, TenantUser, UserLimit,
};
use serde_json::{Value, json};

use super::keyspaces::Keyspaces;
use super::ranges::Range;
use super::{limits, rights};

pub(super) async fn print_all(client: &Client, printer: Printer) -> Result {
    if matches!(printer.format, Format::Fields | Format::Protobuf) {
        return Err(Failure::unsupported("tenant list prints only tables or JSON"));
    }
    let list = client.timed().call(TenantListRequest::default()).await;
    let list = list.map_err(|error| Failure::error(limits::explain(error)))?;
    let keyspaces = keyspaces_with_users(&list);
    let (all, none) = (list.limits.unwrap_or_default(), UserLimit::default());
    let limited = BTreeMap::from_iter(all.users.iter().map(|it| (&it.name, it)));
    let users = list.users.iter().map(|it| (it, *limited.get(&it.name).unwrap_or(&&none)));
    let used = BTreeMap::from_iter(list.prefixes.iter().map(|it| (&it.prefix, it)));
    let prefixes = all.prefixes.iter().map(|it| (it, used.get(&it.prefix).copied()));
    let defaults = limits::of_user(&UserLimit { rates: list.default_rates, ..none.clone() });
    if printer.format == Format::Json {
        let json = json!({
            "replicated": all.is_replicated,
            "default-rates": limits_json(defaults),
            "users": Vec::from_iter(users.map(user_json)),
            "prefixes": Vec::from_iter(prefixes.map(prefix_json)),
            "keyspaces": Vec::from_iter(keyspaces.iter().map(keyspace_json)),
        });
        return print(printable_json(&json.to_string()) + "\n");
    }
    let names = ["user", "permissions", "limits", "leases", "watchers"];
    print(table(&names, &Vec::from_iter(users.map(user_row))))?;
    if !defaults.is_empty() {
        let rates = limit_texts(defaults).join(", ");
        print(format!("Users without a rate of their own have this member's: {rates}\n"))?;
    }
    let names = ["prefix", "limits", "keys", "bytes", "history"];
    print(table(&names, &Vec::from_iter(prefixes.map(prefix_row))))?;
    if keyspaces.is_empty() {
        return Ok(());
    }
    let names = ["keyspace", "users", "state", "compacted up to"];
    print(table(&names, &Vec::from_iter(keyspaces.iter().map(keyspace_row))))
}

/// By prefix. One that only its users name is closed.
fn keyspaces_with_users(list: &TenantListResponse) -> Vec<(Keyspace, Vec<String>)> {
    let stored = list.keyspaces.iter().map(|it| (it.prefix.clone(), (it.clone(), Vec::new())));
    let mut all = BTreeMap::from_iter(stored);
    for (user, prefix) in Keyspaces::of(list).users {
        let missing = Keyspace { prefix: prefix.clone(), ..Keyspace::default() };
        all.entry(prefix).or_insert((missing, Vec::new())).1.push(user);
    }
    all.into_values().collect()
}

fn keyspace_row((keyspace, users): &(Keyspace, Vec<String>)) -> Vec<String> {
    let users = Vec::from_iter(users.iter().map(word)).join(", ");
    let state = if keyspace.is_open { "open" } else { "closed" };
    let floor = if keyspace.floor > 0 { keyspace.floor.to_string() } else { String::new() };
    vec![word(&keyspace.prefix), users, state.to_owned(), floor]
}

fn keyspace_json((keyspace, users): &(Keyspace, Vec<String>)) -> Value {
    json!({
        "prefix": keyspace.prefix,
        "users": users,
        "closed": !keyspace.is_open,
        "compact-revision": keyspace.floor.max(0),
    })
}

fn limit_texts(limits: Vec<(&str, u64)>) -> Vec<String> {
    let text = |(name, value): (&str, u64)| match name.contains("bytes") {
        true => format!("{name} {}", size(value)),
        false => format!("{name} {value}"),
    };
    limits.into_iter().map(text).collect()
}

/// The limits of a user that are in force. Its `max-leases` may be the default.
fn in_force(user: &TenantUser, limit: &UserLimit) -> Vec<(&'static str, u64)> {
    let max_leases = Some(user.max_leases).filter(|most| *most > 0);
    limits::of_user(&UserLimit { max_leases, ..limit.clone() })
}

fn user_row((user, limit): (&TenantUser, &UserLimit)) -> Vec<String> {
    let rights = match user.is_root {
        true => "root".to_owned(),
        false if !user.keyspace.is_empty() => format!("keyspace {}", word(&user.keyspace)),
        false => Vec::from_iter(user.permissions.iter().map(rights::describe)).join(", "),
    };
    let mut limits = limit_texts(in_force(user, limit));
    limits.extend(limits::is_exempt(limit).then(|| "exempt from all rates".to_owned()));
    let leases = if user.is_tenant { user.leases.to_string() } else { String::new() };
    vec![word(&user.name), rights, limits.join(", "), leases, user.watchers.to_string()]
}

fn prefix_row((limit, used): (&PrefixLimit, Option<&PrefixUse>)) -> Vec<String> {
    let bytes = |bytes: i64| size(bytes.unsigned_abs());
    let used = used.map(|it| [it.keys.to_string(), bytes(it.bytes), bytes(it.history_bytes)]);
    let limits = limit_texts(limits::of_prefix(limit)).join(", ");
    [word(&limit.prefix), limits].into_iter().chain(used.unwrap_or_default()).collect()
}

fn limits_json(limits: Vec<(&str, u64)>) -> Value {
    limits.into_iter().collect()
}

fn user_json((user, limit): (&TenantUser, &UserLimit)) -> Value {
    json!({
        "name": user.name,
        "root": user.is_root,
        "tenant": user.is_tenant,
        "rights": Vec::from_iter(user.permissions.iter().map(permission_json)),
        "keyspace": Some(&user.keyspace).filter(|it| !it.is_empty()),
        "limits": limits_json(in_force(user, limit)),
        "exempt": limits::is_exempt(limit),
        "leases": user.leases,
        "watchers": user.watchers,
    })
}

fn permission_json(it: &Permission) -> Value {
    let kind = rights::kind(it);
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    match Range::of(it).prefix() {
        Some(prefix) => json!({"kind": kind, "prefix": text(&prefix)}),
        None => json!({"kind": kind, "key": text(&it.key), "range-end": text(&it.range_end)}),
    }
}

fn prefix_json((limit, used): (&PrefixLimit, Option<&PrefixUse>)) -> Value {
    json!({
        "prefix": String::from_utf8_lossy(&limit.prefix),
        "limits": limits_json(limits::of_prefix(limit)),
        "keys": used.map(|it| it.keys),
        "bytes": used.map(|it| it.bytes),
        "history-bytes": used.map(|it| it.history_bytes),
    })
}
