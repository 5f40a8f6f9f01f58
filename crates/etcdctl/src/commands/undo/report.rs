//! Prints the plan of an undo, and its result.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use etcd_cli::{Format, ParsedArgs, print_error, shell_word, table};
use serde_json::json;

use super::step::{Status, Step};
use crate::Result;
use crate::output::{Printer, lines, unsupported};
use crate::terminal::print;

pub(super) struct Report {
    printer: Printer,
    /// The status of each step in the plan that was shown.
    planned: Vec<Status>,
}

impl Report {
    /// Shows the plan. With JSON it goes to stderr, so that stdout has one document.
    pub(super) fn of_plan(printer: Printer, steps: &[Step]) -> Result<Report> {
        let report = Report { printer, planned: steps.iter().map(|step| step.status).collect() };
        let [restore, overwrite, delete] = ["restore", "overwrite", "delete"].map(|action| {
            steps.iter().filter(|it| it.status == Status::Planned && it.action() == action).count()
        });
        let leave = steps.len() - restore - overwrite - delete;
        let text = report.rows(steps.iter())
            + &format!(
                "{restore} to restore, {overwrite} to overwrite, {delete} to delete, {leave} to leave\n"
            );
        match printer.format {
            Format::Simple | Format::Table => print(text)?,
            Format::Json => print_error(&text),
            Format::Fields => return Err(unsupported("fields")),
            Format::Protobuf => return Err(unsupported("protobuf")),
        }
        Ok(report)
    }

    /// Shows what went otherwise than planned, and the command that takes the writes back.
    pub(super) fn result(&self, steps: &[Step], reverse: Option<String>) -> Result {
        if self.printer.format == Format::Json {
            let keys = steps.iter().map(|step| {
                json!({
                    "key": BASE64_STANDARD.encode(&step.key),
                    "action": step.action(),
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

    fn rows<'s>(&self, steps: impl Iterator<Item = &'s Step>) -> String {
        let row = |step: &Step| {
            let action = match step.status {
                Status::Planned => step.action().to_owned(),
                Status::Unknown => step.status.name().to_owned(),
                status => format!("leave ({})", status.name()),
            };
            vec![action, self.printer.word(&step.key)]
        };
        let rows: Vec<_> = steps.map(row).collect();
        match self.printer.format {
            Format::Table if !rows.is_empty() => table(&["action", "key"], &rows),
            _ => lines(rows.iter().map(|row| row.join(", "))),
        }
    }
}

/// An undo of the same keys in the same cluster from another source, for a shell. It has no secret.
pub(super) fn command_line(args: &ParsedArgs, source: &str) -> String {
    let mut words = vec![format!("etcdctl undo {source}")];
    let switches = ["prefix", "with-leases", "force"].into_iter().filter(|name| args.is_true(name));
    words.extend(switches.map(|name| format!("--{name}")));
    words.extend(
        args.texts("match").iter().map(|it| format!("--match={}", shell_word(it.as_bytes()))),
    );
    for name in args.inherited.iter().map(|flag| flag.name).filter(|name| args.is_set(name)) {
        let value = match name {
            "password" | "auth-jwt-token" => continue,
            "user" => args.text(name).split(':').next().unwrap_or_default().to_owned(),
            "endpoints" => args.list(name).join(","),
            _ => args.display(name),
        };
        words.push(format!("--{name}={}", shell_word(value.as_bytes())));
    }
    words.extend(args.arguments.iter().any(|it| it.starts_with('-')).then(|| "--".to_owned()));
    words.extend(args.raw_arguments.iter().map(|argument| shell_word(argument)));
    words.join(" ")
}
