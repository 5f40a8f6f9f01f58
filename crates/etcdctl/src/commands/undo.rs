//! The command `undo`: writes earlier values back as new revisions.

mod revisions;
mod step;
mod plan;
mod writes;
mod report;

use std::path::PathBuf;

use etcd_cli::{Failure, Flag, Kind, ParsedArgs, print_error, time};
use etcd_proto::historypb::RevisionAtRequest;

use self::report::Report;
use self::revisions::Revisions;
use self::step::{Status, Step};
use super::{Command, KEY_VALUE};
use crate::Result;
use crate::past::keys::Keys;
use crate::past::reader::Reader;
use crate::past::snapshot_file;
use crate::terminal::read_line;

/// The command is hidden so that `u` still stands for `user`.
pub(super) const UNDO: Command = Command {
    name: "undo",
    synopsis: "undo [options] [key] [range_end] [flags]",
    about: "Gives keys their earlier values, as new revisions",
    is_hidden: true,
    group: KEY_VALUE,
    action: run!(undo),
    flags: &[
        Flag::new("dry-run", Kind::Bool, "false", "only show what would be written"),
        Flag::new("from-snapshot", Kind::Text, "", "go back to the values in this snapshot file"),
        Flag::new("only-deleted", Kind::Bool, "false", "leave keys that exist as they are"),
        Flag::new("prefix", Kind::Bool, "false", "undo all keys with this prefix"),
        Flag::new("revision", Kind::Text, "", "take back what these revisions did (7 or 7,9-12)"),
        Flag::new("to", Kind::Text, "", "go back to this age (10m) or time ('2026-12-28 09:41')"),
        Flag::new("to-revision", Kind::Int, "0", "go back to the values at this revision"),
        Flag::new("yes", Kind::Bool, "false", "do not ask"),
    ],
    ..Command::EMPTY
};

/// Where the earlier values come from.
enum Source {
    Time(i64),
    Revision(i64),
    Before(Revisions),
    Snapshot(PathBuf),
}

impl Source {
    fn of(args: &ParsedArgs) -> Result<Source> {
        let flags = ["to", "to-revision", "revision", "from-snapshot"];
        match flags.into_iter().filter(|name| args.is_set(name)).collect::<Vec<_>>()[..] {
            ["to"] => time::of_flag(args, "to").map(Source::Time),
            ["to-revision"] => match args.int("to-revision") {
                ..1 => Err(Failure::bad_arguments("--to-revision must be 1 or more")),
                revision => Ok(Source::Revision(revision)),
            },
            ["revision"] => Revisions::parse(&args.text("revision")).map(Source::Before),
            ["from-snapshot"] => Ok(Source::Snapshot(args.text("from-snapshot").into())),
            _ => Err(Failure::bad_arguments(
                "undo needs exactly one of --to, --to-revision, --revision and --from-snapshot",
            )),
        }
    }

    async fn plan(self, reader: &Reader) -> Result<Vec<Step>> {
        match self {
            Source::Time(time) => plan::to_revision(reader, revision_at(reader, time).await?).await,
            Source::Revision(revision) => plan::to_revision(reader, revision).await,
            Source::Before(revisions) => plan::before(reader, &revisions).await,
            Source::Snapshot(path) => {
                plan::to_values(reader, snapshot_file::read(&path, &reader.keys)?).await
            }
        }
    }
}

async fn undo(args: &ParsedArgs) -> Result {
    let source = Source::of(args)?;
    let keys = match source {
        Source::Before(_) if args.arguments.is_empty() && !args.is_true("prefix") => Keys::all(),
        _ => Keys::of(args)?,
    };
    let (reader, printer) = Reader::connect(args, keys).await?;
    let mut steps = source.plan(&reader).await?;
    if args.is_true("only-deleted") {
        steps.retain(|step| step.mod_revision == 0);
    }
    plan::check_leases(&reader.client, &mut steps).await?;
    let report = Report::of_plan(printer, &steps)?;
    if args.is_true("dry-run") {
        return report.result(&steps, None);
    }
    if !args.is_true("yes") && steps.iter().any(|step| step.status == Status::Planned) {
        confirm()?;
    }
    let has_history = reader.has_history().await;
    let ended = writes::execute(&reader.client, &mut steps).await;
    let written: Revisions = steps.iter().filter_map(Step::written_at).collect();
    let reverse = written.0.first().map(|first| match has_history {
        true => report::command_line(args, &format!("--revision {written}")),
        false => report::command_line(args, &format!("--to-revision {}", first.start() - 1)),
    });
    report.result(&steps, reverse)?;
    ended?;
    match steps.iter().filter(|step| step.status.is_failure()).count() {
        0 => Ok(()),
        left => {
            Err(Failure::error(format!("{left} of {} keys were left as they are", steps.len())))
        }
    }
}

async fn revision_at(reader: &Reader, time_micros: i64) -> Result<i64> {
    let found = reader.call(RevisionAtRequest { time_micros }).await?;
    if !found.exact {
        return Err(Failure::error(
            "the revision at that time is unknown: it is compacted and in no archive, or has no \
             time. Find one with `etcdctl history` and use --to-revision, or use --from-snapshot",
        ));
    }
    print_error(&format!("To repeat this later, use --to-revision {}\n", found.revision));
    Ok(found.revision)
}

fn confirm() -> Result {
    print_error("Write these changes? [y/N] ");
    match read_line().unwrap_or_default().to_ascii_lowercase().trim_ascii() {
        b"y" | b"yes" => Ok(()),
        _ => Err(Failure::error("nothing was written: answer y, or use --yes")),
    }
}
