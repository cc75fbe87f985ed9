//! The formats of `annals query` and `annals export`, the only commands that write Parquet.

use clap::ValueEnum;

use super::{FileFormat, Format};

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

#[derive(Clone, Copy, ValueEnum, PartialEq, Eq, Debug)]
pub enum ExportFormat {
    /// A table separated by commas
    Csv,
    /// A table separated by tabs
    Tsv,
    /// An array of objects
    Json,
    /// One object per line
    Ndjson,
    /// One map per line
    Edn,
    /// A table with typed columns and entity ids, for SQL tools; it has no schema, so it cannot restore the database
    Parquet,
}

impl ExportFormat {
    /// The format that `annals import` reads back as an export, or `None` for Parquet.
    pub fn importable(self) -> Option<FileFormat> {
        match self {
            ExportFormat::Csv => Some(FileFormat::Csv),
            ExportFormat::Tsv => Some(FileFormat::Tsv),
            ExportFormat::Json => Some(FileFormat::Json),
            ExportFormat::Ndjson => Some(FileFormat::Ndjson),
            ExportFormat::Edn => Some(FileFormat::Edn),
            ExportFormat::Parquet => None,
        }
    }
}
