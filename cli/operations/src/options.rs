//! The options of imports, exports and generated types.
//!
//! Their names are declared here, because transaction ids and the commands in hints are derived from them.

use std::path::PathBuf;

use annals_edn::{Keyword, is_name};
use annals_files::plan::Link;
use annals_files::spelling::{DayOrder, Decimal, Zone};
use annals_files::{Choices, Format, Quotes, Reading, Type};
use clap::{Args, ValueEnum};

/// A text format that can be imported.
#[derive(Clone, Copy, Debug, ValueEnum, PartialEq, Eq)]
pub enum FileFormat {
    /// A table separated by commas, semicolons, tabs or vertical bars
    Csv,
    /// A table separated by tabs
    Tsv,
    /// An array of objects
    Json,
    /// One object per line
    Ndjson,
    /// One map per line
    Edn,
}

/// How numbers are written.
#[derive(Clone, Copy, ValueEnum, PartialEq, Eq)]
pub enum DecimalMark {
    /// 1,234.5
    Point,
    /// 1.234,5
    Comma,
}

/// How dates are written.
#[derive(Clone, Copy, ValueEnum, PartialEq, Eq)]
pub enum DateOrder {
    /// 31/12/2026
    DayFirst,
    /// 12/31/2026
    MonthFirst,
}

/// How a table encloses its cells.
#[derive(Clone, Copy, ValueEnum, PartialEq, Eq)]
pub enum QuoteStyle {
    /// Double quotes enclose a cell, which may contain separators and line breaks
    Double,
    /// Quotes are ordinary characters
    None,
}

/// The options of an import.
#[derive(Args)]
pub struct ImportArguments {
    /// The database
    pub database: String,
    /// A SQLite file or a postgres:// URL; or CSV, TSV, workbook, Parquet, JSON, NDJSON or EDN files, which may be
    /// compressed with gzip and are imported in the order given; '-' is standard input
    #[arg(required = true)]
    pub files: Vec<PathBuf>,
    /// Records per transaction; an interrupted import must be resumed with the same number
    #[arg(long, value_name = "LINES", default_value = "1000", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub batch: u32,
    /// Reimport records that were already imported; records without a key are duplicated
    #[arg(long)]
    pub again: bool,
    /// Show the column mapping and the first entities without writing anything
    #[arg(long)]
    pub dry_run: bool,
    /// Declare new attributes without asking
    #[arg(long, short)]
    pub yes: bool,
    /// Import only this table of a SQL database; may be repeated
    #[arg(long = "table", value_name = "TABLE")]
    pub tables: Vec<String>,
    /// Omit this table, TABLE.COLUMN or SCHEMA.* of a SQL database; may be repeated
    #[arg(long = "exclude", value_name = "NAME")]
    pub excluded: Vec<String>,
    /// Send values of a SQL database that exceed the default limits, because the server's limits are higher
    #[arg(long)]
    pub large_values: bool,
    /// Enforce the constraints of a SQL database for later writes even if rows violate them, or have changed since their import
    #[arg(long)]
    pub foreign_keys: bool,
    /// Do not enforce the foreign keys and NOT NULL constraints of a SQL database
    #[arg(long, conflicts_with = "foreign_keys")]
    pub no_constraints: bool,
    /// Add to lists and nested objects, ignore nulls and empty cells, and let the last record with a key win [default: a record replaces the attributes that it names]
    #[arg(long)]
    pub merge: bool,
    /// The column or columns that identify an entity: a row with an existing value updates that entity
    #[arg(long, value_name = "COLUMN,…")]
    pub key: Option<String>,
    /// A foreign key and the unique attribute that it refers to, such as artist_id=artist/id; may be repeated
    #[arg(long = "ref", value_name = "COLUMN=ATTRIBUTE", value_parser = link)]
    pub links: Vec<Link>,
    /// A column of PostgreSQL arrays, such as {a,b}, or TABLE.COLUMN in a SQL database; may be repeated
    #[arg(long = "array", value_name = "COLUMN")]
    pub arrays: Vec<String>,
    /// The namespace of the table's attributes [default: that of matching attributes, or the file name]
    #[arg(long, value_name = "NAME")]
    pub namespace: Option<String>,
    /// The type of a column, such as price=bigdec, or item.price=bigdec in a SQL database [default: inferred from all its values]
    #[arg(long = "type", value_name = "COLUMN=TYPE", value_parser = column_type)]
    pub types: Vec<(String, Type)>,
    /// The decimal mark [default: detected]
    #[arg(long, value_enum)]
    pub decimal: Option<DecimalMark>,
    /// The order of day and month in dates [default: detected]
    #[arg(long, value_enum)]
    pub dates: Option<DateOrder>,
    /// The time zone of dates and times without an offset, such as Europe/Berlin or +05:30 [default: UTC]
    #[arg(long, value_name = "NAME", allow_hyphen_values = true)]
    pub zone: Option<Zone>,
    /// Treat cells with this text as empty; may be repeated
    #[arg(long = "null", value_name = "TEXT", allow_hyphen_values = true)]
    pub nulls: Vec<String>,
    /// The line that holds the column names; lines above it are skipped [default: detected]
    #[arg(long, value_name = "LINE", value_parser = clap::value_parser!(u32).range(1..))]
    pub header: Option<u32>,
    /// The column names, for a table without a header or in place of the --header line
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    pub columns: Vec<String>,
    /// The character between cells, or 'tab' [default: detected]
    #[arg(long, value_name = "CHARACTER", value_parser = separator)]
    pub separator: Option<u8>,
    /// How quotes in a table are interpreted [default: double, unless that could merge rows]
    #[arg(long, value_enum)]
    pub quotes: Option<QuoteStyle>,
    /// Remove the quotation marks that Annals puts around cells such as "=1+1" [default: in exports and query results]
    #[arg(long)]
    pub remove_guards: bool,
    /// The key that holds the records of a JSON document, such as results or data.items; '.' is the document itself
    #[arg(long, value_name = "PATH")]
    pub records: Option<String>,
    /// The sheet of a workbook [default: the first visible one]
    #[arg(long, value_name = "NAME")]
    pub sheet: Option<String>,
    /// The encoding, such as windows-1252 [default: detected]
    #[arg(long, value_name = "NAME")]
    pub encoding: Option<String>,
    /// The format of a text file; omit it for Parquet files and workbooks [default: detected from the name and content]
    #[arg(long, value_enum)]
    pub format: Option<FileFormat>,
}

impl ImportArguments {
    /// The options that determine how the files are parsed.
    pub fn reading(&self) -> Reading {
        let tabs = self.format == Some(FileFormat::Tsv);
        Reading {
            format: self.format.map(|format| match format {
                FileFormat::Csv | FileFormat::Tsv => Format::Csv,
                FileFormat::Json => Format::Json,
                FileFormat::Ndjson => Format::Ndjson,
                FileFormat::Edn => Format::Edn,
            }),
            encoding: self.encoding.clone(),
            separator: self.separator.or(tabs.then_some(b'\t')),
            quotes: self.quotes.map(|style| match style {
                QuoteStyle::Double => Quotes::Double,
                QuoteStyle::None => Quotes::None,
            }),
            header: self.header.map(|line| line as usize),
            records: self.records.clone(),
            columns: self.columns.clone(),
            nulls: self.nulls.clone(),
            sheet: self.sheet.clone(),
            decimal: self.decimal(),
        }
    }

    fn decimal(&self) -> Option<Decimal> {
        self.decimal.map(|mark| match mark {
            DecimalMark::Point => Decimal::Point,
            DecimalMark::Comma => Decimal::Comma,
        })
    }

    /// The options that determine the column mapping.
    pub fn choices(&self) -> Choices {
        Choices {
            namespace: self.namespace.clone(),
            key: self.key.clone(),
            decimal: self.decimal(),
            dates: self.dates.map(|order| match order {
                DateOrder::DayFirst => DayOrder::DayFirst,
                DateOrder::MonthFirst => DayOrder::MonthFirst,
            }),
            zone: self.zone.unwrap_or_default(),
            merges: self.merge,
            types: self.types.clone(),
        }
    }

    /// The options that determine the column mapping, except for the key, as text. Transaction ids are derived from
    /// it, so later versions must return the same text.
    pub fn taking(&self) -> String {
        self.mapping_options().map(|(option, value)| format!("--{option} {value:?}\n")).collect()
    }

    /// A specified option that does not apply to a SQL database.
    pub fn option_of_files(&self) -> Option<&'static str> {
        let others =
            [self.key.as_ref().map(|_| "key"), self.again.then_some("again"), self.merge.then_some("merge")];
        let mut options =
            self.mapping_options().map(|(option, _)| option).chain(others.into_iter().flatten());
        options.find(|option| !matches!(*option, "type" | "zone" | "array"))
    }

    /// A specified option that does not apply to a file of transactions.
    pub fn option_of_records(&self) -> Option<&'static str> {
        let others = [self.key.as_ref().map(|_| "key"), self.again.then_some("again")].into_iter().flatten();
        let mut options = self.mapping_options().map(|(option, _)| option).chain(others);
        options.find(|option| !matches!(*option, "format" | "encoding"))
    }

    fn mapping_options(&self) -> impl Iterator<Item = (&'static str, String)> {
        let once = [
            ("namespace", self.namespace.clone()),
            ("decimal", self.decimal.and_then(typed)),
            ("dates", self.dates.and_then(typed)),
            ("separator", self.separator.map(|byte| char::from(byte).to_string())),
            ("sheet", self.sheet.clone()),
            ("encoding", self.encoding.clone()),
            ("format", self.format.and_then(typed)),
            ("quotes", self.quotes.and_then(typed)),
            ("header", self.header.map(|line| line.to_string())),
            ("records", self.records.clone()),
            ("zone", self.zone.filter(|zone| !zone.is_utc()).map(|zone| zone.to_string())),
            ("remove-guards", self.remove_guards.then(String::new)),
        ];
        let once = once.into_iter().filter_map(|(option, value)| Some((option, value?)));
        let types = self.types.iter().map(|(column, value_type)| ("type", format!("{column}={value_type}")));
        let nulls = self.nulls.iter().map(|text| ("null", text.clone()));
        let columns = self.columns.iter().map(|name| ("columns", name.clone()));
        let links = self.links.iter().map(|link| ("ref", link.to_string()));
        let arrays = self.arrays.iter().map(|name| ("array", name.clone()));
        once.chain(types).chain(nulls).chain(columns).chain(links).chain(arrays)
    }
}

fn typed(value: impl ValueEnum) -> Option<String> {
    value.to_possible_value().map(|value| value.get_name().to_owned())
}

fn column_type(text: &str) -> Result<(String, Type), String> {
    let (column, name) = text.rsplit_once('=').ok_or("expected COLUMN=TYPE")?;
    let known = "string, keyword, symbol, boolean, long, bigint, double, float, bigdec, instant, uuid, uri, bytes, ref";
    let value_type =
        Type::named(name).ok_or_else(|| format!("unknown type {name:?}; the types are {known}"))?;
    Ok((column.to_owned(), value_type))
}

fn link(text: &str) -> Result<Link, String> {
    let (column, target) = text.rsplit_once('=').ok_or("expected COLUMN=ATTRIBUTE")?;
    let target = target.strip_prefix(':').unwrap_or(target);
    if !is_name(target) {
        return Err(format!("{target:?} is not the name of an attribute, such as artist/id"));
    }
    Ok(Link::new(column, Keyword::new(target)))
}

fn separator(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if byte.is_ascii() && !byte.is_ascii_alphanumeric() && *byte != b'"' => Ok(*byte),
        _ => Err("must be one ASCII character, or 'tab'".into()),
    }
}

/// The options of an export.
#[derive(Args)]
pub struct ExportArguments {
    /// The database
    pub database: String,
    /// The output file, or '-' for standard output
    #[arg(default_value = "-")]
    pub file: PathBuf,
    /// The format [default: detected from the file name, otherwise edn]
    #[arg(long, value_enum)]
    pub format: Option<ExportFormat>,
    /// In Parquet, write uuids as strings, because Spark cannot read the UUID type
    #[arg(long)]
    pub uuids_as_strings: bool,
    /// Export only the attributes of this namespace, and the entities that have them; may be repeated
    #[arg(long, value_name = "NAMESPACE")]
    pub only: Vec<String>,
    /// Export every transaction, with its time, author and annotations, as EDN
    #[arg(long, conflicts_with = "only")]
    pub history: bool,
    /// Overwrite an existing file
    #[arg(long)]
    pub force: bool,
}

/// The format of an export.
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

/// A language for generated types.
#[derive(Clone, Copy, ValueEnum, PartialEq, Eq)]
#[expect(missing_docs, reason = "clap would print them in --help, where the names say it all")]
pub enum Language {
    Typescript,
    Python,
    Go,
    Java,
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

#[cfg(test)]
impl ImportArguments {
    /// The arguments of a command line that starts with `annals import`.
    pub(crate) fn of_command<'a>(words: impl IntoIterator<Item = &'a str>) -> ImportArguments {
        let command = ImportArguments::augment_args(clap::Command::new("import"));
        clap::FromArgMatches::from_arg_matches(&command.get_matches_from(words.into_iter().skip(1))).unwrap()
    }
}
