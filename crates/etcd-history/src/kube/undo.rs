//! The command `kube undo`: chooses objects, and writes them back by undo's plan and guarded writes.

mod plan;
mod deletion;
mod changes;
mod controllers;

use etcd_cli::{Failure, Flag, Kind, ParsedArgs, print_error, quote};
use etcd_console::{Command, Result, run};

use super::selection::{self, Selection};
use crate::past::reader::PastReader;
use crate::past::tenant;
use crate::undo::kubernetes;
use crate::undo::kubernetes::services::Past;
use crate::undo::report::{Report, Scope};
use crate::undo::step::Status;
use crate::undo::{self, room};

pub(super) const UNDO: Command = Command {
    name: "undo",
    synopsis: "undo [TYPE[/NAME]] [options] [flags]",
    about: "Brings back a deleted object with all that it owned, or takes back a bad apply",
    description: "Without --to, brings back a deleted or terminating object with all that it contained or owned.\n\
                  For a namespace, first stop kube-controller-manager, provisioners and operators, AT ONCE: they erase volumes.\n\
                  With kubeadm, move its file out of /etc/kubernetes/manifests on each node, and back after the undo.\n\
                  With --to, takes back the changes of one object, or those of a field manager.\n\
                  It shows its plan and asks.",
    examples: "  etcdctl kube undo namespace/prod
  etcdctl kube undo crd/widgets.example.com
  etcdctl kube undo deploy/web -n prod --to 03:00
  etcdctl kube undo -n prod --to 10m --manager helm",
    action: run!(undo),
    flags: &[
        selection::ALL_NAMESPACES,
        Flag::new("dry-run", Kind::Bool, "false", "only show what would be written"),
        selection::PREFIX,
        Flag::new("force", Kind::Bool, "false", "go on although the command looks like a mistake"),
        Flag::new(
            "manager",
            Kind::Text,
            "",
            "take back the objects that only this field manager has changed",
        ),
        selection::NAMESPACE,
        tenant::FLAG,
        Flag::new("to", Kind::Text, "", "go back to this age (10m) or time ('2026-12-28 09:41')"),
        Flag::new("to-revision", Kind::Int, "0", "go back to this revision"),
        Flag::new("yes", Kind::Bool, "false", "do not ask"),
    ],
    ..Command::EMPTY
};

async fn undo(args: &ParsedArgs) -> Result {
    let selection = Selection::of(args)?;
    let keys = quote(format!("{}/", selection.prefix));
    undo_selection(args, selection).await.map_err(|mut failure| {
        if failure.message.ends_with("etcdserver: permission denied") {
            failure.message += &format!(
                ": `kube undo` reads namespaces and owned objects anywhere under {keys}. `etcdctl undo` needs only \
                 the keys that it writes"
            );
        }
        failure
    })
}

async fn undo_selection(args: &ParsedArgs, mut selection: Selection) -> Result {
    let moment = changes::Moment::of(args)?;
    check_arguments(args, &selection, moment.is_some())?;
    let (mut reader, printer) = PastReader::connect(args, selection.keys()).await?;
    if selection.needs_definitions() {
        selection.define(&undo::plan::values_at(&reader, reader.current).await?)?;
        reader.keys = selection.keys();
    }
    let mut plan = match moment {
        Some(moment) => changes::plan(args, &reader, &selection, moment).await?,
        None => deletion::plan(&mut reader, &selection).await?,
    };
    plan.leave_out_homeless(&reader, &selection.prefix).await?;
    let plan::Plan { mut steps, revision, mut findings, needs_stopped_controllers } = plan;
    undo::plan::check_leases(&reader.client, &mut steps, false).await?;
    kubernetes::check(args, &reader, &mut steps, Past::Revision(revision), &mut findings).await;
    let report = Report::new(printer, &steps, "restore")?;
    match moment {
        Some(_) => report.show_plan_with_diffs(&reader, &steps).await?,
        None => report.show_plan(&steps)?,
    }
    findings.print_notes();
    if steps.is_empty() {
        print_error("There is nothing to undo.\n");
        return report.result(&steps, None);
    }
    let sources = [revision];
    findings
        .doubts
        .extend(room::shortages(&reader, &steps, room::advice(&reader, &sources)).await?);
    if args.is_true("dry-run") {
        findings
            .doubt()
            .iter()
            .for_each(|doubt| print_error(&format!("This needs --force: {doubt}.\n")));
        return report.result(&steps, None);
    }
    if needs_stopped_controllers && !args.is_true("force") {
        findings.doubts.extend(controllers::doubt(args, &reader, &selection.prefix).await?);
    }
    undo::check(args, findings.doubt())?;
    let scope = Scope { arguments: &[format!("{}/", selection.prefix).into()], is_prefix: true };
    let advice = room::advice(&reader, &sources);
    let steps = undo::carry_out(args, scope, &reader, &report, steps, advice).await?;
    let is_all_leased = steps.iter().all(|step| step.status == Status::Leased);
    undo::fail_if_left(&steps, |step| step.status.is_failure() || is_all_leased)?;
    if needs_stopped_controllers {
        print_error("Start kube-controller-manager again, and all else that you have stopped.\n");
    }
    Ok(())
}

fn check_arguments(args: &ParsedArgs, selection: &Selection, has_moment: bool) -> Result {
    args.check_once(&["manager"])?;
    let has_scope =
        selection.word.is_some() || selection.namespace.is_some() || args.is_true("all-namespaces");
    let problem = match args.is_set("manager") {
        true if !has_moment => "--manager needs --to or --to-revision",
        true if !has_scope => "--manager needs a type, -n or -A",
        false if selection.name.is_none() => {
            "name one object, such as `namespace/prod`, or give --manager and --to"
        }
        _ => return Ok(()),
    };
    Err(Failure::bad_arguments(problem))
}
