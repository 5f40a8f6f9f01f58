//! The error of a command, with its exit code.

use std::io;
use std::path::Path;

/// An exit code, and the message that is printed after `Error: `.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) status: u8,
    pub(crate) message: String,
}

impl Failure {
    /// A general error.
    pub(crate) fn error(message: impl ToString) -> Failure {
        Failure { status: 1, message: message.to_string() }
    }

    /// A flag has an unsupported value.
    pub(crate) fn unsupported(message: impl ToString) -> Failure {
        Failure { status: 4, message: message.to_string() }
    }

    /// The arguments are invalid or inconsistent.
    pub(crate) fn bad_arguments(message: impl ToString) -> Failure {
        Failure { status: 128, message: message.to_string() }
    }

    /// A failed system call on a path, in Go's format: `open db: no such file or directory`.
    pub(crate) fn io(call: &str, path: &Path, error: &io::Error) -> Failure {
        // Unlike Go's message, Rust's starts with a capital and ends with the error number.
        let text = error.to_string();
        let text = text.split(" (os error").next().unwrap_or_default();
        Failure::error(format!("{call} {}: {}", path.display(), text.to_lowercase()))
    }
}

impl From<etcd_migration::Error> for Failure {
    fn from(error: etcd_migration::Error) -> Failure {
        Failure::error(error)
    }
}
