//! Suggests similar commands for a mistyped name.

use crate::command::{Action, Command};

/// The maximum edit distance of a suggestion.
const MAX_DISTANCE: usize = 2;

/// Returns the "Did you mean this?" part of the error for an unknown command, if any.
pub(crate) fn suggest<T>(command: &Command<T>, name: &str) -> String {
    let name = name.to_lowercase();
    let visible =
        |command: &&Command<T>| command.is_listed() && !matches!(command.action, Action::Help);
    let names = command.subcommands.iter().filter(visible).map(|command| command.name);
    let similar =
        names.filter(|known| known.starts_with(&name) || distance(known, &name) <= MAX_DISTANCE);
    let lines = similar.map(|name| format!("\t{name}\n")).collect::<String>();
    if lines.is_empty() { lines } else { format!("\n\nDid you mean this?\n{lines}") }
}

/// The Levenshtein distance.
fn distance(from: &str, to: &str) -> usize {
    let mut row: Vec<usize> = (0..=to.len()).collect();
    for (line, letter) in from.bytes().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], line + 1);
        for (column, other) in to.bytes().enumerate() {
            let replaced = diagonal + usize::from(letter != other);
            diagonal = row[column + 1];
            row[column + 1] = replaced.min(diagonal + 1).min(row[column] + 1);
        }
    }
    row[to.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_distance_counts_letters() {
        for (from, to, expected) in
            [("version", "verson", 1), ("defrag", "degraf", 2), ("abc", "", 3), ("ab", "ba", 2)]
        {
            assert_eq!(distance(from, to), expected, "{from} {to}");
        }
    }
}
