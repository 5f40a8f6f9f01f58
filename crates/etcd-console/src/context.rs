//! Named contexts: the endpoints, TLS and login of a cluster.
//!
//! Nothing on disk chooses a context. It would redirect each script that names its cluster in variables.

pub mod file;
mod command;

use etcd_cli::{Failure, Flag, Kind, ParsedArgs, quote};

pub use self::command::CONTEXT;
use self::file::{ADDRESSES, ContextFile};
use crate::Result;

/// The global flag that chooses a context. It wins over [`VARIABLE`].
pub const FLAG: Flag = Flag::new(
    "context",
    Kind::Text,
    "",
    "take endpoints, TLS and login from this context (see etcdctl context --help)",
);
/// The variable that chooses a context, unless it is empty.
pub const VARIABLE: &str = "ETCDCTL_CONTEXT";

const LOGIN: [&str; 3] = ["user", "password", "auth-jwt-token"];
/// The flags that say where a command goes, with their variables.
pub const TARGETS: [(&str, &str); 3] = [
    ("endpoints", "ETCDCTL_ENDPOINTS"),
    ("discovery-srv", "ETCDCTL_DISCOVERY_SRV"),
    ("discovery-srv-name", "ETCDCTL_DISCOVERY_SRV_NAME"),
];

/// The name of the context that the flag chooses, or else the variable.
pub fn chosen(args: &ParsedArgs) -> Option<String> {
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
    let mut flags = file.flags(name)?;
    let is_target_given = given.is_set(FLAG.name) || ADDRESSES.iter().any(|it| given.is_set(it));
    if !is_target_given {
        narrow_to_variables(name, &mut flags)?;
    }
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

/// Keeps those of a context's addresses that the variables name. Fails if they name another one, since either
/// that variable or the context's may be left over from other work.
fn narrow_to_variables(name: &str, flags: &mut [(&str, String)]) -> Result {
    for (key, variable) in TARGETS {
        let Some(value) = std::env::var_os(variable).filter(|it| !it.is_empty()) else { continue };
        let value = value.to_string_lossy();
        let named = Vec::from_iter(value.split(',').map(address));
        let has_all =
            |list: &str| named.iter().all(|it| list.split(',').any(|own| address(own) == *it));
        let Some((_, list)) = flags.iter_mut().find(|(flag, list)| *flag == key && has_all(list))
        else {
            return Err(Failure::bad_arguments(format!(
                "{VARIABLE} names the context {}, and {variable} names {}, which that context \
                 lacks: unset one of them, or give --context",
                quote(name),
                quote(&*value)
            )));
        };
        *list = Vec::from_iter(list.split(',').filter(|it| named.contains(&address(it)))).join(",");
    }
    Ok(())
}

/// An endpoint without its scheme.
fn address(endpoint: &str) -> &str {
    let endpoint = endpoint.trim().trim_end_matches('/');
    endpoint.split_once("://").map_or(endpoint, |(_, address)| address)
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
