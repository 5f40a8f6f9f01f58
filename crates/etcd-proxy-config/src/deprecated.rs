//! The interface in clap's types, which programs written against an earlier release use.

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Error};
use etcd_cli::{Kind, ParsedArgs};

use crate::flag_set::{Definition, FlagSet};
use crate::{Addresses, Command, GatewayFlags, GrpcProxyFlags, ListenerTlsFlags, MemberTlsFlags};

impl Command {
    /// Like [`Command::from_args`], with the text to print as an error of clap.
    #[deprecated(note = "use `Command::from_args`")]
    pub fn parse(arguments: impl Iterator<Item = OsString>) -> Option<Result<Command, Error>> {
        Some(Command::from_args(arguments)?.map_err(|usage| match usage.error {
            Some(error) => invalid(error),
            None => {
                let command = clap::Command::new("etcd").override_help(usage.help);
                command.try_get_matches_from(["etcd", "--help"]).expect_err("help is an error")
            }
        }))
    }
}

macro_rules! impl_args {
    ($($set:ty),*) => {$(
        impl clap::Args for $set {
            fn augment_args(command: clap::Command) -> clap::Command {
                command.args(Self::definitions().into_iter().map(argument))
            }

            fn augment_args_for_update(command: clap::Command) -> clap::Command {
                Self::augment_args(command)
            }
        }

        impl clap::FromArgMatches for $set {
            fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
                read(matches).map_err(invalid)
            }

            fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
                *self = Self::from_arg_matches(matches)?;
                Ok(())
            }
        }
    )*};
}

impl_args!(Addresses, GatewayFlags, GrpcProxyFlags, ListenerTlsFlags, MemberTlsFlags);

fn argument((name, kind, default, help): Definition) -> Arg {
    Arg::new(name).long(name).default_value(default).help(help).action(match kind {
        Kind::Bool => ArgAction::SetTrue,
        Kind::List => ArgAction::Append,
        _ => ArgAction::Set,
    })
}

fn read<T: FlagSet>(matches: &ArgMatches) -> Result<T, String> {
    let mut args = ParsedArgs::default();
    for flag in T::flags() {
        for value in matches.get_raw(flag.name).into_iter().flatten() {
            args.set(&flag, &value.to_string_lossy())?;
        }
    }
    T::read(&args)
}

fn invalid(message: String) -> Error {
    Error::raw(ErrorKind::InvalidValue, message + "\n")
}

#[cfg(test)]
#[expect(deprecated, reason = "programs that use it go on working")]
mod tests {
    use clap::{Args, FromArgMatches};

    use super::*;

    fn parse(line: &str) -> Result<Command, Error> {
        Command::parse(line.split(' ').map(OsString::from)).expect("a proxy")
    }

    #[test]
    fn clap_reads_the_same_flags() {
        let line = "start --debug --endpoints=a:1,b:2 --endpoints c:3 --dial-keepalive-time=1m";
        let command = GrpcProxyFlags::augment_args(clap::Command::new("start"));
        let matches = command.try_get_matches_from(line.split(' ')).unwrap();
        let by_clap = Command::GrpcProxy(Box::from_arg_matches(&matches).unwrap());
        let expected = parse(&format!("grpc-proxy {line}")).unwrap();
        assert_eq!(format!("{by_clap:?}"), format!("{expected:?}"));
    }

    #[test]
    fn only_errors_go_to_stderr() {
        assert!(!parse("gateway start --help").unwrap_err().use_stderr());
        assert!(parse("gateway start --nope").unwrap_err().use_stderr());
    }
}
