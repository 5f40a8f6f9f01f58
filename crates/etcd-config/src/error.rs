//! Configuration errors, with etcd's two exit statuses.

use std::fmt;

use crate::diagnostic::{Diagnostic, Location};

/// The short usage text, printed after a command line error and at the top of the help.
pub(crate) const USAGE: &str = "\
Usage:

  etcd [flags]
    Start a member, configured by flags and ETCD_* environment variables.

  etcd --config-file FILE
    Start a member, configured by FILE alone: YAML, JSON, or lines ETCD_NAME=\"value\".

  etcd --dev [flags]
    Start a throwaway member for tests, and print its URL once it serves.

  etcd gateway start [flags]
    Forward TCP connections to the members of a cluster.

  etcd grpc-proxy start [flags]
    Serve the gRPC API in front of a cluster, with shared watches and cached reads.

  etcd --version
    Print the version.

  etcd -h | --help
    Print every flag.
";

/// A configuration error with all its diagnostics. The variant tells the caller how to exit.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The command line cannot be read: print this error, which ends with the usage, to stderr and
    /// exit with status 2.
    #[error("{}\n{USAGE}", lines(.0))]
    Usage(Vec<Diagnostic>),
    /// The configuration is invalid: log the diagnostics and exit with status 1.
    #[error("{}", lines(.0))]
    Invalid(Vec<Diagnostic>),
}

impl Error {
    /// All diagnostics. The first one is the error that etcd would report.
    pub fn diagnostics(&self) -> &[Diagnostic] {
        match self {
            Error::Usage(diagnostics) | Error::Invalid(diagnostics) => diagnostics,
        }
    }

    /// The exit status that etcd has for this error.
    pub fn exit_status(&self) -> u8 {
        match self {
            Error::Usage(_) => 2,
            Error::Invalid(_) => 1,
        }
    }

    pub(crate) fn invalid(message: String) -> Error {
        Error::Invalid(vec![Diagnostic::new(Location::Default, message, "")])
    }
}

/// Formats one diagnostic per line.
fn lines(diagnostics: &[Diagnostic]) -> impl fmt::Display {
    diagnostics.iter().map(Diagnostic::to_string).collect::<Vec<String>>().join("\n")
}
