//! The command `tenant restore`: gives a keyspace the keys of an earlier time, or of a snapshot file.

mod target;
mod keyspace;
mod source;
mod plan;
mod bump;
mod run;

use etcd_cli::{Failure, Flag, Kind, ParsedArgs, print_error, quote};
use etcd_console::arguments::exactly;
use etcd_console::confirmation::{DRY_RUN, confirm};
use etcd_console::terminal::print;
use etcd_console::{Command, Result, run};

use self::keyspace::Keyspace;
use self::run::Restore;
use self::source::Source;
use self::target::Target;
use crate::pace::Pace;
use crate::past::keys::Keys;
use crate::past::reader::PastReader;
use crate::past::tenant;
use crate::undo::report::{self, Report};
use crate::undo::step::Step;
use crate::undo::{self, room, writes};

/// The subcommand `restore` of `tenant`.
pub const RESTORE: Command = Command {
    name: "restore",
    synopsis: "restore [options] <user name> [flags]",
    about: "Restores the keyspace of one tenant, or migrates a control plane into it",
    description: "Gives the keyspace of a user the keys that it had at a time, or those of a snapshot file, which may be etcd's.\n\
                  The keyspace is closed meanwhile, and stays closed after a failure, until the command is run again.\n\
                  Keys get new leases, and the tenant's watchers must list again. The other tenants go on.",
    examples:
        "  # Restore a tenant to 09:41
  etcdctl tenant restore cp-17 --to 09:41

  # Migrate a control plane from etcd. Afterwards `tenant apply` gives cp-18 this keyspace
  etcdctl tenant restore cp-18 --from-snapshot etcd.db --prefix /registry/ --keyspace /clusters/18/",
    action: run!(restore),
    flags: &[
        DRY_RUN,
        Flag::new(
            "force",
            Kind::Bool,
            "false",
            "go on despite doubts, also if the watchers of all tenants must list again",
        ),
        Flag::new("from-snapshot", Kind::Text, "", "take the keys of this snapshot file"),
        Flag::new(
            "keyspace",
            Kind::Text,
            "",
            "with --from-snapshot, the keyspace to create for a user that has none",
        ),
        Flag::new(
            "prefix",
            Kind::Text,
            "",
            "with --from-snapshot, restore only the keys with this prefix; '' means all",
        ),
        Flag::new("to", Kind::Text, "", "go back to this age (10m) or time ('2026-12-28 09:41')"),
        Flag::new("yes", Kind::Bool, "false", "do not ask"),
    ],
    ..Command::EMPTY
};

async fn restore(args: &ParsedArgs) -> Result {
    let [name] = exactly(args, "name one tenant")?;
    let source = Source::of(args)?;
    let (mut reader, printer) = PastReader::connect(args, Keys::with_prefix(b"")).await?;
    let keyspace = Keyspace::find(args, &reader.client, &name).await?;
    reader.keys = keyspace.keys(&keyspace.key_prefix);
    reader.first_revision = tenant::first_revision(&keyspace.tenants, &keyspace.prefix);
    let mut doubts = Vec::from_iter(keyspace.doubt_owner(&reader).await?);
    doubts.extend(keyspace.doubt_narrower_prefix());

    let mut target = Target::new(&keyspace.prefix);
    let origin = source.read(&reader, &keyspace, &mut target).await?;
    doubts.extend(origin.doubts);
    let bump = bump::plan(&reader, origin.revision, &mut doubts).await?;
    let steps = plan::of_all_keys(&reader, &mut target).await?;
    let report = Report::new(printer, &steps, "restore")?;
    let is_dry_run = args.is_true("dry-run");
    if is_dry_run { report.show_plan(&steps) } else { report.show_sum(&steps) }?;
    let sources = origin.cluster_revisions;
    doubts.extend(room::shortages(&reader, &steps, room::advice(&reader, &sources)).await?);
    check_largest(&reader, &keyspace, &target, &steps).await?;
    announce_time(&keyspace, &steps);
    drop(steps);

    let doubt = (!doubts.is_empty()).then(|| doubts.join("; "));
    if is_dry_run {
        doubt.inspect(|doubt| print_error(&format!("This needs --force: {doubt}.\n")));
        return print("Dry run: nothing was changed\n");
    }
    undo::check(args, doubt)?;
    if !args.is_true("yes") {
        confirm(args)?;
    }
    let mut flags = report::given_texts(args, &["prefix", "keyspace"]);
    flags.extend(report::given_switches(args, &["force", "yes"]));
    let command = format!("tenant restore {}", origin.flag);
    let command = report::command_line(args, &command, flags, &args.raw_arguments);
    let restore = Restore { reader: &reader, keyspace: &keyspace, target, bump, sources };
    restore.run(&command).await?;
    if !keyspace.is_assigned {
        print_error(&format!(
            "Now give {} the keyspace {} with `etcdctl tenant apply`.\n",
            quote(&name),
            quote(&keyspace.prefix)
        ));
    }
    print("Restored\n")
}

/// Fails if a value is too large to be written. Otherwise that would show only once the keyspace is closed.
async fn check_largest(
    reader: &PastReader,
    keyspace: &Keyspace,
    target: &Target,
    steps: &[Step],
) -> Result {
    let puts = steps.iter().filter(|step| step.target.is_some());
    let Some(largest) = puts.max_by_key(|step| step.target_bytes) else { return Ok(()) };
    if writes::fits(&reader.client, &keyspace.prefix, largest, &|key, _| target.value(key)).await? {
        return Ok(());
    }
    Err(Failure::error(format!("nothing was written: {}", plan::too_large(largest))))
}

/// Says for how long the rates keep the keyspace closed, before the user agrees to that.
fn announce_time(keyspace: &Keyspace, steps: &[Step]) {
    let is_written = |prefix: &[u8]| keyspace.prefix.as_bytes().starts_with(prefix);
    let bytes = steps.iter().map(|step| step.target_bytes.unsigned_abs()).sum();
    Pace::of(&keyspace.tenants, is_written).announce(bytes);
}
