//! The rows that the survey has read, kept in a temporary file so that a bulk load need not query them again.
//!
//! A cell is a tag, and unless it is NULL, eight bytes with its number or length, followed by its content. These are also the
//! bytes that the digest of a source covers.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom, Write};
use std::sync::{Mutex, PoisonError};

use annals_edn::{Code, Error};

use crate::value::Cell;

/// The size from which a part takes no further row.
const PART_BYTES: usize = 512 << 10;

/// Hashes the rows of a source, and optionally keeps them.
pub(crate) struct Recorder {
    pub digest: blake3::Hasher,
    /// `None` if the rows are not kept, or the file could not be written.
    pub spool: Option<Spool>,
    part_rows: u64,
    /// The rows since the last part, and their description.
    bytes: Vec<u8>,
    open: Part,
}

/// The rows of all tables.
pub(crate) struct Spool {
    file: Mutex<File>,
    pub parts: Vec<Part>,
}

/// Consecutive rows of one table.
#[derive(Clone, Copy, Default)]
pub(crate) struct Part {
    pub table: usize,
    /// The number of earlier rows in the table.
    pub first: u64,
    pub rows: u64,
    offset: u64,
    length: usize,
}

impl Recorder {
    /// With `part_rows`, keeps the rows in parts of at most that many.
    pub fn new(part_rows: Option<u64>) -> Recorder {
        let file = part_rows.and_then(|_| tempfile::tempfile().ok());
        Recorder {
            digest: blake3::Hasher::new(),
            spool: file.map(|file| Spool { file: Mutex::new(file), parts: Vec::new() }),
            part_rows: part_rows.unwrap_or(u64::MAX),
            bytes: Vec::new(),
            open: Part::default(),
        }
    }

    pub fn add(&mut self, cells: &[Cell<'_>]) {
        cells.iter().for_each(|cell| encode(*cell, &mut self.bytes));
        self.open.rows += 1;
        if self.open.rows >= self.part_rows || self.bytes.len() >= PART_BYTES {
            self.close_part();
        }
    }

    pub fn end_table(&mut self) {
        self.close_part();
        self.digest.update(&self.open.first.to_le_bytes());
        (self.open.table, self.open.first) = (self.open.table + 1, 0);
    }

    fn close_part(&mut self) {
        let part = Part { length: self.bytes.len(), ..self.open };
        self.digest.update(&self.bytes);
        self.spool.take_if(|spool| {
            spool.parts.extend((part.rows > 0).then_some(part));
            spool.file.get_mut().unwrap_or_else(PoisonError::into_inner).write_all(&self.bytes).is_err()
        });
        self.open =
            Part { first: part.first + part.rows, rows: 0, offset: part.offset + part.length as u64, ..part };
        self.bytes.clear();
    }
}

impl Spool {
    /// Calls `each` with the rows of `part`, which have `width` cells.
    pub fn read(
        &self,
        part: &Part,
        width: usize,
        mut each: impl FnMut(&[Cell<'_>]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let failed = |why: &dyn std::fmt::Display| {
            Error::new(Code::Storage, format!("cannot read the temporary file: {why}"))
        };
        let (mut bytes, mut file) =
            (vec![0; part.length], self.file.lock().unwrap_or_else(PoisonError::into_inner));
        file.seek(SeekFrom::Start(part.offset))
            .and_then(|_| file.read_exact(&mut bytes))
            .map_err(|it| failed(&it))?;
        drop(file);
        let (mut rest, mut cells) = (&bytes[..], Vec::with_capacity(width));
        for _ in 0..part.rows {
            cells.clear();
            for _ in 0..width {
                cells.push(decode(&mut rest).ok_or_else(|| failed(&"it is corrupt"))?);
            }
            each(&cells)?;
        }
        Ok(())
    }
}

fn encode(cell: Cell<'_>, out: &mut Vec<u8>) {
    let (tag, number) = match cell {
        Cell::Null => return out.push(0),
        Cell::Integer(n) => (1, n as u64),
        Cell::Real(x) => (2, x.to_bits()),
        Cell::Text(text) => (3, text.len() as u64),
        Cell::Blob(bytes) => (4, bytes.len() as u64),
    };
    out.push(tag);
    out.extend_from_slice(&number.to_le_bytes());
    out.extend_from_slice(cell.bytes());
}

fn decode<'a>(bytes: &mut &'a [u8]) -> Option<Cell<'a>> {
    let tag = *bytes.split_off_first()?;
    if tag == 0 {
        return Some(Cell::Null);
    }
    let number = u64::from_le_bytes(bytes.split_off(..8)?.try_into().ok()?);
    match tag {
        1 => Some(Cell::Integer(number as i64)),
        2 => Some(Cell::Real(f64::from_bits(number))),
        3 => str::from_utf8(bytes.split_off(..number as usize)?).ok().map(Cell::Text),
        _ => bytes.split_off(..number as usize).map(Cell::Blob),
    }
}
