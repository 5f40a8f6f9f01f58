//! Shows how a write changes a value: as Kubernetes' YAML, as indented JSON, as lines of text, or by its size.

use std::time::{Duration, Instant};

use console::style;
use etcd_console::output::{Printer, escape, word};
use etcd_kube::{Comparison, Text};
use etcd_proto::mvccpb::Event;
use etcd_proto::mvccpb::event::EventType;
use similar::{Algorithm, ChangeTag, capture_diff_slices_deadline};

use crate::past::reader::is_lost;

/// After this time, the lines of a value that are not compared yet count as changed.
const DIFF_TIME: Duration = Duration::from_secs(1);

const REMOVED: &str = "-";
const ADDED: &str = "+";
const UNCHANGED: &str = " ";
const REMARK: &str = "#";
const UNKNOWN: &str = "?";

/// A sign, and printable text.
pub(crate) type Line = (&'static str, String);

/// The lines below an event of the history.
pub(crate) fn of_change(printer: Printer, event: &Event) -> Vec<Line> {
    let mut lines = Vec::from_iter(unknown_value(event));
    if event.kv.as_ref().is_some_and(is_lost) {
        return lines;
    }
    let Some(comparison) = objects(printer, event) else {
        lines.extend(of_bytes(printer, event));
        return lines;
    };
    if lines.is_empty() && !comparison.managers.is_empty() {
        lines.push((REMARK, format!("field manager {}", managers(&comparison))));
    }
    lines.extend(unless_status_only(comparison));
    lines
}

/// The lines below a step of a plan.
pub(crate) fn of_plan(printer: Printer, event: &Event) -> String {
    let lines =
        objects(printer, event).map_or_else(|| of_bytes(printer, event), unless_status_only);
    render(unknown_value(event).into_iter().chain(lines))
}

/// The values before and after an event.
pub(crate) fn values(event: &Event) -> [Option<&[u8]>; 2] {
    let new = event.kv.as_ref().filter(|_| event.r#type() == EventType::Put);
    [event.prev_kv.as_ref(), new].map(|kv| kv.map(|kv| &kv.value[..]))
}

/// A line if the event's value cannot be read, or the one that the key had before.
pub(crate) fn unknown_value(event: &Event) -> Option<Line> {
    if event.kv.as_ref().is_some_and(is_lost) {
        return Some((
            UNKNOWN,
            "the plain value is withheld, since its resource is encrypted now".to_owned(),
        ));
    }
    let is_creation =
        event.r#type() == EventType::Put && event.kv.as_ref().is_some_and(|kv| kv.version == 1);
    (event.prev_kv.is_none() && !is_creation)
        .then(|| (UNKNOWN, "the value before is unknown".to_owned()))
}

/// The field managers of a change, as one cell.
pub(crate) fn managers(comparison: &Comparison) -> String {
    Vec::from_iter(comparison.managers.iter().map(word)).join(" and ")
}

pub(crate) fn of_objects(comparison: Comparison) -> Vec<Line> {
    let alone = |sign, text| match text {
        None => Vec::new(),
        Some(Text::Opaque(reason)) => vec![(sign, reason)],
        Some(Text::Yaml(yaml)) => {
            yaml.lines().map(|line| (sign, escape(line.as_bytes()))).collect()
        }
    };
    match comparison.into_texts() {
        [Some(Text::Yaml(old)), Some(Text::Yaml(new))] => of_trees(Some(&old), Some(&new)),
        [old, new] => [alone(REMOVED, old), alone(ADDED, new)].concat(),
    }
}

pub(crate) fn render(lines: impl IntoIterator<Item = Line>) -> String {
    lines.into_iter().map(|(sign, line)| coloured(sign, &line)).collect()
}

/// A line of a diff, with its colour if stdout is a terminal.
pub(crate) fn coloured(sign: &str, line: &str) -> String {
    let text = style(format!("{sign} {line}"));
    let coloured = match sign {
        REMOVED => text.red(),
        ADDED => text.green(),
        _ => text,
    };
    format!("  {coloured}\n")
}

fn objects(printer: Printer, event: &Event) -> Option<Comparison> {
    let [old, new] = values(event);
    if printer.is_hex { None } else { Comparison::new(old, new) }
}

fn unless_status_only(comparison: Comparison) -> Vec<Line> {
    match comparison.is_status_only {
        true => vec![(REMARK, "only the status or the managed fields differ".to_owned())],
        false => of_objects(comparison),
    }
}

fn of_bytes(printer: Printer, event: &Event) -> Vec<Line> {
    let [old, new] = values(event);
    if !printer.is_hex {
        let is_binary = |value: &[u8]| value.contains(&0) || str::from_utf8(value).is_err();
        if [old, new].into_iter().flatten().any(is_binary) {
            let size = |(sign, value): (_, Option<&[u8]>)| {
                Some((sign, format!("({} bytes; --hex shows them)", value?.len())))
            };
            return [(REMOVED, old), (ADDED, new)].into_iter().filter_map(size).collect();
        }
        if let Some(lines) = of_json(old, new) {
            return lines;
        }
    }
    let changed = compare(old, new).into_iter().filter(|(sign, _)| *sign != UNCHANGED);
    changed.map(|(sign, line)| (sign, printer.text(line))).collect()
}

/// `None` if a value is no object or array of JSON, or if they differ only in white space.
fn of_json(old: Option<&[u8]>, new: Option<&[u8]>) -> Option<Vec<Line>> {
    let indent = |value: Option<&[u8]>| value.map_or(Some(None), |value| indented(value).map(Some));
    Some(of_trees(indent(old)?.as_deref(), indent(new)?.as_deref()))
        .filter(|lines| !lines.is_empty())
}

/// Changes only white space. Printing the parsed value would round long numbers, and drop repeated names.
fn indented(json: &[u8]) -> Option<String> {
    // The parser also bounds the depth.
    serde_json::from_slice::<serde_json::Value>(json)
        .ok()
        .filter(|it| it.is_object() || it.is_array())?;
    let mut text = String::new();
    let mut depth = 0;
    let mut letters = str::from_utf8(json).ok()?.chars();
    while let Some(letter) = letters.next() {
        if letter.is_ascii_whitespace() {
            continue;
        }
        let is_closing = matches!(letter, '}' | ']');
        let follows_opening = text.ends_with(['{', '[']);
        depth -= usize::from(is_closing);
        if text.ends_with(',') || is_closing != follows_opening {
            text += &format!("\n{}", "  ".repeat(depth));
        }
        text.push(letter);
        match letter {
            '{' | '[' => depth += 1,
            ':' => text.push(' '),
            '"' => copy_string(&mut letters, &mut text),
            _ => {}
        }
    }
    Some(text)
}

/// Copies the rest of a JSON string, with its closing quote.
fn copy_string(letters: &mut std::str::Chars, text: &mut String) {
    while let Some(letter) = letters.next() {
        text.push(letter);
        match letter {
            '\\' => text.extend(letters.next()),
            '"' => return,
            _ => {}
        }
    }
}

/// The changed lines of indented texts. Each follows the unchanged lines under which it stands, which name its field.
fn of_trees(old: Option<&str>, new: Option<&str>) -> Vec<Line> {
    let mut lines = Vec::new();
    // The lines above this one that are less deep, and have not been shown.
    let mut parents: Vec<&[u8]> = Vec::new();
    for (sign, line) in compare(old.map(str::as_bytes), new.map(str::as_bytes)) {
        let is_blank = line.trim_ascii().is_empty();
        if !is_blank {
            parents.retain(|parent| depth(parent) < depth(line));
        }
        if sign != UNCHANGED {
            lines.extend(parents.drain(..).map(|parent| (UNCHANGED, escape(parent))));
            lines.push((sign, escape(line)));
        } else if !is_blank {
            parents.push(line);
        }
    }
    lines
}

/// In YAML, the items of a list have the indentation of its name, and yet are below it.
fn depth(line: &[u8]) -> (usize, bool) {
    let text = line.trim_ascii_start();
    (line.len() - text.len(), text.starts_with(b"- "))
}

/// All lines of both values in order, each with its sign.
fn compare<'v>(old: Option<&'v [u8]>, new: Option<&'v [u8]>) -> Vec<(&'static str, &'v [u8])> {
    let [old, new] = [old, new].map(|value| {
        Vec::from_iter(value.into_iter().flat_map(|value| value.split(|byte| *byte == b'\n')))
    });
    let deadline = Instant::now() + DIFF_TIME;
    let edits = capture_diff_slices_deadline(Algorithm::Myers, &old, &new, Some(deadline));
    let changes = edits.iter().flat_map(|edit| edit.iter_changes(&old, &new));
    let signed = changes.map(|change| match change.tag() {
        ChangeTag::Equal => (UNCHANGED, change.value()),
        ChangeTag::Delete => (REMOVED, change.value()),
        ChangeTag::Insert => (ADDED, change.value()),
    });
    signed.collect()
}
