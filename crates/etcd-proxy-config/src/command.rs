//! The subcommands of the server binary.

use std::ffi::OsString;

use clap::{Arg, ArgAction, Args};

use crate::{GatewayFlags, GrpcProxyFlags, values};

/// A proxy to start.
#[derive(Debug)]
pub enum Command {
    /// `etcd gateway start`.
    Gateway(GatewayFlags),
    /// `etcd grpc-proxy start`.
    GrpcProxy(Box<GrpcProxyFlags>),
}

impl Command {
    /// Parses the arguments after the program's name; `None` if they do not begin with a
    /// subcommand. The error is the text to print instead of starting, which may be the help.
    pub fn parse(
        mut arguments: impl Iterator<Item = OsString>,
    ) -> Option<Result<Command, clap::Error>> {
        Some(match arguments.next()?.to_str()? {
            "gateway" => {
                flags("etcd gateway", "start the gateway", arguments).map(Command::Gateway)
            }
            "grpc-proxy" => {
                flags("etcd grpc-proxy", "start the grpc proxy", arguments).map(Command::GrpcProxy)
            }
            _ => return None,
        })
    }
}

fn flags<T: Args>(
    name: &'static str,
    about: &'static str,
    arguments: impl Iterator<Item = OsString>,
) -> Result<T, clap::Error> {
    let start = T::augment_args(clap::Command::new("start")).about(about).long_about(None);
    let start = start.args_override_self(true).mut_args(with_go_syntax);
    let command = clap::Command::new(name).bin_name(name).no_binary_name(true);
    let mut arguments: Vec<OsString> = arguments.collect();
    if arguments.is_empty() {
        arguments.push("--help".into());
    }
    if let Some(at) = subcommand_position(&start, &arguments) {
        arguments[..=at].rotate_right(1);
    }
    let matches =
        command.subcommand(start).subcommand_required(true).try_get_matches_from(arguments)?;
    T::from_arg_matches(matches.subcommand_matches("start").expect("it is required"))
}

/// Finds the name of a subcommand, whose flags may stand before it.
fn subcommand_position(subcommand: &clap::Command, arguments: &[OsString]) -> Option<usize> {
    let mut at = 0;
    while let Some(name) = arguments.get(at)?.as_encoded_bytes().strip_prefix(b"--") {
        let takes_next = subcommand.get_arguments().any(|flag| {
            flag.get_long().map(str::as_bytes) == Some(name) && !flag.is_require_equals_set()
        });
        at += 1 + usize::from(takes_next);
    }
    (arguments[at] == subcommand.get_name()).then_some(at)
}

/// Lets a boolean flag take a value after `=`, and any other value begin with `-`.
fn with_go_syntax(flag: Arg) -> Arg {
    if !matches!(flag.get_action(), ArgAction::SetTrue) {
        let is_empty = flag.get_default_values().iter().all(|value| value.is_empty());
        return flag.allow_hyphen_values(true).hide_default_value(is_empty).value_name("VALUE");
    }
    flag.action(ArgAction::Set)
        .required(false)
        .num_args(0..=1)
        .require_equals(true)
        .default_value("false")
        .hide_default_value(true)
        .default_missing_value("true")
        .value_name("BOOL")
        .value_parser(values::boolean)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_may_stand_before_start() {
        let parse = |line: String| {
            let command = Command::parse(line.split(' ').map(OsString::from)).expect("a proxy");
            format!("{:?}", command.expect(&line))
        };
        for (proxy, flags) in [
            ("gateway", "--endpoints=a:1"),
            ("grpc-proxy", "--endpoints a:1 --namespace start --debug"),
        ] {
            assert_eq!(
                parse(format!("{proxy} {flags} start --endpoints=b:2")),
                parse(format!("{proxy} start {flags} --endpoints=b:2"))
            );
        }
    }
}
