//! Prints the sums as lines with bars, or as JSON.

use etcd_cli::size;
use etcd_console::output::Printer;
use etcd_proto::historypb::Sum;
use serde_json::{Value, json};

use super::tree::Tree;
use crate::usage::{self, Usage, add, weight};

/// The text has this many prefixes below each prefix, and one line for the others.
const SHOWN_PREFIXES: usize = 10;
const BAR_CHARS: u64 = 10;

pub(super) fn text(usage: &Usage, printer: Printer) -> String {
    let tree = Tree::of(usage);
    let line = |sum: &Sum, name: &str| {
        let numbers = [
            sum.keys.to_string(),
            size(sum.live_bytes),
            size(sum.history_bytes),
            sum.writes.to_string(),
        ];
        columns(&numbers, &bar(sum, weight(&tree.total)), name)
    };
    let head = |name| columns(&["KEYS", "LIVE", "HISTORY", "WRITES"].map(String::from), "", name);
    let root =
        if usage.root.is_empty() { "(all keys)".to_owned() } else { printer.word(&usage.root) };
    let mut text = head("PREFIX");
    // The lines that are still to come, the next one last. The line of the other prefixes has nothing below it.
    let mut pending = vec![(tree.total.clone(), root, Some(0))];
    while let Some((sum, name, level)) = pending.pop() {
        text += &line(&sum, &name);
        let Some(level) = level.map(|level: usize| level + 1) else { continue };
        let indent = "  ".repeat(level);
        let below = tree.below(&sum.name);
        let (shown, others) = below.split_at(below.len().min(SHOWN_PREFIXES));
        if !others.is_empty() {
            let mut rest = Sum::default();
            others.iter().for_each(|other| add(&mut rest, other));
            pending.push((rest, format!("{indent}({} more)", others.len()), None));
        }
        for sum in shown.iter().rev() {
            pending.push((
                sum.clone(),
                format!("{indent}{}", printer.word(&sum.name)),
                Some(level),
            ));
        }
    }
    if !usage.heaviest_keys.is_empty() {
        text += "\n";
        text += &head("HEAVIEST KEYS");
        text.extend(usage.heaviest_keys.iter().map(|key| line(key, &printer.word(&key.name))));
    }
    text + &format!(
        "\nAt revision {}, with the writes after revision {}. █ is live, and ░ is history.\n",
        usage.revision,
        usage.since_revision.max(1)
    )
}

/// The name comes last, so that a long one moves no other column.
fn columns([keys, live, history, writes]: &[String; 4], bar: &str, name: &str) -> String {
    format!("{keys:>8} {live:>7} {history:>7} {writes:>8}  {bar:<0$} {name}\n", BAR_CHARS as usize)
}

/// The share of a sum in all bytes.
fn bar(sum: &Sum, total_bytes: u64) -> String {
    let chars = |bytes: u64| ((bytes * BAR_CHARS + total_bytes / 2) / total_bytes.max(1)) as usize;
    let live = chars(sum.live_bytes);
    "█".repeat(live) + &"░".repeat(chars(weight(sum)) - live)
}

/// It has all prefixes, in the order of the text.
pub(super) fn json(usage: &Usage) -> String {
    let tree = Tree::of(usage);
    let mut prefixes = Vec::new();
    let mut pending = vec![(&tree.total, 0)];
    while let Some((sum, level)) = pending.pop() {
        let mut prefix = usage::json("prefix", sum);
        prefix["level"] = json!(level);
        // There may be millions, and as text they take far less memory.
        prefixes.push(prefix.to_string());
        pending.extend(tree.below(&sum.name).iter().rev().map(|below| (below, level + 1)));
    }
    let keys = Value::from_iter(usage.heaviest_keys.iter().map(|key| usage::json("key", key)));
    format!(
        "{{\"revision\":{},\"sinceRevision\":{},\"prefixes\":[{}],\"heaviestKeys\":{keys}}}\n",
        usage.revision,
        usage.since_revision.max(1),
        prefixes.join(",")
    )
}
