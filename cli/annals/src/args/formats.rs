//! The formats of `annals query` and `annals export`, the only commands that write Parquet.

use clap::ValueEnum;

use super::Format;

#[derive(Clone, Copy, ValueEnum, PartialEq, Eq, Debug)]
pub enum QueryFormat {
    Table,
    Edn,
    Json,
    Ndjson,
    Csv,
    Parquet,
}

impl QueryFormat {
    /// The text format, or `None` for Parquet.
    pub fn text(self) -> Option<Format> {
        match self {
            QueryFormat::Table => Some(Format::Table),
            QueryFormat::Edn => Some(Format::Edn),
            QueryFormat::Json => Some(Format::Json),
            QueryFormat::Ndjson => Some(Format::Ndjson),
            QueryFormat::Csv => Some(Format::Csv),
            QueryFormat::Parquet => None,
        }
    }
}
