//! The commands below `tenant`.

pub(super) mod ranges;
mod keyspaces;
pub(super) mod rights;
pub(crate) mod limits;
pub(super) mod file;
mod doubts;
mod measure;
mod plan;
mod attempts;
pub(super) mod apply;
mod delete;
mod list;

use etcd_cli::{Failure, Flag, Kind, ParsedArgs, printable};
use etcd_console::arguments::exactly;
use etcd_console::confirmation::{DRY_RUN, confirm};
use etcd_console::settings::connect;
use etcd_console::terminal::print;
use etcd_console::{AUTHENTICATION, Command, Result, exit_code, run};
use etcd_history::RESTORE;

use self::apply::{Applier, Mode};
use self::file::TenantFile;

/// The command is hidden so that `t` still stands for `txn`.
pub(crate) const TENANT: Command = Command {
    name: "tenant",
    about: "Sets and shows the permissions and limits of teams that share the cluster",
    is_hidden: true,
    group: AUTHENTICATION,
    subcommands: &[APPLY, DELETE, LIST, RESTORE],
    ..Command::EMPTY
};

const APPLY: Command = Command {
    name: "apply",
    synopsis: "apply [options] <file or -> [flags]",
    about: "Sets the permissions and limits that a file names",
    description: "Sets the permissions and limits that a file names, and prints each change. It can be repeated.\n\
                  It changes nothing if it has doubts, such as new write access to the keys of another tenant.\n\
                  A user with a keyspace sees only the keys below that prefix, without it, as if it had its own etcd.\n\
                  It never enables authentication.",
    examples: "  cat > tenants.yaml <<END
  users:
    shop: {read-write: [/shop/], read: [/shared/], password-file: shop.password, requests-per-second: 500}
    cp-17: {keyspace: /clusters/17/}
  prefixes:
    /shop/: {max-keys: 100000, max-bytes: 500MiB}
  END
  etcdctl tenant apply tenants.yaml",
    action: run!(apply),
    flags: &[
        DRY_RUN,
        exit_code::FLAG,
        Flag::new("force", Kind::Bool, "false", "apply the file despite doubts"),
        Flag::new(
            "prune",
            Kind::Bool,
            "false",
            "remove all limits, and the roles and keyspaces of this command, that the file lacks",
        ),
        Flag::new("yes", Kind::Bool, "false", "do not ask before pruning"),
    ],
    ..Command::EMPTY
};

const DELETE: Command = Command {
    name: "delete",
    synopsis: "delete [options] <user name> [flags]",
    about: "Deletes a tenant's user, role and limits",
    description: "Deletes a tenant's user, its role, its limits and those of the prefixes that only it may write.\n\
                  It keeps the role if another user has it, and the keys unless --delete-keys is given.\n\
                  A keyspace goes with its last user. To delete one that has no user, give its prefix as the name.\n\
                  It can be repeated after a failure.",
    action: run!(delete),
    flags: &[
        Flag::new("delete-keys", Kind::Bool, "false", "also delete the keys that it may write"),
        DRY_RUN,
        Flag::new("yes", Kind::Bool, "false", "do not ask before deleting"),
    ],
    ..Command::EMPTY
};

const LIST: Command = Command {
    name: "list",
    synopsis: "list [flags]",
    about: "Lists the permissions, the limits and their use",
    description: "Lists the permissions, the limits and their use. A user other than root sees what applies to itself.",
    action: run!(list),
    ..Command::EMPTY
};

async fn apply(args: &ParsedArgs) -> Result {
    let [name] = exactly(args, "name one file, or - for standard input")?;
    exit_code::check(args)?;
    let is_dry_run = args.is_true("dry-run");
    let asks = args.is_true("prune") && !is_dry_run && !args.is_true("yes");
    if asks && name == "-" {
        return Err(Failure::bad_arguments(
            "--prune cannot ask while the file is standard input: add --yes or --dry-run",
        ));
    }
    let mut file = TenantFile::read(&name).map_err(|reason| {
        Failure::error(printable(&format!("nothing was changed: {name}: {reason}")))
    })?;
    if args.is_true("prune") {
        file.prune();
    }
    let (client, _) = connect(args).await?;
    let mode = if args.is_true("force") { Mode::Forced } else { Mode::Checked };
    let applier = Applier::new(&client, file, mode);
    if is_dry_run {
        let has_changes = applier.show().await?;
        print("Dry run: nothing was changed\n")?;
        return if has_changes { exit_code::changes_found(args) } else { Ok(()) };
    }
    let confirm = || if asks { confirm(args) } else { Ok(()) };
    let has_changed = applier.run(&confirm).await?;
    print(if has_changed { "Applied\n" } else { "Nothing to change\n" })
}

async fn delete(args: &ParsedArgs) -> Result {
    let [user] = exactly(args, "name one tenant")?;
    let (client, _) = connect(args).await?;
    let mut deletion = delete::Deletion::new(&client, &user).await?;
    if args.is_true("delete-keys") {
        deletion.add_keys().await?;
    }
    print(deletion.describe())?;
    if args.is_true("dry-run") {
        return print("Dry run: nothing was changed\n");
    }
    if !args.is_true("yes") {
        confirm(args)?;
    }
    deletion.execute().await?;
    print("Deleted\n")
}

async fn list(args: &ParsedArgs) -> Result {
    let [] = exactly(args, "tenant list command accepts no arguments")?;
    let (client, printer) = connect(args).await?;
    list::print_all(&client, printer).await
}
