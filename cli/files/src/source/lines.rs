//! Converts between byte offsets and line numbers. Both directions take time linear in the offset.

/// The lines of a text, counted from 1. LF, CRLF and CR each end a line.
#[derive(Clone, Copy)]
pub struct Lines<'a> {
    /// The whole text.
    pub text: &'a str,
    /// For a sheet, the offset of each row. Its rows count as lines, even if a cell contains line breaks.
    pub rows: Option<&'a [usize]>,
}

impl Lines<'_> {
    /// The line that contains `offset`.
    pub fn at(self, offset: usize) -> usize {
        match self.rows {
            Some(rows) => rows.partition_point(|start| *start <= offset),
            None => 1 + self.breaks(offset).count(),
        }
    }

    /// The offset at which `line` begins.
    pub fn start(self, line: usize) -> Option<usize> {
        match (self.rows, line.checked_sub(1)?) {
            (Some(rows), index) => rows.get(index).copied(),
            (None, 0) => Some(0),
            (None, index) => self.breaks(self.text.len()).nth(index - 1).map(|end| end + 1),
        }
    }

    /// The last byte of each line break before `end`.
    fn breaks(self, end: usize) -> impl Iterator<Item = usize> {
        let bytes = self.text.as_bytes();
        (0..end).filter(move |at| match bytes[*at] {
            b'\n' => true,
            b'\r' => bytes.get(at + 1) != Some(&b'\n'),
            _ => false,
        })
    }
}
