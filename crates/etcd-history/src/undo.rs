//! The command `undo`: writes earlier values back as new revisions.

mod revisions;
pub(super) mod step;
mod later;
mod snapshot;
pub(super) mod plan;
pub(super) mod slips;
mod quotas;
pub(super) mod writes;
pub(super) mod kubernetes;
pub(super) mod room;
pub(super) mod report;

use std::path::PathBuf;

use etcd_cli::{Failure, Flag, Kind, ParsedArgs, print_error, quote, time};
use etcd_client_core::key_range::NUL;
use etcd_console::confirmation::confirm;
use etcd_console::{Command, KEY_VALUE, Result, run};

use self::kubernetes::Findings;
use self::kubernetes::services::{self, Past};
use self::report::{Report, Scope};
use self::revisions::Revisions;
use self::snapshot::Snapshot;
use self::step::{Status, Step};
use crate::past::keys::Keys;
use crate::past::reader::PastReader;
use crate::past::tenant;
use crate::past::time::{Found, GivenTime};

/// The command is hidden so that `u` still stands for `user`.
pub const UNDO: Command = Command {
    name: "undo",
    synopsis: "undo [options] [key] [range_end] [flags]",
    about: "Gives keys their earlier values, as new revisions",
    is_hidden: true,
    group: KEY_VALUE,
    action: run!(undo),
    flags: &[
        Flag::new("diff", Kind::Bool, "false", "show how each value would change"),
        Flag::new("dry-run", Kind::Bool, "false", "only show what would be written"),
        Flag::new("force", Kind::Bool, "false", "go on although the command looks like a mistake"),
        Flag::new("from-snapshot", Kind::Text, "", "go back to the values in this snapshot file"),
        Keys::MATCH,
        Flag::new(
            "only-deleted",
            Kind::Bool,
            "false",
            "leave keys that exist as they are, unless Kubernetes is deleting them",
        ),
        Flag::new("prefix", Kind::Bool, "false", "undo all keys with this prefix"),
        Flag::new("revision", Kind::Text, "", "take back what these revisions did (7 or 7,9-12)"),
        tenant::FLAG,
        Flag::new("to", Kind::Text, "", "go back to this age (10m) or time ('2026-12-28 09:41')"),
        Flag::new("to-revision", Kind::Int, "0", "go back to the values at this revision"),
        Flag::new(
            "with-leases",
            Kind::Bool,
            "false",
            "also write keys that have a lease, such as locks",
        ),
        Flag::new("yes", Kind::Bool, "false", "do not ask"),
    ],
    ..Command::EMPTY
};

/// Where the earlier values come from.
enum Source {
    Time(GivenTime),
    Revision(i64),
    Before(Revisions),
    Snapshot(PathBuf),
}

struct Plan<'s> {
    steps: Vec<Step>,
    /// Reasons to demand `--force`.
    doubts: Vec<String>,
    /// The revisions that another run would have to read again.
    sources: Vec<i64>,
    snapshot: Option<Snapshot<'s>>,
}

impl Source {
    fn of(args: &ParsedArgs) -> Result<Source> {
        let flags = ["to", "to-revision", "revision", "from-snapshot"];
        args.check_once(&["to-revision", "from-snapshot"])?;
        match flags.into_iter().filter(|name| args.is_set(name)).collect::<Vec<_>>()[..] {
            ["to"] => GivenTime::of_flag(args, "to").map(Source::Time),
            ["to-revision"] => match args.int("to-revision") {
                ..1 => Err(Failure::bad_arguments("--to-revision must be 1 or more")),
                revision => Ok(Source::Revision(revision)),
            },
            ["revision"] => Revisions::parse(&args.texts("revision").join(",")).map(Source::Before),
            ["from-snapshot"] => Ok(Source::Snapshot(args.text("from-snapshot").into())),
            _ => Err(Failure::bad_arguments(
                "undo needs exactly one of --to, --to-revision, --revision and --from-snapshot",
            )),
        }
    }

    /// Says how the command is understood, and makes its plan.
    async fn plan(&self, args: &ParsedArgs, reader: &PastReader) -> Result<Plan<'_>> {
        let keys = &reader.keys;
        let mut sources = Vec::new();
        let mut snapshot = None;
        let (values, snapshot_revision, is_before_all) = match *self {
            Source::Time(time) => {
                let Found { revision, time_micros, .. } =
                    time.exactly(reader, "--to-revision").await?;
                print_error(&format!(
                    "Taking {keys} back to {}, which is --to-revision {revision}.\n",
                    time::format(time_micros)
                ));
                sources.push(revision);
                (plan::values_at(reader, revision).await?, None, revision == 1)
            }
            Source::Revision(revision) => {
                print_error(&format!("Taking {keys} back to revision {revision}.\n"));
                sources.push(revision);
                (plan::values_at(reader, revision).await?, None, false)
            }
            Source::Before(ref revisions) => {
                print_error(&format!("Taking back what revision {revisions} did to {keys}.\n"));
                let (steps, doubt) = plan::before(reader, revisions).await?;
                sources.extend(revisions.0.iter().flat_map(|it| [it.start() - 1, *it.end()]));
                let steps = select(args, reader, steps).await?;
                return Ok(Plan { steps, doubts: Vec::from_iter(doubt), sources, snapshot });
            }
            Source::Snapshot(ref path) => {
                let (revision, values) =
                    snapshot.insert(Snapshot::open(path, reader).await?).read(keys)?;
                print_error(&format!(
                    "Taking {keys} back to the snapshot {} of revision {revision}.\n",
                    quote(path.as_os_str().as_encoded_bytes())
                ));
                (values, Some(revision), false)
            }
        };
        let (steps, shares_keys) = plan::to_values(reader, values, |_| true).await?;
        let steps = select(args, reader, steps).await?;
        let deletes = steps.iter().any(|it| it.status == Status::Planned && it.target.is_none());
        let doubt = match snapshot_revision.map(|revision| slips::other_cluster(&steps, revision)) {
            Some(None) if deletes && !shares_keys && !keys.is_single() => {
                Some(slips::UNRELATED.to_owned())
            }
            None if deletes && is_before_all => Some(slips::BEFORE_ALL.to_owned()),
            doubt => doubt.flatten(),
        };
        let about_file = snapshot.as_mut().and_then(|it| it.doubt.take());
        Ok(Plan { steps, doubts: about_file.into_iter().chain(doubt).collect(), sources, snapshot })
    }
}

/// Applies `--only-deleted` and `--with-leases`.
async fn select(args: &ParsedArgs, reader: &PastReader, mut steps: Vec<Step>) -> Result<Vec<Step>> {
    if args.is_true("only-deleted") {
        steps.retain(Step::undoes_deletion);
    }
    plan::check_leases(&reader.client, &mut steps, args.is_true("with-leases")).await?;
    Ok(steps)
}

async fn undo(args: &ParsedArgs) -> Result {
    let check = |doubt| check(args, doubt);
    let source = Source::of(args)?;
    let has_keys = !args.arguments.is_empty() || args.is_true("prefix") || args.is_set("match");
    let keys = match source {
        Source::Before(_) if !has_keys => Keys::range(NUL, NUL),
        _ => Keys::of(args)?,
    };
    check(slips::stray_word(args))?;
    let (reader, printer) = PastReader::connect(args, keys).await?;
    let Plan { mut steps, doubts, sources, snapshot } = source.plan(args, &reader).await?;
    let past = match &snapshot {
        Some(snapshot) => Past::Snapshot(snapshot),
        None => sources.first().map_or(Past::Nowhere, |revision| Past::Revision(*revision)),
    };
    let mut findings = Findings { doubts, notes: Vec::new() };
    kubernetes::check(args, &reader, &mut steps, past, &mut findings).await;
    let report = Report::new(printer, &steps, "restore")?;
    if args.is_true("diff") {
        report.show_plan_with_diffs(&reader, &steps).await?;
    } else {
        report.show_plan(&steps)?;
    }
    findings.print_notes();
    findings
        .doubts
        .extend(room::shortages(&reader, &steps, room::advice(&reader, &sources)).await?);
    check(findings.doubt())?;
    if steps.is_empty() {
        check(slips::revision_as_key(args))?;
        print_error(&format!("There is nothing to undo.{}\n", slips::hint(args, &reader.keys)));
    }
    explain_leased(&steps);
    if args.is_true("dry-run") {
        return report.result(&steps, None);
    }
    let scope = Scope { arguments: &args.raw_arguments, is_prefix: args.is_true("prefix") };
    let steps =
        carry_out(args, scope, &reader, &report, steps, room::advice(&reader, &sources)).await?;
    let is_all_leased = steps.iter().all(|step| step.status == Status::Leased);
    fail_if_left(&steps, |step| step.status.is_failure() || is_all_leased)
}

/// Fails for a doubt. With `--force` it only prints the doubt.
pub(super) fn check(args: &ParsedArgs, doubt: Option<String>) -> Result {
    let Some(doubt) = doubt else { return Ok(()) };
    if !args.is_true("force") {
        let message = format!("nothing was written: {doubt}. If it is meant, add --force");
        return Err(Failure::error(message));
    }
    print_error(&format!("Warning: {doubt}. Going on because of --force.\n"));
    Ok(())
}

pub(super) fn explain_leased(steps: &[Step]) {
    if steps.iter().any(|step| step.status == Status::Leased) {
        print_error(
            "Keys with a lease are left, since they may be locks. --with-leases writes them too.\n",
        );
    }
}

/// Asks, writes the steps, and prints the result with the way back. That is an undo of `scope`.
/// `advice` says what to do for a lack of space.
pub(super) async fn carry_out(
    args: &ParsedArgs,
    scope: Scope<'_>,
    reader: &PastReader,
    report: &Report,
    mut steps: Vec<Step>,
    advice: impl Future<Output = &'static str>,
) -> Result<Vec<Step>> {
    let has_history = reader.has_history().await;
    if !args.is_true("yes") && steps.iter().any(|step| step.status == Status::Planned) {
        confirm(args)?;
        if has_history {
            let absent_at = |step: &Step| (step.mod_revision == 0).then_some(reader.current);
            let doubt =
                later::mark_changed(reader, &mut steps, absent_at, &Revisions(vec![])).await?;
            check(args, doubt)?;
        }
    }
    let ended =
        writes::execute(&reader.client, &mut steps, &|_, kv| Ok(kv.value.clone()), None, advice)
            .await;
    services::accept_repairs(reader, &mut steps).await;
    let written: Revisions = steps.iter().filter_map(Step::written_at).collect();
    let reverse = written.0.first().map(|first| match has_history {
        true => report::undo_command(args, scope, &format!("--revision {written}")),
        false => report::undo_command(args, scope, &format!("--to-revision {}", first.start() - 1)),
    });
    let takes_back_others = reverse.is_some() && !has_history;
    report.result(&steps, reverse)?;
    if takes_back_others {
        print_error(&format!(
            "This server has no history, so that undo also takes back what others write to {} meanwhile.\n",
            reader.keys
        ));
    }
    ended.map(|()| steps)
}

pub(super) fn fail_if_left(steps: &[Step], is_left: impl Fn(&Step) -> bool) -> Result {
    match steps.iter().filter(|step| is_left(step)).count() {
        0 => Ok(()),
        left => {
            Err(Failure::error(format!("{left} of {} keys were left as they are", steps.len())))
        }
    }
}
