//! Prints the plan of an undo or an import, and its result.

use std::borrow::Cow;
use std::fmt;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use etcd_cli::{Format, ParsedArgs, print_error, shell_word, table};
use etcd_console::output::{Printer, lines, unsupported};
use etcd_console::terminal::print;
use etcd_console::{Result, context};
use serde_json::json;

use super::plan;
use super::step::{Status, Step};
use crate::history::diff;
use crate::past::reader::PastReader;

/// Diffs are made for this many keys at a time, whose current values are held.
const DIFF_KEYS: usize = 500;

pub(crate) struct Report {
    printer: Printer,
    /// The word for the action that creates a key.
    creation: &'static str,
    /// The status of each step in the plan that was shown.
    planned: Vec<Status>,
}

/// The keys that the way back names.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    pub(crate) arguments: &'a [Vec<u8>],
    pub(crate) is_prefix: bool,
}

/// What is shown of one step.
struct Row {
    action: Cow<'static, str>,
    key: String,
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, {}", self.action, self.key)
    }
}

impl Report {
    pub(crate) fn new(printer: Printer, steps: &[Step], creation: &'static str) -> Result<Report> {
        match printer.format {
            Format::Fields => Err(unsupported("fields")),
            Format::Protobuf => Err(unsupported("protobuf")),
            _ => Ok(Report {
                printer,
                creation,
                planned: steps.iter().map(|it| it.status).collect(),
            }),
        }
    }

    pub(crate) fn show_plan(&self, steps: &[Step]) -> Result {
        self.show(&self.rows(steps.iter()))?;
        self.show_sum(steps)
    }

    /// Shows each step, and under a planned one how it changes the value.
    pub(crate) async fn show_plan_with_diffs(&self, reader: &PastReader, steps: &[Step]) -> Result {
        for steps in steps.chunks(DIFF_KEYS) {
            let present =
                steps.iter().filter(|it| it.status == Status::Planned && it.mod_revision != 0);
            let current = reader.values(present.map(|it| it.key.clone()).collect(), reader.current);
            let current = current.await?.ok_or_else(plan::overtaken)?;
            let mut text = String::new();
            for step in steps {
                text += &lines([self.row(step)]);
                if step.status == Status::Planned {
                    text += &diff::of_plan(self.printer, &step.event(current.get(&step.key)));
                }
            }
            self.show(&text)?;
        }
        self.show_sum(steps)
    }

    /// Shows the last line of the plan.
    pub(crate) fn show_sum(&self, steps: &[Step]) -> Result {
        let creation = self.creation;
        let [create, overwrite, delete] = [creation, "overwrite", "delete"].map(|action| {
            let planned = steps.iter().filter(|step| step.status == Status::Planned);
            planned.filter(|step| step.action(creation) == action).count()
        });
        let leave = steps.len() - create - overwrite - delete;
        self.show(&format!(
            "{create} to {creation}, {overwrite} to overwrite, {delete} to delete, {leave} to leave\n"
        ))
    }

    /// Shows what went otherwise than planned, and the command that takes the writes back.
    pub(crate) fn result(&self, steps: &[Step], reverse: Option<String>) -> Result {
        if self.printer.format == Format::Json {
            let keys = steps.iter().map(|step| {
                json!({
                    "key": BASE64_STANDARD.encode(&step.key),
                    "action": step.action(self.creation),
                    "status": step.status.name(),
                    "revision": step.written_at(),
                })
            });
            return print(format!(
                "{}\n",
                json!({"keys": keys.collect::<Vec<_>>(), "undo": reverse})
            ));
        }
        let tried =
            steps.iter().zip(&self.planned).filter(|(step, planned)| step.status != **planned);
        let (written, left): (Vec<_>, _) =
            tried.map(|(step, _)| step).partition(|step| step.written_at().is_some());
        print(format!("{}{} written\n", self.rows(left.into_iter()), written.len()))?;
        print(lines(reverse.map(|command| format!("To undo this: {command}"))))
    }

    /// With JSON the plan goes to stderr, so that stdout has one document.
    fn show(&self, text: &str) -> Result {
        if self.printer.format != Format::Json {
            return print(text);
        }
        print_error(text);
        Ok(())
    }

    fn row(&self, step: &Step) -> Row {
        let action = match step.status {
            Status::Planned => step.action(self.creation).into(),
            Status::Unknown => step.status.name().into(),
            status => format!("leave ({})", status.name()).into(),
        };
        Row { action, key: self.printer.word(&step.key) }
    }

    fn rows<'s>(&self, steps: impl Iterator<Item = &'s Step>) -> String {
        let rows = steps.map(|step| self.row(step));
        if self.printer.format != Format::Table {
            return lines(rows);
        }
        let cells = Vec::from_iter(rows.map(|row| vec![row.action.into_owned(), row.key]));
        if cells.is_empty() { String::new() } else { table(&["action", "key"], &cells) }
    }
}

/// An undo of the same keys in the same cluster from another source, for a shell.
pub(super) fn undo_command(args: &ParsedArgs, scope: Scope, source: &str) -> String {
    let mut flags = Vec::from_iter(scope.is_prefix.then(|| "--prefix".to_owned()));
    flags.extend(given_switches(args, &["with-leases", "force"]));
    flags.extend(given_texts(args, &["match", "tenant"]));
    command_line(args, &format!("undo {source}"), flags, scope.arguments)
}

/// Those of some Boolean flags that are on, for a shell. The command need not have them.
pub(crate) fn given_switches(args: &ParsedArgs, names: &[&str]) -> Vec<String> {
    let given = names.iter().filter(|name| args.is_set(name) && args.is_true(name));
    given.map(|name| format!("--{name}")).collect()
}

/// Each value of some string flags, for a shell. The command need not have them.
pub(crate) fn given_texts(args: &ParsedArgs, names: &[&str]) -> Vec<String> {
    let values =
        names.iter().flat_map(|name| args.texts(name).into_iter().map(move |it| (name, it)));
    values.map(|(name, value)| format!("--{name}={}", shell_word(value.as_bytes()))).collect()
}

/// A command for the same cluster, for a shell. It has no secret.
pub(crate) fn command_line(
    args: &ParsedArgs,
    command: &str,
    flags: Vec<String>,
    arguments: &[Vec<u8>],
) -> String {
    // A later shell may name another cluster. These stay variables, since a flag must not meet its variable.
    let places = context::TARGETS.map(|(_, variable)| variable);
    let places = places.into_iter().filter(|_| context::chosen(args).is_none());
    let mut words = Vec::from_iter(places.filter_map(|name| {
        let value = std::env::var_os(name).filter(|value| !value.is_empty())?;
        Some(format!("{name}={}", shell_word(value.as_encoded_bytes())))
    }));
    words.push(format!("etcdctl {command}"));
    // The variable that has chosen the context may be gone by then.
    let chosen = context::chosen(args).filter(|_| !args.is_set("context"));
    words.extend(chosen.map(|name| format!("--context={}", shell_word(name.as_bytes()))));
    words.extend(flags);
    for name in args.inherited.iter().map(|flag| flag.name).filter(|name| args.is_set(name)) {
        let value = match name {
            "password" | "auth-jwt-token" => continue,
            "user" => args.text(name).split(':').next().unwrap_or_default().to_owned(),
            "endpoints" => args.list(name).join(","),
            _ => args.display(name),
        };
        words.push(format!("--{name}={}", shell_word(value.as_bytes())));
    }
    words.extend(arguments.iter().any(|it| it.starts_with(b"-")).then(|| "--".to_owned()));
    words.extend(arguments.iter().map(|argument| shell_word(argument)));
    words.join(" ")
}
