//! Writes rows as a Parquet file with typed columns.
//!
//! A file has one schema, but the last row can still change the type of a column or the scale of its decimals. Rows
//! are therefore spooled to a temporary file while their types are observed, and converted when all are known. Memory
//! is bounded by one row group, and a failed read writes nothing.

mod batch;
mod cell;
mod names;
mod types;

use std::fs::File;
use std::io::{self, BufReader, BufWriter, IsTerminal, Read, Seek, Write};
use std::sync::Arc;

use annals_edn::{Code, Edn, Error};
use parquet::basic::Compression;
use parquet::errors::ParquetError;
use parquet::file::metadata::KeyValue;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;

use batch::Batch;
use cell::Cell;
use types::{ColumnType, Observed};

/// The maximum number of rows in a row group.
const GROUP_ROWS: usize = 1 << 17;
/// The approximate amount of memory at which a row group ends early.
const GROUP_BYTES: usize = 32 << 20;
/// Ends a row in the spool, in place of the next column's index.
const END_OF_ROW: u32 = u32::MAX;

/// A column of a table.
pub struct Column {
    /// The name in the query or the schema, from which the name in the file is derived.
    pub name: String,
    /// The name of its value type, such as `long`, or empty. It only determines the type of a column without values.
    pub value_type: String,
    /// Whether a column without values is a list.
    pub is_many: bool,
}

/// The rows of a file that has not been written yet.
pub struct Table {
    columns: Vec<Column>,
    observed: Vec<Observed>,
    /// For each row, the index and the cell of each column that has a value, and then [`END_OF_ROW`].
    spool: BufWriter<File>,
    rows: u64,
    /// The basis of the read, for the file's metadata.
    t: u64,
}

/// Rejects an output that is a terminal.
///
/// # Errors
/// `INVALID_ARGUMENT`.
pub fn check_output(out: &impl IsTerminal) -> Result<(), Error> {
    if !out.is_terminal() {
        return Ok(());
    }
    Err(Error::new(Code::InvalidArgument, "Parquet is a binary format, and the output is a terminal")
        .hint("redirect the output to a file: > result.parquet"))
}

impl Table {
    /// An empty table of a read at `t`.
    ///
    /// # Errors
    /// `STORAGE` if the temporary file cannot be created.
    pub fn new(columns: Vec<Column>, t: u64) -> Result<Table, Error> {
        let spool = BufWriter::new(tempfile::tempfile().map_err(spool_error)?);
        Ok(Table { observed: vec![Observed::default(); columns.len()], columns, spool, rows: 0, t })
    }

    /// Adds a row, given as values with the indexes of their columns. Each column may appear once, and the others are
    /// null.
    ///
    /// # Errors
    /// `STORAGE` if the temporary file cannot be written.
    pub fn push(&mut self, row: impl IntoIterator<Item = (usize, Edn)>) -> Result<(), Error> {
        for (at, value) in row.into_iter().filter(|(_, value)| !value.is_nil()) {
            let cell = Cell::of(&value);
            self.observed[at].add(&cell, &value);
            self.spool.write_all(&(at as u32).to_le_bytes()).map_err(spool_error)?;
            cell.write(&mut self.spool).map_err(spool_error)?;
        }
        self.rows += 1;
        self.spool.write_all(&END_OF_ROW.to_le_bytes()).map_err(spool_error)
    }

    /// Writes the file, and returns warnings about unusual column types. The footer, without which no reader accepts
    /// the file, comes last.
    pub fn write(self, out: impl Write + Send, uuids_as_strings: bool) -> io::Result<Vec<String>> {
        let columns = self.observed.iter().zip(&self.columns);
        let warnings = columns.clone().filter_map(|(seen, column)| seen.warning(column)).collect();
        let column_types: Vec<ColumnType> =
            columns.map(|(seen, column)| seen.column_type(column, uuids_as_strings)).collect();
        self.convert(out, &column_types).map(|()| warnings).map_err(|error| match error {
            // The caller recognizes a closed pipe by its kind.
            ParquetError::External(cause) => {
                cause.downcast::<io::Error>().map_or_else(io::Error::other, |cause| *cause)
            }
            other => other.into(),
        })
    }

    fn convert(mut self, out: impl Write + Send, column_types: &[ColumnType]) -> Result<(), ParquetError> {
        let originals: Vec<&str> = self.columns.iter().map(|column| column.name.as_str()).collect();
        let schema = types::schema(&names::for_sql(&originals), column_types)?;
        let mut file = SerializedFileWriter::new(out, schema, Arc::new(properties(&originals, self.t)))?;
        self.spool.rewind()?;
        let mut spool = BufReader::new(self.spool.get_ref());
        while self.rows > 0 {
            let mut batches: Vec<Batch> = column_types.iter().copied().map(Batch::new).collect();
            let rows = read_group(&mut spool, &mut batches, self.rows)?;
            let mut group = file.next_row_group()?;
            for batch in batches {
                let mut column = group.next_column()?.expect("the schema has one leaf per batch");
                batch.write(rows, &mut column)?;
                column.close()?;
            }
            group.close()?;
            self.rows -= rows as u64;
        }
        file.close().map(drop)
    }
}

/// Reads the next row group, of at most `remaining` rows, and returns its number of rows.
fn read_group(spool: &mut impl Read, batches: &mut [Batch], remaining: u64) -> io::Result<usize> {
    let (mut rows, mut bytes) = (0, 0);
    while (rows as u64) < remaining && rows < GROUP_ROWS && bytes < GROUP_BYTES {
        loop {
            match u32::from_le_bytes(cell::read_array(spool)?) {
                END_OF_ROW => break,
                at => bytes += batches[at as usize].push(rows, Cell::read(spool)?)?,
            }
        }
        rows += 1;
        // Even a null needs its levels.
        bytes += batches.len() * batch::LEVEL_BYTES;
    }
    Ok(rows)
}

fn properties(original_names: &[&str], t: u64) -> WriterProperties {
    let metadata = vec![
        KeyValue::new("annals.columns".to_owned(), serde_json::json!(original_names).to_string()),
        KeyValue::new("annals.t".to_owned(), t.to_string()),
    ];
    WriterProperties::builder()
        .set_compression(Compression::SNAPPY)
        .set_key_value_metadata(Some(metadata))
        .build()
}

fn spool_error(error: io::Error) -> Error {
    let directory = std::env::temp_dir();
    Error::new(Code::Storage, format!("cannot write a temporary file in {}: {error}", directory.display()))
        .hint("set TMPDIR to a directory with room for the whole result")
}
