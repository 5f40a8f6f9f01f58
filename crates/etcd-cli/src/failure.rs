//! The error of a command, with its exit code.

use std::io::{self, Write as _};
use std::path::Path;
use std::process::ExitCode;

/// An exit code, and the message that is printed after `Error: `.
#[derive(Debug)]
pub struct Failure {
    /// The exit code.
    pub status: u8,
    /// Empty if the command has reported the error itself.
    pub message: String,
}

impl Failure {
    /// A general error.
    pub fn error(message: impl ToString) -> Failure {
        Failure { status: 1, message: message.to_string() }
    }

    /// The command has reported the error itself.
    pub fn silent(status: u8) -> Failure {
        Failure { status, message: String::new() }
    }

    /// The client could not connect or authenticate.
    pub fn bad_connection(message: impl ToString) -> Failure {
        Failure { status: 2, message: message.to_string() }
    }

    /// The standard input is invalid.
    pub fn invalid_input(message: impl ToString) -> Failure {
        Failure { status: 3, message: message.to_string() }
    }

    /// A stream ended early.
    pub fn interrupted(message: impl ToString) -> Failure {
        Failure { status: 5, message: message.to_string() }
    }

    /// A flag has an unsupported value.
    pub fn unsupported(message: impl ToString) -> Failure {
        Failure { status: 4, message: message.to_string() }
    }

    /// The arguments are invalid or inconsistent.
    pub fn bad_arguments(message: impl ToString) -> Failure {
        Failure { status: 128, message: message.to_string() }
    }

    /// A failed system call on a path, in Go's format: `open db: no such file or directory`.
    pub fn io(call: &str, path: &Path, error: &io::Error) -> Failure {
        // Unlike Go's message, Rust's starts with a capital and ends with the error number.
        let text = error.to_string();
        let text = text.split(" (os error").next().unwrap_or_default();
        Failure::error(format!("{call} {}: {}", path.display(), text.to_lowercase()))
    }

    /// Prints the message, and returns the exit code.
    pub fn report(self) -> ExitCode {
        if !self.message.is_empty() {
            print_error(&format!("Error: {}\n", self.message));
        }
        ExitCode::from(self.status)
    }
}

impl<E: std::error::Error> From<E> for Failure {
    fn from(error: E) -> Failure {
        Failure::error(error)
    }
}

/// Writes to stderr.
pub fn print_error(text: &str) {
    // A failed write to stderr cannot be reported anywhere.
    let _ = io::stderr().write_all(text.as_bytes());
}
