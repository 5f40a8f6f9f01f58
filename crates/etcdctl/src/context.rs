//! Named contexts: the endpoints, TLS and login of a cluster.
//!
//! Nothing on disk chooses a context. It would redirect each script that names its cluster in variables.

pub(crate) mod file;

use etcd_cli::{Flag, Kind, ParsedArgs};

use self::file::ContextFile;
use crate::Result;

pub(crate) const FLAG: Flag = Flag::new(
    "context",
    Kind::Text,
    "",
    "take endpoints, TLS and login from this context (see etcdctl context --help)",
);
pub(crate) const VARIABLE: &str = "ETCDCTL_CONTEXT";

const LOGIN: [&str; 3] = ["user", "password", "auth-jwt-token"];

/// The name of the context that the flag chooses, or else the variable.
pub(crate) fn chosen(args: &ParsedArgs) -> Option<String> {
    if args.is_set(FLAG.name) {
        return Some(args.text(FLAG.name));
    }
    let name = std::env::var_os(VARIABLE).filter(|name| !name.is_empty());
    name.map(|name| name.to_string_lossy().into_owned())
}

/// The command line, with the flags of a context that it does not override.
pub(crate) fn apply(name: &str, given: &ParsedArgs) -> Result<ParsedArgs> {
    let file = ContextFile::read()?;
    let mut args = given.clone();
    let flags = file.flags(name)?;
    let is_elsewhere = is_elsewhere(&flags, given);
    for (key, mut value) in flags {
        if is_overridden(key, given) || is_elsewhere && LOGIN.contains(&key) {
            continue;
        }
        if key == "user" && given.is_set("password") {
            value.truncate(value.find(':').unwrap_or(value.len()));
        }
        let flag = given.inherited.iter().find(|flag| flag.name == key);
        let flag = flag.expect("a context has only global flags");
        args.set(flag, &value).map_err(|reason| file.invalid(name, reason))?;
    }
    Ok(args)
}

/// Whether the command line names an address that the context lacks. That must not get the context's password.
fn is_elsewhere(flags: &[(&str, String)], given: &ParsedArgs) -> bool {
    let has = |key: &str, address: &str| {
        let mut lists = flags.iter().filter(|(flag, _)| *flag == key);
        lists.any(|(_, list)| list.split(',').any(|it| it.trim() == address.trim()))
    };
    given.is_set("endpoints") && !given.list("endpoints").iter().all(|it| has("endpoints", it))
        || given.is_set("discovery-srv") && !has("discovery-srv", &given.text("discovery-srv"))
}

/// A flag also overrides what would win over it, or belongs to another user.
fn is_overridden(key: &str, given: &ParsedArgs) -> bool {
    let rivals: &[&str] = match key {
        "discovery-srv" => &["endpoints"],
        "password" => &["user"],
        "auth-jwt-token" => &["user", "password"],
        _ => &[],
    };
    given.is_set(key) || rivals.iter().any(|flag| given.is_set(flag))
}
