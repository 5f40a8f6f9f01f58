//! Tables that fit the terminal.

use rustix::termios::tcgetwinsize;

/// The first column is not made narrower than this.
const MIN_NAME_CHARS: usize = 6;

/// A table with borders if that fits. Otherwise it has none, and long names lose their start.
pub(super) fn table(names: &[&str], rows: &[Vec<String>]) -> String {
    let bordered = etcd_cli::table(names, rows);
    let columns = tcgetwinsize(std::io::stdout()).map_or(0, |size| usize::from(size.ws_col));
    if columns == 0 || bordered.lines().all(|line| line.chars().count() <= columns) {
        return bordered;
    }
    let head: Vec<_> = names.iter().map(|name| name.to_uppercase()).collect();
    let rows = || std::iter::once(&head).chain(rows);
    let width = |column: usize| rows().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let others: usize = (1..names.len()).map(|column| 1 + width(column)).sum();
    let first = width(0).min(columns.saturating_sub(others).max(MIN_NAME_CHARS));
    let mut text = String::new();
    for row in rows() {
        let (mut line, mut used) = (format!("{:first$}", tail(&row[0], first)), first);
        for (column, cell) in row.iter().enumerate().skip(1) {
            used += 1 + width(column);
            if used <= columns {
                line += &match names[column] {
                    "role" => format!(" {cell:<0$}", width(column)),
                    _ => format!(" {cell:>0$}", width(column)),
                };
            }
        }
        text += &(line + "\n");
    }
    text
}

/// The names of members and prefixes differ at their ends.
fn tail(name: &str, chars: usize) -> String {
    match name.chars().count().saturating_sub(chars) {
        0 => name.to_owned(),
        excess => std::iter::once('…').chain(name.chars().skip(excess + 1)).collect(),
    }
}
