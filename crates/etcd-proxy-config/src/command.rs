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
    let matches =
        command.subcommand(start).subcommand_required(true).try_get_matches_from(arguments)?;
    T::from_arg_matches(matches.subcommand_matches("start").expect("it is required"))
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
