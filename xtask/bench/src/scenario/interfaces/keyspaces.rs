//! The jobs of `etcdctl tenant`, and a tenant's snapshot. One client runs them, on the route `Tenants`.

use std::fs;
use std::ops::Range;
use std::path::PathBuf;
use std::time::SystemTime;

use anyhow::{Result, ensure};
use bytes::Bytes;
use etcd_proto::etcdserverpb::DeleteRangeRequest;
use serde_json::{Value, json};

use super::caller::Caller;
use super::tools::{call, expect, has_command, own_path};
use crate::client::kv_requests::kv;
use crate::client::login;

/// The cluster has so many tenants at the usual size.
const TENANTS: u64 = 100;

/// Adds one more tenant, and deletes it.
pub(super) async fn apply_and_delete(mut caller: Caller<'_>) -> Result<()> {
    if !can_run(&caller).await {
        return Ok(());
    }
    let next = add_tenants(&caller).await?;
    let file = write_file(&caller, &tenants(next..next + 1))?;
    let apply = format!("tenant apply {}", file.display());
    let delete = format!("tenant delete cp-{next} --delete-keys --yes");
    while caller.goes_on().await {
        expect(&as_root(&caller, &apply).await?, &format!("user cp-{next}: set the keyspace"))?;
        expect(&as_root(&caller, &delete).await?, &format!("user cp-{next}: delete"))?;
    }
    Ok(())
}

pub(super) async fn list(mut caller: Caller<'_>) -> Result<()> {
    if !can_run(&caller).await {
        return Ok(());
    }
    let count = add_tenants(&caller).await?;
    while caller.goes_on().await {
        let output = as_root(&caller, "tenant list").await?;
        let open = String::from_utf8_lossy(&output).matches(" open ").count();
        ensure!(open as u64 == count, "{open} of {count} keyspaces are listed as open");
    }
    Ok(())
}

pub(super) async fn save(mut caller: Caller<'_>) -> Result<()> {
    if !can_run(&caller).await {
        return Ok(());
    }
    assign_stored_keys(&caller).await?;
    while caller.goes_on().await {
        snapshot(&caller).await?;
    }
    Ok(())
}

pub(super) async fn restore_to_time(caller: Caller<'_>) -> Result<()> {
    if !can_run(&caller).await {
        return Ok(());
    }
    assign_stored_keys(&caller).await?;
    restore(caller, &format!("--to {}", humantime::format_rfc3339_micros(SystemTime::now()))).await
}

pub(super) async fn restore_snapshot(caller: Caller<'_>) -> Result<()> {
    if !can_run(&caller).await {
        return Ok(());
    }
    assign_stored_keys(&caller).await?;
    let source = format!("--from-snapshot {} --prefix=", snapshot(&caller).await?.display());
    restore(caller, &source).await
}

/// A restore writes only the keys that differ, so the tenant first deletes all of its keys.
async fn restore(mut caller: Caller<'_>, source: &str) -> Result<()> {
    let mut client = kv(&caller.connect().await?);
    let zero = Bytes::from_static(&[0]);
    let all = DeleteRangeRequest { key: zero.clone(), range_end: zero, prev_kv: false };
    let line = format!("tenant restore {} --yes {source}", login::NAME);
    let answer = format!("{} to restore", caller.stored_keys());
    while caller.goes_on().await {
        client.delete_range(all.clone()).await?;
        expect(&as_root(&caller, &line).await?, &answer)?;
    }
    Ok(())
}

/// A release has keyspaces if it can restore one.
async fn can_run(caller: &Caller<'_>) -> bool {
    caller.is_alone() && has_command(caller, "tenant restore").await
}

/// Returns their number.
async fn add_tenants(caller: &Caller<'_>) -> Result<u64> {
    let count = TENANTS * caller.scale;
    let file = write_file(caller, &tenants(0..count))?;
    as_root(caller, &format!("tenant apply {}", file.display())).await?;
    Ok(count)
}

/// Makes the prefix of the stored keys the keyspace of the route's user.
async fn assign_stored_keys(caller: &Caller<'_>) -> Result<()> {
    let file = write_file(caller, &json!({"users": {(login::NAME): {"keyspace": "k"}}}))?;
    as_root(caller, &format!("tenant apply {} --force", file.display())).await.map(drop)
}

/// Returns a file for `tenant apply`, in which each tenant has a keyspace and a quota.
fn tenants(numbers: Range<u64>) -> Value {
    let mut file = json!({"users": {}, "prefixes": {}});
    for number in numbers {
        let prefix = format!("/clusters/{number}/");
        file["users"][format!("cp-{number}")] = json!({"keyspace": prefix});
        file["prefixes"][prefix] = json!({"max-bytes": "2GiB"});
    }
    file
}

fn write_file(caller: &Caller<'_>, tenants: &Value) -> Result<PathBuf> {
    let file = own_path(caller, "yaml");
    fs::write(&file, tenants.to_string())?;
    Ok(file)
}

async fn snapshot(caller: &Caller<'_>) -> Result<PathBuf> {
    let file = own_path(caller, "db");
    let line = format!("snapshot save {} {}", file.display(), login::user_flag(login::NAME));
    expect(&call(caller, &line).await?, "Snapshot saved")?;
    Ok(file)
}

async fn as_root(caller: &Caller<'_>, line: &str) -> Result<Vec<u8>> {
    call(caller, &format!("{line} {}", login::user_flag("root"))).await
}
