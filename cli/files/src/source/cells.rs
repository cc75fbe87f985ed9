//! Splits the text of a table into rows and cells.
//!
//! Quoting follows RFC 4180, except that blanks around a quoted cell are allowed and a quote inside an unquoted cell is
//! an ordinary character. Any other use of quotes is an error. The usual CSV libraries recover from such input by
//! joining rows, which is why this module does not use one.

use std::borrow::Cow;
use std::ops::Range;

use annals_formats::csv::{in_quotes, quoted};

use crate::reading::Quotes;
use crate::spelling::trimmed;

/// The maximum number of columns. More usually indicate a wrong separator.
pub const MAX_COLUMNS: usize = 20_000;

/// How cells are separated and quoted.
#[derive(Clone, Copy, Debug)]
pub struct Dialect {
    /// The character between cells.
    pub separator: u8,
    /// Whether quotes enclose cells.
    pub quotes: Quotes,
}

/// One cell of a row.
#[derive(Clone, Debug)]
pub struct Cell<'a> {
    /// The content, without enclosing quotes and surrounding blanks.
    pub text: Cow<'a, str>,
    /// Whether it was enclosed in quotes.
    pub is_quoted: bool,
    /// The content with its blanks, if the quotes enclose any at either end.
    padded: Option<String>,
}

impl Cell<'_> {
    /// Everything that the quotes enclose, or else the text.
    pub fn content(&self) -> &str {
        self.padded.as_deref().unwrap_or(&self.text)
    }
}

/// A quoted cell that does not end properly, as byte offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BadQuote {
    /// The opening quote.
    pub open: usize,
    /// The closing quote, which is followed by more text; `None` if there is none.
    pub close: Option<usize>,
}

impl Dialect {
    /// The same dialect with quotes as ordinary characters.
    pub fn without_quotes(self) -> Dialect {
        Dialect { quotes: Quotes::None, ..self }
    }

    /// Reads the first row at or after `start` that has a value into `cells`. Returns its position, without the line
    /// break, or `None` at the end of the text.
    pub fn next_row<'a>(
        self,
        text: &'a str,
        mut start: usize,
        cells: &mut Vec<Cell<'a>>,
    ) -> Result<Option<Range<usize>>, BadQuote> {
        while start < text.len() {
            let end = self.split(text, start, cells)?;
            if cells.iter().any(|cell| !cell.text.is_empty()) {
                return Ok(Some(start..end));
            }
            start = end + 1;
        }
        Ok(None)
    }

    /// The row that [`Dialect::next_row`] would find, if it has no quotes and begins with a value, so that it need not be
    /// split.
    pub fn plain_row(self, text: &str, start: usize) -> Option<Range<usize>> {
        let (bytes, is_break) = (text.as_bytes(), |byte: &u8| matches!(byte, b'\n' | b'\r'));
        let start = start + bytes.get(start..)?.iter().position(|byte| !is_break(byte))?;
        let end = start + bytes[start..].iter().position(|byte| is_break(byte) || *byte == b'"')?;
        (bytes[end] != b'"' && bytes[start].is_ascii_graphic() && bytes[start] != self.separator)
            .then_some(start..end)
    }

    /// Reads the row that begins at `start` into `cells`, and returns where it ends. All cells past [`MAX_COLUMNS`]
    /// count as one.
    pub fn split<'a>(
        self,
        text: &'a str,
        mut start: usize,
        cells: &mut Vec<Cell<'a>>,
    ) -> Result<usize, BadQuote> {
        cells.clear();
        loop {
            let end = self.push_cell(text, start, cells)?;
            if cells.len() > MAX_COLUMNS + 1
                && let Some(cell) = cells.pop().filter(|cell| !cell.text.is_empty())
            {
                cells[MAX_COLUMNS] = cell;
            }
            if text.as_bytes().get(end) != Some(&self.separator) {
                return Ok(end);
            }
            start = end + 1;
        }
    }

    /// Writes cells as a row.
    pub fn join(self, cells: impl Iterator<Item = String>) -> String {
        let separator = char::from(self.separator);
        let write = |cell: String| match self.quotes {
            Quotes::Double if cell.trim() != cell => in_quotes(&cell),
            Quotes::Double => quoted(&cell, separator).into_owned(),
            Quotes::None => cell,
        };
        cells.map(write).collect::<Vec<_>>().join(&separator.to_string())
    }

    /// Appends the cell that begins at `start`, and returns where it ends.
    #[inline]
    fn push_cell<'a>(
        self,
        text: &'a str,
        start: usize,
        cells: &mut Vec<Cell<'a>>,
    ) -> Result<usize, BadQuote> {
        let bytes = text.as_bytes();
        let open = self.skip_blanks(bytes, start);
        if self.quotes == Quotes::None || bytes.get(open) != Some(&b'"') {
            let length = bytes[open..].iter().position(|byte| self.ends_cell(*byte));
            let end = length.map_or(bytes.len(), |length| open + length);
            cells.push(Cell {
                text: Cow::Borrowed(trimmed(&text[open..end])),
                is_quoted: false,
                padded: None,
            });
            return Ok(end);
        }
        let close = closing_quote(text, open).ok_or(BadQuote { open, close: None })?;
        let end = self.skip_blanks(bytes, close + 1);
        if bytes.get(end).is_some_and(|byte| !self.ends_cell(*byte)) {
            return Err(BadQuote { open, close: Some(close) });
        }
        let enclosed = &text[open + 1..close];
        let content = enclosed.trim();
        let padded = (content.len() < enclosed.len()).then(|| enclosed.replace("\"\"", "\""));
        let text = if content.contains('"') { content.replace("\"\"", "\"").into() } else { content.into() };
        cells.push(Cell { text, is_quoted: true, padded });
        Ok(end)
    }

    fn skip_blanks(self, bytes: &[u8], start: usize) -> usize {
        let is_blank = |byte: &&u8| matches!(**byte, b' ' | b'\t') && **byte != self.separator;
        start + bytes[start..].iter().take_while(is_blank).count()
    }

    fn ends_cell(self, byte: u8) -> bool {
        byte == self.separator || byte == b'\n' || byte == b'\r'
    }
}

/// The first quote after `open` that is not doubled.
fn closing_quote(text: &str, open: usize) -> Option<usize> {
    let mut from = open + 1;
    loop {
        let quote = from + text[from..].find('"')?;
        if text.as_bytes().get(quote + 1) != Some(&b'"') {
            return Some(quote);
        }
        from = quote + 2;
    }
}
