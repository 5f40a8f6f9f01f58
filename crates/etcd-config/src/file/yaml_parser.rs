//! The settings of the YAML parser, with its bounds, and the texts of its errors.

use serde::de::DeserializeOwned;
use serde_saphyr::budget::BudgetBreach;
use serde_saphyr::{Error, MessageFormatter as _, Options, UserMessageFormatter};

use crate::diagnostic::Position;

/// The most keys and values of a file once its aliases are expanded: as many as 1 MiB can have without aliases.
const MAX_NODES: usize = 1 << 19;
/// The most bytes of those keys and values.
const MAX_TEXT_BYTES: usize = 16 << 20;
/// The most keys, values and brackets that the parser keeps for anchors. Each takes over 100 bytes.
const MAX_ANCHORED_EVENTS: usize = 1 << 18;
/// The most lists and mappings that may be nested.
const MAX_DEPTH: usize = 64;

/// Parses one document of YAML or JSON, within the bounds of all YAML files.
///
/// # Errors
/// What is wrong, and in which line.
pub fn parse_yaml<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    serde_saphyr::from_str_with_options(text, options()).map_err(|error| {
        let reason = reason(&error);
        match error_position(&error) {
            Some(Position { line, column }) => format!("{reason} at line {line} column {column}"),
            None => reason,
        }
    })
}

/// The parser leaves repeated keys and merge keys to its caller, since etcd has rules of its own for them.
pub(crate) fn options() -> Options {
    serde_saphyr::serde_yaml! {
        // A snippet would show the file's passwords.
        with_snippet: false,
        local_tags_as_maps: false,
        budget: serde_saphyr::budget! {
            max_nodes: MAX_NODES,
            max_aliases: MAX_NODES,
            max_total_scalar_bytes: MAX_TEXT_BYTES,
            max_recorded_anchor_bytes: MAX_TEXT_BYTES,
            max_recorded_anchor_events: MAX_ANCHORED_EVENTS,
            max_depth: MAX_DEPTH,
            // Thousands of users may share one anchor.
            enforce_alias_anchor_ratio: false,
        },
    }
}

/// Says what is wrong, without the position.
pub(crate) fn reason(error: &Error) -> String {
    match error.original_error() {
        Error::Budget { breach: BudgetBreach::Depth { .. }, .. } => {
            format!("lists and mappings are nested more than {MAX_DEPTH} levels deep")
        }
        Error::Budget { .. } => {
            "the file has too many keys and values once its aliases are expanded".to_owned()
        }
        Error::Unexpected { expected: "sequence start", .. } => {
            "expected a list, such as [a, b]".to_owned()
        }
        Error::Unexpected { expected: "mapping start", .. } => {
            "expected a mapping of keys to values".to_owned()
        }
        error => UserMessageFormatter.format_message(error).into_owned(),
    }
}

/// Where the error is, if the parser knows that.
pub(crate) fn error_position(error: &Error) -> Option<Position> {
    error.location().map(position)
}

pub(crate) fn position(location: serde_saphyr::Location) -> Position {
    Position { line: location.line() as usize, column: location.column() as usize }
}
