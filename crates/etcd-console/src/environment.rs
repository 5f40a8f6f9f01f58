//! The `ETCDCTL_*` variables.

use etcd_cli::{Failure, ParsedArgs, print_error};
use etcd_client_core::log::log;

use crate::{Result, context};

/// The variable from which `watch` takes its key.
pub const WATCH_KEY: &str = "ETCDCTL_WATCH_KEY";
/// The variable from which `watch` takes the end of its range.
pub const WATCH_RANGE_END: &str = "ETCDCTL_WATCH_RANGE_END";

const CONFLICT: &str = "conflicting environment variable is shadowed by corresponding command-line \
                        flag (either unset environment variable or disable flag))";

/// Sets the inherited flags from the chosen context and from their variables. A flag and its variable exclude each other. The log names a
/// variable without its value, which may be a password.
pub fn apply(given: &ParsedArgs) -> Result<ParsedArgs> {
    let mut args = given.clone();
    let mut skipped = [WATCH_KEY, WATCH_RANGE_END, context::VARIABLE].map(str::to_owned).to_vec();
    if let Some(name) = context::chosen(given) {
        args = context::apply(&name, given)?;
        args.set(&context::FLAG, &name).map_err(Failure::bad_arguments)?;
        skipped.extend(context::file::FLAGS.map(variable));
    }
    for (name, value) in std::env::vars_os() {
        let (name, value) = (&*name.to_string_lossy(), &*value.to_string_lossy());
        if !name.starts_with("ETCDCTL_") || skipped.iter().any(|it| it == name) {
            continue;
        }
        match given.inherited.iter().find(|flag| variable(flag.name) == name) {
            Some(flag) if given.is_set(flag.name) => {
                log("fatal", CONFLICT, &[("environment-variable", name)]);
                return Err(Failure::silent(1));
            }
            Some(flag) if !value.is_empty() => {
                if args.set(flag, value).is_err() {
                    log("warn", "invalid environment variable", &[("environment-variable", name)]);
                    // etcd's program continues with zero or false.
                    args.set(flag, "0").map_err(Failure::bad_arguments)?;
                }
            }
            _ => {
                log("warn", "unrecognized environment variable", &[("environment-variable", name)])
            }
        }
    }
    if args.is_true("debug") {
        let mut names: Vec<_> = args.inherited.iter().map(|flag| flag.name).collect();
        names.sort_unstable();
        for name in names {
            print_error(&format!("{}={}\n", variable(name), without_secret(&args, name)));
        }
    }
    Ok(args)
}

fn without_secret(args: &ParsedArgs, flag: &str) -> String {
    let value = args.display(flag);
    match (flag, value.split_once(':')) {
        ("password" | "auth-jwt-token", _) if !value.is_empty() => "***".to_owned(),
        ("user", Some((name, _))) => format!("{name}:***"),
        _ => value,
    }
}

pub(crate) fn variable(flag: &str) -> String {
    format!("ETCDCTL_{}", flag.to_uppercase().replace('-', "_"))
}
