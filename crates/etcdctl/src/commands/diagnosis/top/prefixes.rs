//! The table of the biggest prefixes, from a member's sums.

use etcd_cli::{printable, quote, size};
use etcd_client_core::Client;
use etcd_console::output::lines;
use etcd_history::usage::{self, AskError, Usage};
use etcd_proto::historypb::{Sum, UsageRequest};
use serde_json::{Value, json};

use super::layout::Layout;

const UNSUPPORTED: &str = "no prefixes: the server runs etcd or an earlier release";

#[derive(Default)]
pub(super) struct Prefixes {
    /// The biggest first; `None` if no keys were counted.
    biggest: Option<Vec<Sum>>,
    heaviest_key: Option<Sum>,
    /// Why no keys were counted.
    note: Option<String>,
}

impl Prefixes {
    /// Finds the `rows` biggest prefixes below `root`. It needs no quorum.
    pub(super) async fn find(client: &Client, root: &[u8], depth: usize, rows: usize) -> Prefixes {
        if depth == 0 {
            return Prefixes::default();
        }
        let request = UsageRequest { serializable: true, ..Usage::request(root, depth) };
        let note = match Usage::ask(client, &request).await {
            Ok(usage) => {
                let biggest = Some(usage.biggest_prefixes(rows));
                let heaviest_key = usage.heaviest_keys.into_iter().next();
                return Prefixes { biggest, heaviest_key, note: None };
            }
            Err(AskError::Unsupported) => UNSUPPORTED.to_owned(),
            Err(AskError::Compacted) => "cannot count keys: the revision is compacted".to_owned(),
            Err(AskError::Failed(failure)) => format!("cannot count keys: {}", failure.message),
        };
        Prefixes { note: Some(note), ..Prefixes::default() }
    }

    pub(super) fn render(&self, layout: Layout) -> String {
        let row = |sum: &Sum| {
            vec![
                quote(&sum.name),
                sum.keys.to_string(),
                size(sum.live_bytes),
                size(sum.history_bytes),
            ]
        };
        let table = self.biggest.as_ref().map(|biggest| {
            let rows = Vec::from_iter(biggest.iter().take(layout.rows).map(row));
            layout.table(&["biggest prefixes", "keys", "size", "history"], &rows)
        });
        let key = self
            .heaviest_key
            .as_ref()
            .map(|key| layout.line("heaviest key: ", &usage::describe(key)));
        table.unwrap_or_default() + &lines(key.or_else(|| self.note.as_deref().map(printable)))
    }

    pub(super) fn json(&self) -> Value {
        let biggest = self.biggest.iter().flatten().map(|sum| usage::json("prefix", sum));
        let key = self.heaviest_key.as_ref().map(|key| usage::json("key", key));
        json!({"biggest": Value::from_iter(biggest), "heaviestKey": key, "note": self.note})
    }
}
