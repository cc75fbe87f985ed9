//! One column of a row group: its values in their physical type, and their definition and repetition levels.
//!
//! A definition level counts the optional and repeated fields that are present on the path to a value. In a list
//! column, 0 is a null list, 1 an empty list, 2 a null element and 3 a value. Repetition level 1 continues a list.

use std::io;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use parquet::column::writer::ColumnWriter;
use parquet::data_type::{ByteArray, FixedLenByteArray};
use parquet::errors::{ParquetError, Result};
use parquet::file::writer::SerializedColumnWriter;

use super::cell::Cell;
use super::types::{ColumnType, Leaf};

/// The memory of the two levels of a value.
pub const LEVEL_BYTES: usize = 4;
/// The approximate memory of a byte array, without its contents.
const ARRAY_BYTES: usize = 64;

/// The values of one column. Only the vector of its physical type is used.
pub struct Batch {
    column_type: ColumnType,
    rows: usize,
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    booleans: Vec<bool>,
    longs: Vec<i64>,
    floats: Vec<f32>,
    doubles: Vec<f64>,
    arrays: Vec<ByteArray>,
    fixed: Vec<FixedLenByteArray>,
}

impl Batch {
    pub fn new(column_type: ColumnType) -> Batch {
        Batch {
            column_type,
            rows: 0,
            definitions: Vec::new(),
            repetitions: Vec::new(),
            booleans: Vec::new(),
            longs: Vec::new(),
            floats: Vec::new(),
            doubles: Vec::new(),
            arrays: Vec::new(),
            fixed: Vec::new(),
        }
    }

    /// Sets the cell of `row`, which is after all rows so far. Returns the approximate memory that it takes.
    pub fn push(&mut self, row: usize, cell: Cell) -> io::Result<usize> {
        self.fill_with_nulls(row);
        self.rows += 1;
        match cell {
            Cell::List(items) if self.column_type.is_list => self.push_list(items),
            cell => {
                self.push_levels(1, 0);
                self.push_value(cell)
            }
        }
    }

    /// Writes the column of a group of `rows` rows.
    pub fn write(mut self, rows: usize, column: &mut SerializedColumnWriter<'_>) -> Result<()> {
        self.fill_with_nulls(rows);
        let definitions = Some(&self.definitions[..]);
        let repetitions = self.column_type.is_list.then_some(&self.repetitions[..]);
        let written = match column.untyped() {
            ColumnWriter::BoolColumnWriter(out) => out.write_batch(&self.booleans, definitions, repetitions),
            ColumnWriter::Int64ColumnWriter(out) => out.write_batch(&self.longs, definitions, repetitions),
            ColumnWriter::FloatColumnWriter(out) => out.write_batch(&self.floats, definitions, repetitions),
            ColumnWriter::DoubleColumnWriter(out) => out.write_batch(&self.doubles, definitions, repetitions),
            ColumnWriter::ByteArrayColumnWriter(out) => {
                out.write_batch(&self.arrays, definitions, repetitions)
            }
            ColumnWriter::FixedLenByteArrayColumnWriter(out) => {
                out.write_batch(&self.fixed, definitions, repetitions)
            }
            _ => Err(ParquetError::General("a column has an unexpected physical type".to_owned())),
        };
        written.map(drop)
    }

    fn fill_with_nulls(&mut self, rows: usize) {
        while self.rows < rows {
            self.rows += 1;
            self.push_levels(0, 0);
        }
    }

    fn push_levels(&mut self, definition: i16, repetition: i16) {
        self.definitions.push(definition);
        self.repetitions.push(repetition);
    }

    fn push_list(&mut self, items: Vec<Cell>) -> io::Result<usize> {
        if items.is_empty() {
            self.push_levels(1, 0);
        }
        let mut bytes = items.len() * LEVEL_BYTES;
        for (at, item) in items.into_iter().enumerate() {
            let is_null = matches!(item, Cell::Null);
            self.push_levels(if is_null { 2 } else { 3 }, i16::from(at > 0));
            bytes += if is_null { 0 } else { self.push_value(item)? };
        }
        Ok(bytes)
    }

    fn push_value(&mut self, cell: Cell) -> io::Result<usize> {
        match (self.column_type.leaf, cell) {
            (Leaf::Boolean, Cell::Boolean(value)) => self.booleans.push(value),
            (Leaf::Long, Cell::Long(value)) | (Leaf::Instant, Cell::Instant(value)) => self.longs.push(value),
            (Leaf::Float, Cell::Float(value)) => self.floats.push(value),
            (Leaf::Double, Cell::Double(value)) => self.doubles.push(value),
            (Leaf::Double, Cell::Float(value)) => self.doubles.push(f64::from(value)),
            (Leaf::Double, Cell::Long(value)) => self.doubles.push(value as f64),
            (Leaf::Uuid | Leaf::Decimal { .. }, cell) => {
                self.fixed.push(fixed(self.column_type.leaf, cell).ok_or_else(mismatch)?.to_vec().into());
                return Ok(ARRAY_BYTES);
            }
            (leaf, cell) => {
                let array = array(leaf, cell).ok_or_else(mismatch)?;
                let bytes = ARRAY_BYTES + array.len();
                self.arrays.push(array.into());
                return Ok(bytes);
            }
        }
        Ok(size_of::<i64>())
    }
}

fn fixed(leaf: Leaf, cell: Cell) -> Option<[u8; 16]> {
    match (leaf, cell) {
        (Leaf::Uuid, Cell::Uuid(bits)) => Some(bits.to_be_bytes()),
        (Leaf::Decimal { scale }, Cell::Decimal(text)) => unscaled(&text, scale).map(i128::to_be_bytes),
        (Leaf::Decimal { scale }, Cell::Long(value)) => {
            unscaled(&value.to_string(), scale).map(i128::to_be_bytes)
        }
        _ => None,
    }
}

fn array(leaf: Leaf, cell: Cell) -> Option<Vec<u8>> {
    match (leaf, cell) {
        (Leaf::Text, Cell::Text(text) | Cell::Decimal(text)) => Some(text.into_bytes()),
        (Leaf::Text, Cell::Long(value)) => Some(value.to_string().into_bytes()),
        (Leaf::Text, Cell::Uuid(bits)) => Some(annals_formats::uuid_text(bits).into_bytes()),
        (Leaf::Bytes, Cell::Bytes(text)) => STANDARD.decode(text).ok(),
        (Leaf::Json, cell) => Some(cell.into_json().into_bytes()),
        _ => None,
    }
}

/// A decimal multiplied by 10 to the power of `scale`.
fn unscaled(decimal: &str, scale: usize) -> Option<i128> {
    let (whole, fraction) = decimal.split_once('.').unwrap_or((decimal, ""));
    format!("{whole}{:0<scale$}", fraction.trim_end_matches('0')).parse().ok()
}

fn mismatch() -> io::Error {
    io::Error::other("a value does not have the type of its column")
}
