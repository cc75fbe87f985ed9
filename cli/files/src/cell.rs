//! Protects strings that would be misread in a table cell.
//!
//! An empty string looks like a missing value, surrounding blanks are trimmed, and a spreadsheet evaluates a string
//! that begins like a formula. Such a string is written as a JSON string, with its quotes: `"=1+1"`. A spreadsheet
//! displays it without evaluating it, and an import restores the original if the column names show that Annals wrote
//! the table. All other strings are written unchanged.

use std::borrow::Cow;

use annals_formats::csv;

use crate::json;

/// Encodes `text` as a cell, before CSV quoting.
#[must_use]
pub fn write(text: &str) -> String {
    if is_mistakable(text) { json::quoted(text) } else { text.to_owned() }
}

/// Decodes a cell; the inverse of [`write()`].
#[must_use]
pub fn read(cell: &str) -> String {
    let literal = cell.starts_with('"').then(|| json::leading_string(cell)).flatten();
    let text = literal.filter(|(_, length)| *length == cell.len()).map(|(text, _)| text);
    // Quotes around any other string are part of the value: a song may be called "Heroes".
    text.filter(|text| is_mistakable(text)).unwrap_or_else(|| cell.to_owned())
}

/// Quotes a cell if it contains a character that ends cells or rows.
#[must_use]
pub fn quoted(cell: &str, separator: char) -> Cow<'_, str> {
    csv::quoted(cell, separator)
}

/// True for a string that a spreadsheet would evaluate. A sign followed by digits alone is only a number.
#[must_use]
pub fn is_formula(text: &str) -> bool {
    csv::is_formula(text)
}

fn is_mistakable(text: &str) -> bool {
    text.is_empty() || text.trim() != text || text.starts_with('"') || is_formula(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_text_reads_back() {
        let texts = [
            "",
            " ",
            "plain",
            "=1+1",
            "@sum",
            "+1+cmd|' /C calc'!A0",
            "-2+3",
            "+49 30 1234",
            "-5",
            "\"Heroes\"",
            "\"=x\"",
            "\"",
            "\"\"",
            " edge",
            "edge\n",
            "a\"b",
            "\t=x",
            "ü=",
            "[1]",
        ];
        for text in texts {
            assert_eq!(read(&write(text)), text);
        }
    }

    #[test]
    fn formulas_stand_in_quotes_and_ordinary_texts_bare() {
        assert_eq!(write("=HYPERLINK(\"x\")"), "\"=HYPERLINK(\\\"x\\\")\"");
        assert_eq!(
            (write("+49 30 1234"), write("-5"), write("a = b")),
            ("\"+49 30 1234\"".into(), "-5".into(), "a = b".into())
        );
        assert_eq!(read("\"Heroes\""), "\"Heroes\"");
    }
}
