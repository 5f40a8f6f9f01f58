//! The commands below `tenant`.

mod file;
pub(super) mod limits;
pub(super) mod rights;
mod list;

use etcd_cli::{Failure, Flag, Kind, ParsedArgs, printable};

use self::file::TenantFile;
use self::limits::LimitPlan;
use self::rights::RightsPlan;
use super::{AUTHENTICATION, Command};
use crate::Result;
use crate::arguments::exactly;
use crate::output::lines;
use crate::settings::connect;
use crate::terminal::print;

/// `tenant apply` owns the roles whose names start so.
const ROLE_PREFIX: &str = "etcdctl-tenant/";

/// The command is hidden so that `t` still stands for `txn`.
pub(super) const TENANT: Command = Command {
    name: "tenant",
    about: "Sets and shows the rights and limits of teams that share the cluster",
    is_hidden: true,
    group: AUTHENTICATION,
    subcommands: &[APPLY, LIST],
    ..Command::EMPTY
};

const APPLY: Command = Command {
    name: "apply",
    synopsis: "apply [options] <file or -> [flags]",
    about: "Sets the rights and limits that a file names",
    description: "Sets the rights and limits that a file names, and prints each change. It can be repeated.\n\
                  It never enables authentication.",
    examples: "  cat > tenants.yaml <<END
  users:
    shop: {read-write: [/shop/], read: [/shared/], password-file: shop.password, requests-per-second: 500}
  prefixes:
    /shop/: {max-keys: 100000, max-bytes: 500MiB}
  END
  etcdctl tenant apply tenants.yaml",
    action: run!(apply),
    flags: &[
        Flag::new("dry-run", Kind::Bool, "false", "only show what would change"),
        Flag::new(
            "prune",
            Kind::Bool,
            "false",
            "remove all limits, and the roles of this command, that the file lacks",
        ),
        Flag::new("yes", Kind::Bool, "false", "do not ask before pruning"),
    ],
    ..Command::EMPTY
};

const LIST: Command = Command {
    name: "list",
    synopsis: "list [flags]",
    about: "Lists the rights, the limits and their use",
    description: "Lists the rights, the limits and their use. A user other than root sees what applies to itself.",
    action: run!(list),
    ..Command::EMPTY
};

async fn apply(args: &ParsedArgs) -> Result {
    let [name] = exactly(args, "name one file, or - for standard input")?;
    let (prunes, is_dry_run) = (args.is_true("prune"), args.is_true("dry-run"));
    let asks = prunes && !is_dry_run && !args.is_true("yes");
    if asks && name == "-" {
        return Err(Failure::bad_arguments(
            "--prune cannot ask while the file is standard input: add --yes or --dry-run",
        ));
    }
    let unchanged = |reason: String| {
        Failure::error(printable(&format!("nothing was changed: {name}: {reason}")))
    };
    let file = TenantFile::read(&name, ROLE_PREFIX).map_err(unchanged)?;
    let (client, _) = connect(args).await?;
    let has_passwords = file.rights.iter().any(|it| it.password.is_some());
    let current = match prunes || has_passwords || limits::names_any(&file.limits) {
        true => limits::current(&client).await?,
        false => Default::default(),
    };
    file.check_passwords(&current.users).map_err(unchanged)?;
    let limits = LimitPlan::new(&file.limits, current.limits.unwrap_or_default(), prunes);
    let rights = RightsPlan::new(&client, &file.rights, prunes.then_some(ROLE_PREFIX)).await?;
    let changes = Vec::from_iter(limits.lines().chain(rights.lines()));
    print(lines(&changes))?;
    if changes.is_empty() || is_dry_run {
        return print(if is_dry_run {
            "Dry run: nothing was changed\n"
        } else {
            "Nothing to change\n"
        });
    }
    if asks && (limits.prunes() || rights.prunes()) {
        super::undo::confirm(args)?;
    }
    // A new tenant has its limits before its rights. But rights do not wait for a missing member.
    let is_first = limits.is_first();
    let limited = limits.execute(&client).await;
    rights.execute(&client).await?;
    limited?;
    if is_first {
        // Only now does this member show what the files of the others had.
        let all = limits::current(&client).await?.limits.unwrap_or_default();
        let rest = LimitPlan::new(&file.limits, all, prunes);
        print(lines(rest.lines()))?;
        if asks && rest.prunes() {
            super::undo::confirm(args)?;
        }
        rest.execute(&client).await?;
    }
    print("Applied\n")
}

async fn list(args: &ParsedArgs) -> Result {
    let [] = exactly(args, "tenant list command accepts no arguments")?;
    let (client, printer) = connect(args).await?;
    list::print_all(&client, printer).await
}
