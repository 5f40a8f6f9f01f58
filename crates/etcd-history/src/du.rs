//! The command `du`: what fills the store.

mod cluster;
mod snapshot;
mod tree;
mod report;

use std::path::Path;

use etcd_cli::{Failure, Flag, Format, Kind, ParsedArgs};
use etcd_console::arguments::{at_most, conflict};
use etcd_console::output::Printer;
use etcd_console::settings::offline_printer;
use etcd_console::terminal::{print, prompt_on_stderr};
use etcd_console::{Command, Result, UTILITY, run};

use crate::past::tenant;

/// The command is hidden so that each abbreviation of etcd's commands keeps its meaning.
pub const DU: Command = Command {
    name: "du",
    synopsis: "du [prefix] [flags]",
    about: "Shows which prefixes and keys fill the store",
    description: "Shows the exact keys, live bytes, history bytes and writes of each level below a prefix, and the heaviest keys.\n\
                  History is what a compaction frees. History and writes count from the last compaction, or from --since.",
    examples: "  # What fills the store?
  etcdctl du

  # Which of Kubernetes' resources were written in the last hour, and in which namespaces?
  etcdctl du /registry/ --since 1h

  # The same sums from a snapshot, also from one of etcd
  etcdctl du --from-snapshot snapshot.db",
    is_hidden: true,
    group: UTILITY,
    action: run!(du),
    flags: &[
        Flag::new("depth", Kind::Uint, "2", "number of levels to show; each slash ends one"),
        Flag::new("from-snapshot", Kind::Text, "", "read this snapshot file, and no cluster"),
        Flag::new(
            "since",
            Kind::Text,
            "",
            "count history and writes from this age (1h) or time on",
        ),
        tenant::FLAG,
        Flag::new(
            "until",
            Kind::Text,
            "",
            "show the store at this age (10m) or time ('2026-12-28 09:41')",
        ),
    ],
    ..Command::EMPTY
};

async fn du(args: &ParsedArgs) -> Result {
    prompt_on_stderr();
    at_most(args, 1)?;
    args.check_once(&["from-snapshot", "since", "until"])?;
    tenant::check(args)?;
    let root = args.raw_arguments.first().map_or(&[][..], Vec::as_slice);
    let depth = args.uint("depth") as usize;
    let (usage, printer) = if args.is_set("from-snapshot") {
        // A snapshot has no times.
        if let Some(time) = ["since", "until"].into_iter().find(|name| args.is_set(name)) {
            return Err(conflict("from-snapshot", time));
        }
        let printer = offline_printer(args)?;
        check_format(printer)?;
        (snapshot::sum(Path::new(&args.text("from-snapshot")), root, depth)?, printer)
    } else {
        let (source, printer) = cluster::Source::connect(args, root).await?;
        check_format(printer)?;
        (source.sum(root, depth).await?, printer)
    };
    print(if printer.format == Format::Json {
        report::json(&usage)
    } else {
        report::text(&usage, printer)
    })
}

fn check_format(printer: Printer) -> Result {
    match printer.format {
        Format::Fields | Format::Protobuf => {
            Err(Failure::unsupported("du prints only text or JSON"))
        }
        _ => Ok(()),
    }
}
