//! Tables that fit the terminal, in width and in height.

use console::measure_text_width;
use etcd_console::output::lines;
use rustix::termios::tcgetwinsize;

/// The first column is not made narrower than this.
const MIN_NAME_CHARS: usize = 6;

/// One way to draw an update.
#[derive(Clone, Copy)]
pub(super) struct Layout {
    /// The rows of each table but that of the members.
    pub(super) rows: usize,
    has_borders: bool,
    /// The width of the terminal, or `usize::MAX` without one.
    columns: usize,
}

impl Layout {
    /// Draws an update that fits the terminal. It gives up the borders first, then rows, and at last the end.
    pub(super) fn fit(rows: usize, draw: impl Fn(Layout) -> String) -> String {
        let size = tcgetwinsize(std::io::stdout()).ok();
        let known = |cells: Option<u16>| cells.filter(|it| *it > 0).map_or(usize::MAX, usize::from);
        let columns = known(size.map(|it| it.ws_col));
        // The cursor takes the last line.
        let height = known(size.map(|it| it.ws_row)) - 1;
        let plain = (1..=rows.min(height).max(1)).rev().map(|it| (it.min(rows), false));
        let mut text = String::new();
        for (rows, has_borders) in std::iter::once((rows, true)).chain(plain) {
            text = draw(Layout { rows, has_borders, columns });
            if fitting_lines(&text, columns, height).count() == text.lines().count() {
                return text;
            }
        }
        lines(fitting_lines(&text, columns, height))
    }

    /// A table with borders if they fit.
    pub(super) fn table(self, names: &[&str], rows: &[Vec<String>]) -> String {
        let fits = |table: &String| table.lines().all(|line| line.chars().count() <= self.columns);
        let bordered = self.has_borders.then(|| etcd_cli::table(names, rows)).filter(fits);
        bordered.unwrap_or_else(|| plain_table(names, rows, self.columns))
    }

    /// One line, in which a long text loses its start.
    pub(super) fn line(self, label: &str, text: &str) -> String {
        let room = self.columns.saturating_sub(label.len()).max(MIN_NAME_CHARS);
        format!("{label}{}", tail(text, room))
    }
}

/// The first lines of a text that fit a terminal, which wraps the long ones.
fn fitting_lines(text: &str, columns: usize, height: usize) -> impl Iterator<Item = &str> {
    let mut used = 0;
    text.lines().take_while(move |line| {
        used += measure_text_width(line).div_ceil(columns).max(1);
        used <= height
    })
}

/// A table without borders, in which long names lose their start.
fn plain_table(names: &[&str], rows: &[Vec<String>], columns: usize) -> String {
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
