//! The subcommands of the server binary.

use std::ffi::OsString;
use std::sync::LazyLock;

use etcd_cli::{Action, Flag, Invocation, ParsedArgs, Program, quote, usage};

use crate::config::flag_set::FlagSet;
use crate::config::{GatewayFlags, GrpcProxyFlags};

type Read = fn(&ParsedArgs) -> Result<Command, String>;

static GATEWAY: LazyLock<Program<Read>> = LazyLock::new(|| {
    let read: Read = |args| Ok(Command::Gateway(GatewayFlags::read(args)?));
    program("etcd gateway", "start the gateway", GatewayFlags::flags(), read)
});
static GRPC_PROXY: LazyLock<Program<Read>> = LazyLock::new(|| {
    let read: Read = |args| Ok(Command::GrpcProxy(Box::new(GrpcProxyFlags::read(args)?)));
    program("etcd grpc-proxy", "start the grpc proxy", GrpcProxyFlags::flags(), read)
});

/// A proxy to start.
#[derive(Debug)]
pub enum Command {
    /// `etcd gateway start`.
    Gateway(GatewayFlags),
    /// `etcd grpc-proxy start`.
    GrpcProxy(Box<GrpcProxyFlags>),
}

/// What to print instead of starting a proxy.
#[derive(Debug)]
#[non_exhaustive]
pub struct Usage {
    /// The help of the command.
    pub help: String,
    /// What is wrong with the command line; `None` if it asks for the help.
    pub error: Option<String>,
}

impl Command {
    /// Parses the arguments after the program's name; `None` if the first one names no proxy.
    pub fn from_args(mut args: impl Iterator<Item = OsString>) -> Option<Result<Command, Usage>> {
        let program: &Program<Read> = match args.next()?.to_str()? {
            "gateway" => &GATEWAY,
            "grpc-proxy" => &GRPC_PROXY,
            _ => return None,
        };
        let mut args: Vec<_> = args.map(OsString::into_encoded_bytes).collect();
        if args.first().is_some_and(|first| first == b"help") {
            args[0] = b"--help=true".into();
        }
        if let Some(at) = position(&program.root.subcommands[0], &args) {
            args[..=at].rotate_right(1);
        }
        let invocation = Invocation::of(program, &args);
        let usage = |error| Usage { help: usage(&invocation), error };
        Some(match read(&invocation) {
            Ok(command) => command.ok_or_else(|| usage(None)),
            Err(error) => Err(usage(Some(error))),
        })
    }
}

/// Returns `None` if the command line asks for the help.
fn read(invocation: &Invocation<Read>) -> Result<Option<Command>, String> {
    let args = invocation.parse()?;
    match (invocation.command().action, args.arguments.first()) {
        _ if args.is_true("help") => Ok(None),
        (_, Some(word)) => Err(format!("unexpected argument {}", quote(word))),
        (Action::Run(read), None) => read(&args).map(Some),
        (_, None) => Ok(None),
    }
}

/// A program whose only subcommand is `start`. Its memory is never freed.
fn program(name: &'static str, about: &'static str, flags: Vec<Flag>, read: Read) -> Program<Read> {
    let start = etcd_cli::Command {
        name: "start",
        synopsis: "start [flags]",
        about,
        action: Action::Run(read),
        flags: flags.leak(),
        ..etcd_cli::Command::EMPTY
    };
    let subcommands = vec![start].leak();
    Program { root: etcd_cli::Command { name, subcommands, ..etcd_cli::Command::EMPTY } }
}

/// Finds a subcommand after its own flags. [`Invocation`] would take it for the value of a switch.
fn position(subcommand: &etcd_cli::Command<Read>, args: &[Vec<u8>]) -> Option<usize> {
    let mut at = 0;
    while let Some(name) = args.get(at)?.strip_prefix(b"--") {
        let takes_next = |flag: &Flag| flag.name.as_bytes() == name && !flag.is_switch();
        at += 1 + usize::from(subcommand.flags.iter().any(takes_next));
    }
    (args[at] == subcommand.name.as_bytes()).then_some(at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_is_no_error_but_a_stray_word_is() {
        for (line, error) in [
            ("gateway", None),
            ("gateway help start", None),
            ("grpc-proxy start -h", None),
            ("gateway stop", Some(r#"unexpected argument "stop""#)),
            ("grpc-proxy start --debug false", Some(r#"unexpected argument "false""#)),
        ] {
            let command = Command::from_args(line.split(' ').map(OsString::from)).expect("a proxy");
            assert_eq!(command.expect_err(line).error.as_deref(), error);
        }
    }

    #[test]
    fn flags_may_stand_before_start() {
        let parse = |line: String| {
            let command = Command::from_args(line.split(' ').map(OsString::from)).expect("a proxy");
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
