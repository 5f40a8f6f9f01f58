//! Tables with borders.

use comfy_table::{
    Cell, CellAlignment, ContentArrangement, ContentLineStyle, LineStyle, Table, TableStyle,
};
use etcd_input::printable;

const MAX_COLUMNS: u16 = 120;
/// A longer cell would fill more than a screen.
const MAX_CELL_BYTES: usize = 4096;
const UNITS: [&str; 9] = [" B", " kB", " MB", " GB", " TB", "%", "ms", "µs", "s"];

const CELLS: ContentLineStyle = ContentLineStyle::new('│', '│', '│');
const WITHOUT_ROWS: TableStyle = TableStyle::new()
    .top_border(LineStyle::new('┌', '─', '┬', '┐'))
    .header_lines(CELLS)
    .content_lines(CELLS)
    .bottom_border(LineStyle::new('└', '─', '┴', '┘'));
const WITH_ROWS: TableStyle = WITHOUT_ROWS.header_separator(LineStyle::new('├', '─', '┼', '┤'));

/// Draws a table of at most 120 columns, with text on the left and numbers on the right. Long cells wrap. Each row
/// has a cell for each name.
pub fn table(names: &[&str], rows: &[Vec<String>]) -> String {
    let title = |name: &&str| Cell::new(name.to_uppercase()).set_alignment(CellAlignment::Center);
    let mut table = Table::new();
    table
        .load_style(if rows.is_empty() { WITHOUT_ROWS } else { WITH_ROWS })
        .set_content_arrangement(ContentArrangement::Dynamic)
        .set_width(MAX_COLUMNS)
        .set_header(names.iter().map(title))
        .add_rows(rows.iter().map(|row| row.iter().map(|cell| shown(cell.trim()))));
    for (index, column) in table.column_iter_mut().enumerate() {
        if rows.iter().all(|row| is_number(&row[index])) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    format!("{table}\n")
}

fn shown(cell: &str) -> String {
    match cell.split_at(cell.floor_char_boundary(MAX_CELL_BYTES)) {
        (whole, "") => printable(whole),
        (start, _) => printable(start) + "… (cut: other formats show all)",
    }
}

/// A number may have a unit, be a bound or an estimate, or be missing.
fn is_number(cell: &str) -> bool {
    let number = UNITS.iter().find_map(|unit| cell.strip_suffix(unit)).unwrap_or(cell);
    number.chars().all(|char| char.is_ascii_digit() || ".-~<>".contains(char))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn draw(rows: &[[&str; 2]]) -> String {
        let rows = rows.iter().map(|row| row.map(str::to_owned).to_vec());
        table(&["name", "size"], &Vec::from_iter(rows))
    }

    #[test]
    fn text_is_on_the_left_and_numbers_are_on_the_right() {
        let text = draw(&[["a", "~1.5 kB"], ["b\u{1b}\n.", "7"]]);
        assert!(text.contains("│ a        │ ~1.5 kB │\n│ b\\x1b\\n. │       7 │"), "{text}");
    }

    #[test]
    fn a_long_cell_wraps_and_a_huge_one_is_cut() {
        let text = draw(&[[&"x".repeat(500), "1"], [&"é".repeat(1 << 20), "2"]]);
        assert!(text.lines().all(|line| line.chars().count() <= 120), "{text}");
        assert_eq!(text.matches('x').count(), 500);
        assert!(text.contains("(cut:") && text.lines().count() < 40, "{text}");
    }
}
