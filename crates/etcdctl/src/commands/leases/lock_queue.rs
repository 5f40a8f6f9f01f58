//! `lock --list`: the holder of a lock, and who waits for it.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use etcd_cli::{Failure, Format, printable_json, table};
use etcd_client_core::Client;
use etcd_client_core::key_range::prefix_request;
use etcd_console::Result;
use etcd_console::output::{Printer, lease_id, lines};
use etcd_console::terminal::print;
use etcd_history::describe_change;
use etcd_proto::historypb::{Change, ChangesRequest};
use etcd_proto::mvccpb::KeyValue;
use futures_util::{StreamExt as _, stream};
use serde_json::{Value, json};

const COLUMNS: [&str; 7] = ["state", "key", "lease", "revision", "since", "who", "from"];
/// How many authors are looked up at a time.
const CONCURRENT_LOOKUPS: usize = 8;

pub(super) async fn list(client: &Client, printer: Printer, name: &[u8]) -> Result {
    if matches!(printer.format, Format::Fields | Format::Protobuf) {
        return Err(Failure::unsupported("lock --list prints only text, a table or JSON"));
    }
    let request = prefix_request(&[name, b"/"].concat(), 0);
    let mut queue = client.timed().call(request).await?.kvs;
    queue.sort_by_key(|kv| kv.create_revision);
    // One deadline covers all, so that a slow archive only hides authors.
    let client = client.timed();
    let lookups = stream::iter(&queue).map(|kv| creation(&client, kv));
    let changes: Vec<_> = lookups.buffered(CONCURRENT_LOOKUPS).collect().await;
    let entries = queue.iter().zip(&changes).enumerate();
    if printer.format == Format::Json {
        let queue = entries.map(|(place, (kv, change))| entry_json(place, kv, change));
        return print(
            printable_json(&json!({"queue": Value::from_iter(queue)}).to_string()) + "\n",
        );
    }
    let rows = entries.map(|(place, (kv, change))| {
        let state = if place == 0 { "holds" } else { "waits" };
        let own = [state.to_owned(), printer.word(&kv.key), lease_id(kv.lease)];
        Vec::from_iter(own.into_iter().chain(describe_change(change)))
    });
    match printer.format {
        Format::Table => print(table(&COLUMNS, &Vec::from_iter(rows))),
        _ => print(lines(rows.map(|row| row.join(", ")))),
    }
}

/// The change that has created a key. It has no time and no author if the history is gone, or the server is etcd.
async fn creation(client: &Client, kv: &KeyValue) -> Change {
    let revision = kv.create_revision;
    let request = ChangesRequest {
        key: kv.key.clone(),
        first_revision: revision,
        last_revision: revision,
        keys_only: true,
        ..ChangesRequest::default()
    };
    let change = client.call(request).await.ok().and_then(|mut page| page.changes.pop());
    change.unwrap_or(Change { revision, ..Change::default() })
}

fn entry_json(place: usize, kv: &KeyValue, change: &Change) -> Value {
    let author = change
        .author
        .as_ref()
        .map(|it| json!({"user": it.user, "certificate": it.certificate, "address": it.address}));
    json!({
        "holds": place == 0,
        "key": BASE64_STANDARD.encode(&kv.key),
        "lease": kv.lease,
        "revision": kv.create_revision,
        "time_micros": Some(change.time_micros).filter(|it| *it != 0),
        "author": author,
    })
}
