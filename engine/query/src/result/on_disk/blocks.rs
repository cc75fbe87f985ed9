//! Rows in a temporary file. Only the same run reads the file, so its format is not stable.
//!
//! ```text
//! block   the columns in sequence, each as a list of rows, then the row marks if any row may have failed
//! row     1 kind, then a value in segment encoding, or a long: the number of element rows that follow, or the
//!         position of the value in memory
//! ```

use std::io::{self, SeekFrom};

use annals_db::{Column, Decimal, DecimalColumn, Value, ValueRef};
use annals_edn::{Code, Error};

use crate::batches::frame::{DataFrame, FrameColumn};
use crate::run::resources::{SpillFile, SpillSpace};
use crate::values::datum::{Datum, DatumColumn, Sharing};

const VALUE: u8 = 0;
const NIL: u8 = 1;
const VECTOR: u8 = 2;
const SET: u8 = 3;
const MAP: u8 = 4;
const IN_MEMORY: u8 = 5;
/// The approximate size of a heap-allocated value.
const BOXED_BYTES: usize = 64;

/// The location of a block of rows in the file.
pub(super) struct Block {
    at: u64,
    bytes: usize,
    /// the bytes before the marks
    values: usize,
    rows: usize,
}

/// A spill file. All blocks are written before the first is read.
pub(super) struct BlockFile {
    file: Box<dyn SpillFile>,
    len: u64,
    /// values that cannot be serialized, such as an entity with its database
    in_memory: Vec<Datum>,
}

impl BlockFile {
    pub(super) fn new(space: &dyn SpillSpace) -> Result<BlockFile, Error> {
        Ok(BlockFile { file: space.create().map_err(refused)?, len: 0, in_memory: Vec::new() })
    }

    pub(super) fn write(&mut self, frame: &DataFrame) -> Result<Block, Error> {
        let mut bytes = self.encode(frame);
        let values = bytes.len();
        bytes.extend(frame.marks.iter().flat_map(|mark| mark.to_le_bytes()));
        self.file.write_all(&bytes).map_err(refused)?;
        let block = Block { at: self.len, bytes: bytes.len(), values, rows: frame.rows };
        self.len += bytes.len() as u64;
        Ok(block)
    }

    pub(super) fn read(&mut self, block: &Block) -> Result<DataFrame, Error> {
        let mut bytes = vec![0; block.bytes];
        self.file
            .seek(SeekFrom::Start(block.at))
            .and_then(|_| self.file.read_exact(&mut bytes))
            .map_err(refused)?;
        let (values, marks) = bytes.split_at(block.values);
        let marks = marks.as_chunks().0.iter().copied().map(u32::from_le_bytes).collect();
        Ok(DataFrame { marks, ..self.decode(values, block.rows)? })
    }

    /// A copy of the rows as they would be read back, so that their strings pin no segments.
    pub(super) fn detached(&mut self, frame: &DataFrame) -> Result<DataFrame, Error> {
        let bytes = self.encode(frame);
        self.decode(&bytes, frame.rows)
    }

    /// The approximate bytes held in memory.
    pub(super) fn bytes(&self) -> usize {
        self.in_memory.len() * BOXED_BYTES
    }

    fn encode(&mut self, frame: &DataFrame) -> Vec<u8> {
        let mut out = Vec::new();
        for col in &frame.cols {
            (0..frame.rows).for_each(|row| self.put(&col.get(row), &mut out));
        }
        out
    }

    fn put(&mut self, datum: &Datum, out: &mut Vec<u8>) {
        let parts = match datum {
            Datum::Map(entries) => {
                entries.iter().flat_map(|(key, value)| [key.clone(), value.clone()]).collect()
            }
            _ => datum.items().unwrap_or_default(),
        };
        let count = ValueRef::Long(parts.len() as i64);
        let (kind, value) = match datum {
            Datum::Value(Value::Tuple(_)) | Datum::Vector(_) => (VECTOR, count),
            Datum::Value(value) => (VALUE, value.as_ref()),
            Datum::Nil => (NIL, count),
            Datum::Set(_) => (SET, count),
            Datum::Map(_) => (MAP, count),
            Datum::Char(_) | Datum::Regex(_) | Datum::Entity(_) | Datum::Failed => {
                self.in_memory.push(datum.clone());
                (IN_MEMORY, ValueRef::Long(self.in_memory.len() as i64 - 1))
            }
        };
        out.push(kind);
        value.encode(out);
        parts.iter().for_each(|part| self.put(part, out));
    }

    fn decode(&self, mut bytes: &[u8], rows: usize) -> Result<DataFrame, Error> {
        let mut cols = Vec::new();
        while !bytes.is_empty() {
            let data =
                self.take_many(&mut bytes, rows).ok_or_else(|| refused(io::ErrorKind::InvalidData.into()))?;
            let decimals: Option<DecimalColumn> =
                data.iter().map(|datum| Decimal::of(&datum.value()?.as_ref())).collect();
            cols.push(
                decimals.map_or_else(
                    || FrameColumn::Data(DatumColumn::from_computed(data)),
                    FrameColumn::Decimals,
                ),
            );
        }
        Ok(DataFrame { rows, cols, marks: Vec::new() })
    }

    fn take_many(&self, bytes: &mut &[u8], count: usize) -> Option<Vec<Datum>> {
        (0..count).map(|_| self.take(bytes)).collect()
    }

    fn take(&self, bytes: &mut &[u8]) -> Option<Datum> {
        let (kind, value) = (*bytes.split_off_first()?, Value::decode(bytes).ok()?);
        if kind == VALUE {
            return Some(value.into());
        }
        let number = usize::try_from(value.as_ref().as_integer()?).ok()?;
        Some(match kind {
            NIL => Datum::Nil,
            VECTOR => Datum::vector(self.take_many(bytes, number)?),
            SET => Datum::Set(self.take_many(bytes, number)?.into()),
            MAP => Datum::Map(
                (0..number / 2).map(|_| self.take(bytes).zip(self.take(bytes))).collect::<Option<_>>()?,
            ),
            _ => self.in_memory.get(number)?.clone(),
        })
    }
}

/// The approximate size of the rows when read back, with their own copies of strings.
pub(super) fn weight(frame: &DataFrame) -> usize {
    let beside = |col: &FrameColumn| match col {
        FrameColumn::Optional(_)
        | FrameColumn::Data(DatumColumn::Any(_) | DatumColumn::Stored(Column::Mixed(_))) => {
            frame.rows * BOXED_BYTES
        }
        FrameColumn::Const(datum) => frame.rows * (BOXED_BYTES + datum.heap_bytes()),
        _ => 0,
    };
    frame.bytes() + frame.heap_bytes(Sharing::Copied) + frame.cols.iter().map(beside).sum::<usize>()
}

fn refused(error: io::Error) -> Error {
    Error::new(
        Code::MemoryBudgetExceeded,
        format!("the query exceeded its memory limit and could not spill to disk: {error}"),
    )
    .with("setting", "queries.spill")
    .hint(
        "make the query more selective, or give the peer server more memory or disk space \
         (limits.bytes, queries.spill_dir, queries.spill)",
    )
}
