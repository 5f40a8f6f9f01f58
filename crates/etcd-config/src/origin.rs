//! The origin of an assignment. It is resolved to a location only when a message needs one.

use crate::diagnostic::Position;

/// The source that an assignment comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// On the command line.
    CommandLine,
    /// In the environment.
    Environment,
    /// In an environment file.
    Line(Position),
    /// In a YAML file, under these keys as they are written there.
    Keys(Vec<String>),
}
