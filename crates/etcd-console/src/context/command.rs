//! The commands below `context`.

use etcd_cli::{Failure, Format, ParsedArgs, table};
use toml_edit::{Table, value};

use super::file::{ADDRESSES, ContextFile, FLAGS, PATHS};
use crate::arguments::exactly;
use crate::output::{lines, word};
use crate::terminal::print;
use crate::{Command, Result, UTILITY, run};

/// The command is hidden so that etcd's commands keep their prefixes.
pub const CONTEXT: Command = Command {
    name: "context",
    about: "Keeps the endpoints, TLS and login of clusters under names",
    description: "A context keeps the endpoints, TLS and login of a cluster under a name. --context or ETCDCTL_CONTEXT\n\
                  chooses one. It replaces all variables for those settings, and flags override it.\n\
                  Its login goes only to its own endpoints. ETCDCTL_CONTEXT fails beside an ETCDCTL_ENDPOINTS that names others.\n\
                  The contexts are in etcdctl/contexts.toml below $XDG_CONFIG_HOME or ~/.config. You may edit that file.",
    examples: "  etcdctl context add staging --endpoints https://10.0.1.1:2379 --cacert ca.pem --user ann\n  \
               etcdctl --context staging ls /\n  \
               export ETCDCTL_CONTEXT=staging",
    is_hidden: true,
    group: UTILITY,
    subcommands: &[ADD, DELETE, LIST],
    ..Command::EMPTY
};

const ADD: Command = Command {
    name: "add",
    synopsis: "add <name> --endpoints <URLs> [flags for TLS and login]",
    about: "Saves the given flags as a context",
    description: "Saves the given flags for endpoints, TLS and login as a context. It saves no variable.\n\
                  With --user and no password, each command asks for it.",
    action: run!(add),
    ..Command::EMPTY
};

const DELETE: Command = Command {
    name: "delete",
    synopsis: "delete <name> [flags]",
    about: "Deletes a context",
    action: run!(delete),
    ..Command::EMPTY
};

const LIST: Command = Command {
    name: "list",
    synopsis: "list [flags]",
    about: "Lists the contexts, with their endpoints and users",
    action: run!(list),
    ..Command::EMPTY
};

async fn add(args: &ParsedArgs) -> Result {
    let [name] = exactly(args, "context add needs a name as its argument")?;
    let mut given = args.inherited.iter().map(|flag| flag.name).filter(|it| args.is_set(it));
    if let Some(flag) = given.find(|flag| !FLAGS.contains(flag)) {
        return Err(Failure::bad_arguments(format!(
            "a context keeps only endpoints, TLS and login, not --{flag}"
        )));
    }
    let mut context = Table::new();
    for flag in FLAGS.into_iter().filter(|flag| args.is_set(flag)) {
        let item = match flag {
            "endpoints" => value(args.list(flag).join(",")),
            _ if flag.starts_with("insecure-") => value(args.is_true(flag)),
            _ if PATHS.contains(&flag) => {
                value(&*std::path::absolute(args.text(flag))?.to_string_lossy())
            }
            _ => value(args.text(flag)),
        };
        context.insert(flag, item);
    }
    let is_given = |flag: &&str| context.get(flag).is_some_and(|it| it.as_str() != Some(""));
    if name.is_empty() || !ADDRESSES.iter().any(is_given) {
        return Err(Failure::bad_arguments("a context needs a name and --endpoints"));
    }
    let path = ContextFile::edit(|file| file.add(&name, context))?;
    print(format!("Context {} added to {}\n", word(name), path.display()))
}

async fn delete(args: &ParsedArgs) -> Result {
    let [name] = exactly(args, "context delete needs a name as its argument")?;
    ContextFile::edit(|file| file.delete(&name))?;
    print(format!("Context {} deleted\n", word(name)))
}

async fn list(args: &ParsedArgs) -> Result {
    let [] = exactly(args, "context list accepts no arguments")?;
    let file = ContextFile::read()?;
    let mut rows = Vec::new();
    for name in file.names() {
        let flags = file.flags(&name)?;
        let find = |keys: &[&str]| flags.iter().find(|(flag, _)| keys.contains(flag));
        let address = find(&ADDRESSES).map_or("-", |(_, text)| text);
        let user = find(&["user"]).and_then(|(_, text)| text.split(':').next());
        rows.push(vec![word(&name), word(address), word(user.unwrap_or("-"))]);
    }
    match Format::parse(&args.text("write-out"))? {
        Format::Simple => print(lines(rows.iter().map(|row| row.join(", ")))),
        Format::Table => print(table(&["context", "endpoints", "user"], &rows)),
        _ => Err(Failure::unsupported("context list prints only text or a table")),
    }
}
