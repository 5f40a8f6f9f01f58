//! A problem in the configuration, with its location, a message and advice.

use std::fmt;
use std::path::PathBuf;

/// One problem in the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnostic {
    /// Where the invalid value was given.
    pub place: Location,
    /// The description of the problem; etcd's message if it has one.
    pub message: String,
    /// How to fix the problem; empty if the message already says so.
    pub advice: String,
}

/// Where a value was given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// No specific location: the value is a default or is missing.
    Default,
    /// A command line flag, named without dashes.
    Flag(String),
    /// An environment variable.
    Variable(String),
    /// A configuration file.
    File {
        /// The path as it was given.
        path: PathBuf,
        /// The position in the file, if known.
        position: Option<Position>,
    },
}

/// A position in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The line, starting at 1.
    pub line: usize,
    /// The column in characters, starting at 1.
    pub column: usize,
}

impl Diagnostic {
    pub(crate) fn new(
        place: Location,
        message: impl Into<String>,
        advice: impl Into<String>,
    ) -> Diagnostic {
        Diagnostic { place, message: message.into(), advice: advice.into() }
    }

    /// The position, if the problem is in a file.
    pub(crate) fn position(&self) -> Option<Position> {
        match &self.place {
            Location::File { position, .. } => *position,
            _ => None,
        }
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.place {
            Location::Default => {}
            // Most of etcd's messages already name the flag, so it is not repeated.
            Location::Flag(name) if self.message.contains(&format!("-{name}")) => {}
            Location::Variable(name) if self.message.contains(name.as_str()) => {}
            place => write!(f, "{place}: ")?,
        }
        f.write_str(&self.message)?;
        if !self.advice.is_empty() {
            write!(f, "; {}", self.advice)?;
        }
        Ok(())
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Location::Default => f.write_str("default"),
            Location::Flag(name) => write!(f, "--{name}"),
            Location::Variable(name) => f.write_str(name),
            Location::File { path, position: None } => write!(f, "{}", path.display()),
            Location::File { path, position: Some(Position { line, column }) } => {
                write!(f, "{}:{line}:{column}", path.display())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flag_is_named_once() {
        let place = Location::Flag("name".to_owned());
        let diagnostic =
            Diagnostic::new(place.clone(), "flag needs an argument: -name", "give one");
        assert_eq!(diagnostic.to_string(), "flag needs an argument: -name; give one");
        assert_eq!(Diagnostic::new(place, "too long", "").to_string(), "--name: too long");
    }

    #[test]
    fn a_file_is_named_with_line_and_column() {
        let place = Location::File {
            path: PathBuf::from("etcd.yaml"),
            position: Some(Position { line: 3, column: 7 }),
        };
        assert_eq!(Diagnostic::new(place, "no", "").to_string(), "etcd.yaml:3:7: no");
    }
}
