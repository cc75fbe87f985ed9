//! The options for reading a file.

use crate::spelling::Decimal;

/// What quotes mean in a table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Quotes {
    /// Double quotes enclose a cell, as in RFC 4180.
    #[default]
    Double,
    /// Quotes are ordinary characters.
    None,
}

/// How records are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// a table: cells separated by commas, semicolons, tabs or bars
    Csv,
    /// objects in an array, or one after another
    Json,
    /// one object per line
    Ndjson,
    /// one map per line, or maps in a vector
    Edn,
}

/// Options that override what is detected.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reading {
    /// The format; by default detected from the name and content.
    pub format: Option<Format>,
    /// The encoding; by default detected from the bytes.
    pub encoding: Option<String>,
    /// The separator of a table; by default the one that gives most rows the same number of cells.
    pub separator: Option<u8>,
    /// What quotes mean in a table; by default they enclose cells, unless that may join rows.
    pub quotes: Option<Quotes>,
    /// The line of a table that holds the column names, counted from 1.
    pub header: Option<usize>,
    /// The column names, for a table without a header or in place of the line `header`.
    pub columns: Vec<String>,
    /// Cell values that mean "no value".
    pub nulls: Vec<String>,
    /// The path of the records in a JSON document: keys separated by dots, or `.` for the document itself.
    pub records: Option<String>,
    /// The sheet of a workbook; by default the first visible one.
    pub sheet: Option<String>,
    /// The decimal mark with which rejected rows of a workbook are written; by default a point.
    pub decimal: Option<Decimal>,
}
