//! The jobs of `etcdctl kube`, on one namespace that has a ConfigMap for each stored key. One client runs them.

use anyhow::{Result, ensure};
use bytes::Bytes;
use etcd_proto::etcdserverpb::DeleteRangeRequest;
use rand::SeedableRng as _;
use rand::rngs::SmallRng;
use serde_json::{Value, json};

use super::caller::Caller;
use super::tools::{call, expect, has_command};
use crate::client::kv_requests::{self, TXN_PUTS, kv};
use crate::load::keys;

const NAMESPACE: &str = "/registry/namespaces/prod";
/// The bounds of its ConfigMaps' keys.
const CONFIG_MAPS: [&str; 2] = ["/registry/configmaps/prod/", "/registry/configmaps/prod0"];
/// Each ConfigMap is created, and changed once.
const VERSIONS: usize = 2;

/// Runs `line`, which must print `answer` once for each ConfigMap.
pub(super) async fn read(mut caller: Caller<'_>, line: &str, answer: &str) -> Result<()> {
    if !can_run(&caller).await {
        return Ok(());
    }
    store_objects(&caller).await?;
    while caller.goes_on().await {
        let output = call(&caller, line).await?;
        let count = String::from_utf8_lossy(&output).matches(answer).count();
        ensure!(count as u64 == caller.stored_keys(), "the output has {answer:?} {count} times");
    }
    Ok(())
}

/// Marks the namespace, deletes its objects and then the namespace, and brings them all back.
pub(super) async fn undo(mut caller: Caller<'_>) -> Result<()> {
    if !can_run(&caller).await {
        return Ok(());
    }
    store_objects(&caller).await?;
    let mut client = kv(&caller.connect().await?);
    let mut terminating = namespace();
    terminating["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
    let answer = format!("\n{} written\n", caller.stored_keys() + 1);
    while caller.goes_on().await {
        client.put(kv_requests::put(NAMESPACE.into(), terminating.to_string().into())).await?;
        for [key, range_end] in [CONFIG_MAPS, [NAMESPACE, ""]].map(|it| it.map(Bytes::from)) {
            client.delete_range(DeleteRangeRequest { key, range_end, prev_kv: false }).await?;
        }
        expect(&call(&caller, "kube undo namespace/prod --yes").await?, &answer)?;
    }
    Ok(())
}

async fn can_run(caller: &Caller<'_>) -> bool {
    caller.is_alone() && has_command(caller, "kube").await
}

async fn store_objects(caller: &Caller<'_>) -> Result<()> {
    let mut client = kv(&caller.connect().await?);
    client.put(kv_requests::put(NAMESPACE.into(), namespace().to_string().into())).await?;
    let mut random = SmallRng::seed_from_u64(caller.scale);
    let numbers = Vec::from_iter(0..caller.stored_keys());
    for _ in 0..VERSIONS {
        for batch in numbers.chunks(TXN_PUTS) {
            let pairs = batch.iter().map(|number| {
                config_map(*number, &keys::value(&mut random, caller.config.value_bytes))
            });
            client.txn(kv_requests::puts(pairs)).await?;
        }
    }
    Ok(())
}

fn namespace() -> Value {
    json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "prod"}})
}

/// Returns its key and its JSON.
fn config_map(number: u64, value: &[u8]) -> (Bytes, Bytes) {
    let name = format!("map-{number}");
    let object = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": name},
        "data": {"value": String::from_utf8_lossy(value)},
    });
    (format!("{}{name}", CONFIG_MAPS[0]).into(), object.to_string().into())
}
