//! Reads `/proc/PID/stat`.

use std::fmt::Display;
use std::fs;

/// Returns the fields from the state on. A process that is gone has none.
pub(crate) fn fields(process: impl Display) -> Vec<String> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    // The state follows the command name, which is in parentheses and may contain some itself.
    let (_, fields) = stat.rsplit_once(") ").unwrap_or_default();
    fields.split_whitespace().map(str::to_owned).collect()
}
