//! Fits text to the width of a terminal. Widths are in display columns, which `comfy_table` measures.

use comfy_table::presets::NOTHING;
use comfy_table::{ColumnConstraint, Table, Width};

/// The number of columns of standard output, if it is a terminal.
pub fn stdout_width() -> Option<u16> {
    Table::new().width().filter(|width| *width > 0)
}

/// The number of columns of standard error, if it is a terminal.
pub fn stderr_width() -> Option<u16> {
    Table::new().use_stderr().width().filter(|width| *width > 0)
}

/// The width of the longest line of `text`, and at least 1.
pub fn width_of(text: &str) -> u16 {
    Table::new().add_row([text]).column_max_content_widths()[0]
}

/// Breaks the lines that exceed `width` between words. Continuations are indented `hanging` columns more than their
/// line.
pub fn wrapped(text: &str, width: Option<u16>, hanging: u16) -> String {
    let Some(width) = width else { return text.to_owned() };
    let mut result = String::new();
    for line in text.lines() {
        if width_of(line) <= width {
            result.extend([line, "\n"]);
            continue;
        }
        let words = line.trim_start_matches(' ');
        let first = (line.len() - words.len()).min(usize::from(width / 2)) as u16;
        let mut indent = first;
        for part in columns([[words]], [width.saturating_sub(first + hanging)]).lines() {
            result.extend([" ".repeat(indent.into()).as_str(), part.trim_start(), "\n"]);
            indent = first + hanging;
        }
    }
    result
}

/// Rows without borders, wrapped to the widths of their columns. There is no trailing newline.
pub fn columns<'a, const N: usize>(rows: impl IntoIterator<Item = [&'a str; N]>, widths: [u16; N]) -> String {
    let mut table = Table::new();
    table.load_style(NOTHING).add_rows(rows);
    for (column, width) in table.column_iter_mut().zip(widths) {
        column.set_padding((0, 0)).set_constraint(ColumnConstraint::Absolute(Width::Fixed(width.max(1))));
    }
    table.trim_fmt()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lines_continue_under_their_own_indentation() {
        let text = "#0 scan\n\n   reads :release/year; binds ?r\n";
        assert_eq!(wrapped(text, Some(26), 2), "#0 scan\n\n   reads :release/year;\n     binds ?r\n");
        assert_eq!(wrapped(text, None, 2), text);
        assert!(wrapped(text, Some(1), 2).contains('?'));
    }
}
