//! Converts the engine's batches to wire chunks, merging small batches and splitting large ones.
//!
//! The sizes and column types of batches depend on all the facts that a query reads. The rows of a restricted result
//! are therefore regrouped one by one, so that its chunks depend only on the rows themselves.

use std::ops::Range;

use annals_edn::{Edn, Node};
use annals_peer::db::Column;
use annals_peer::query::{Datum, DatumColumn, RowBatch};
use annals_results::records;
use annals_wire::db::{column_in_format, value_to_wire};
use annals_wire::value::nil;
use annals_wire::{Message, v1};

use super::Sink;
use crate::Result;

/// Smaller batches are merged until they reach this number of rows.
const GATHERED_ROWS: usize = 512;
/// The number of rows in a regrouped batch.
const REGROUPED_ROWS: usize = 2048;
/// The maximum size of a chunk with more than one row. Every client accepts this size.
const CHUNK_BYTES_HARD: usize = 1 << 20;
/// Rows of this estimated size are not merged with further rows, and several rows that exceed it are not encoded at
/// once.
const LARGE_BYTES: usize = 2 << 20;
/// The memory that encoding needs for each estimated byte.
const ENCODING_BYTES: usize = 3;

/// Rows to send, with one column per find element.
pub struct Batch {
    /// The number of rows.
    pub rows: usize,
    /// The columns, in the order of the find elements.
    pub columns: Vec<Cells>,
}

/// One column.
pub enum Cells {
    /// Values that the engine computed.
    Data(DatumColumn),
    /// The results of a pull expression.
    Forms(Vec<Edn>),
}

impl Batch {
    /// Moves one row of `from` to the end. The first row determines the types of the columns.
    fn push(&mut self, from: &mut Batch, row: usize) {
        let take = |forms: &mut [Edn]| std::mem::replace(&mut forms[row], Edn::nil());
        for (at, cells) in from.columns.iter_mut().enumerate() {
            match (self.columns.get_mut(at), cells) {
                (Some(Cells::Data(to)), Cells::Data(data)) => to.push(data.get(row)),
                (Some(Cells::Forms(to)), Cells::Forms(forms)) => to.push(take(forms)),
                (_, Cells::Data(data)) => {
                    self.columns.push(Cells::Data(DatumColumn::from_data(vec![data.get(row)])))
                }
                (_, Cells::Forms(forms)) => self.columns.push(Cells::Forms(vec![take(forms)])),
            }
        }
        self.rows += 1;
    }

    /// The estimated size of some rows, in bytes.
    fn weight(&self, rows: Range<usize>) -> usize {
        self.columns.iter().map(|column| weight(column, rows.clone())).sum()
    }
}

impl From<RowBatch> for Batch {
    fn from(batch: RowBatch) -> Batch {
        Batch { rows: batch.rows, columns: batch.columns.into_iter().map(Cells::Data).collect() }
    }
}

/// Chunks under construction.
pub struct Chunks {
    left: u64,
    gathered: Option<Batch>,
    /// The estimated size of `gathered`.
    bytes: usize,
    regroups: bool,
}

impl Chunks {
    /// At most `limit` rows. With `regroups`, the chunks do not depend on how the rows arrive.
    #[must_use]
    pub fn new(limit: u64, regroups: bool) -> Chunks {
        Chunks { left: limit, gathered: None, bytes: 0, regroups }
    }

    /// True when no more rows may follow.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.left == 0
    }

    /// The number of rows that may follow.
    pub fn left(&self) -> u64 {
        self.left
    }

    /// The number of rows that are buffered.
    #[must_use]
    pub fn waiting(&self) -> u64 {
        self.gathered.as_ref().map_or(0, |gathered| gathered.rows as u64)
    }

    /// Adds a batch. Returns false if `out` accepts no more.
    ///
    /// # Errors
    /// Any error of `out`.
    pub fn take(&mut self, batch: impl Into<Batch>, out: &mut dyn Sink) -> Result<bool> {
        let mut batch = batch.into();
        batch.rows = batch.rows.min(usize::try_from(self.left).unwrap_or(usize::MAX));
        self.left -= batch.rows as u64;
        if self.regroups {
            return self.regroup(batch, out);
        }
        let bytes = batch.weight(0..batch.rows);
        // Merging copies the values.
        if bytes > LARGE_BYTES && !self.flush(true, out)? {
            return Ok(false);
        }
        self.bytes += bytes;
        match &mut self.gathered {
            Some(gathered) => append(gathered, batch),
            None => self.gathered = Some(batch),
        }
        let is_enough = self.waiting() >= GATHERED_ROWS as u64 || self.waiting() > out.chunk_rows() as u64;
        let is_full = is_enough || self.bytes > LARGE_BYTES;
        if is_full { self.flush(true, out) } else { Ok(true) }
    }

    /// Sends the remaining rows.
    ///
    /// # Errors
    /// Any error of `out`.
    pub fn end(mut self, out: &mut dyn Sink) -> Result<()> {
        self.flush(false, out).map(drop)
    }

    fn regroup(&mut self, mut batch: Batch, out: &mut dyn Sink) -> Result<bool> {
        for row in 0..batch.rows {
            let gathered = self.gathered.get_or_insert_with(|| Batch { rows: 0, columns: Vec::new() });
            gathered.push(&mut batch, row);
            self.bytes += gathered.weight(gathered.rows - 1..gathered.rows);
            let is_full = gathered.rows == REGROUPED_ROWS || self.bytes > LARGE_BYTES;
            if is_full && !self.flush(true, out)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn flush(&mut self, more: bool, out: &mut dyn Sink) -> Result<bool> {
        let bytes = std::mem::take(&mut self.bytes);
        self.gathered
            .take()
            .filter(|rest| rest.rows > 0)
            .map_or(Ok(true), |rest| emit(&rest, bytes, more, out))
    }
}

/// Both batches come from the same query, so their columns have the same kinds.
fn append(to: &mut Batch, from: Batch) {
    for (to, cells) in to.columns.iter_mut().zip(from.columns) {
        match (to, cells) {
            (Cells::Data(to), Cells::Data(data)) => {
                (0..from.rows).for_each(|row| to.push(data.get(row)));
            }
            (Cells::Forms(to), Cells::Forms(forms)) => to.extend(forms.into_iter().take(from.rows)),
            _ => {}
        }
    }
    to.rows += from.rows;
}

/// Splits a batch of about `bytes` into chunks of about the requested size, and at most the requested rows.
fn emit(batch: &Batch, bytes: usize, more: bool, out: &mut dyn Sink) -> Result<bool> {
    let rows = (batch.rows * out.chunk_bytes() / bytes.max(1)).clamp(1, batch.rows);
    let mut at = 0;
    while at < batch.rows {
        let end = (at + rows.min(out.chunk_rows())).min(batch.rows);
        if !emit_range(batch, at..end, bytes > LARGE_BYTES, more || end < batch.rows, out)? {
            return Ok(false);
        }
        at = end;
    }
    Ok(true)
}

/// One chunk, halved while it is larger than clients accept. The rows of a large batch are weighed before they are
/// encoded, because most of its size can be in a few of them.
fn emit_range(
    batch: &Batch,
    rows: Range<usize>,
    is_large: bool,
    more: bool,
    out: &mut dyn Sink,
) -> Result<bool> {
    let bytes = if is_large { batch.weight(rows.clone()) } else { 0 };
    if rows.len() == 1 || bytes <= LARGE_BYTES {
        out.reserve(bytes.saturating_mul(ENCODING_BYTES))?;
        let format = out.row_format();
        let columns = batch.columns.iter().map(|column| to_wire(column, rows.clone(), format)).collect();
        let chunk = v1::Chunk { row_count: rows.len() as u32, columns, ..v1::Chunk::default() };
        if rows.len() == 1 || chunk.encoded_len() <= CHUNK_BYTES_HARD {
            return out.take(chunk, more);
        }
    }
    let middle = rows.start + rows.len() / 2;
    Ok(emit_range(batch, rows.start..middle, is_large, true, out)?
        && emit_range(batch, middle..rows.end, is_large, more, out)?)
}

fn to_wire(column: &Cells, rows: Range<usize>, format: u32) -> v1::Column {
    match column {
        Cells::Forms(forms) => records::column(&forms[rows].iter().collect::<Vec<_>>(), format),
        Cells::Data(DatumColumn::Stored(column)) => column_in_format(column, rows, format),
        // The engine leaves a column of large values untyped.
        Cells::Data(DatumColumn::Any(data)) => match DatumColumn::from_data(data[rows].to_vec()) {
            DatumColumn::Stored(column) => column_in_format(&column, 0..column.len(), format),
            DatumColumn::Any(data) => values_or_nil(&data).unwrap_or_else(|| {
                let forms: Vec<Edn> = data.iter().map(Datum::to_edn).collect();
                records::column(&forms.iter().collect::<Vec<_>>(), format)
            }),
        },
    }
}

/// Encodes an optional column, whose references and tuples keep the types that they have in a chunk without nil.
fn values_or_nil(data: &[Datum]) -> Option<v1::Column> {
    let encode = |datum: &Datum| match datum {
        Datum::Nil => Some(nil()),
        other => other.value().map(|value| value_to_wire(value.as_ref())),
    };
    let values = data.iter().map(encode).collect::<Option<_>>()?;
    Some(v1::Column { kind: Some(v1::column::Kind::Values(v1::ValueList { values })) })
}

/// The estimated size of some rows of a column, in bytes.
fn weight(cells: &Cells, rows: Range<usize>) -> usize {
    let column = match cells {
        Cells::Forms(forms) => return forms[rows].iter().map(weight_of_form).sum(),
        Cells::Data(column) => column,
    };
    match column {
        DatumColumn::Stored(Column::Boolean(_)) => rows.len(),
        DatumColumn::Stored(Column::Uuid(_)) => rows.len() * 16,
        DatumColumn::Stored(Column::Keyword(text) | Column::String(text)) => {
            rows.map(|row| text.bytes(row).len() + 2).sum()
        }
        DatumColumn::Stored(Column::Mixed(values)) => {
            values[rows].iter().map(|value| 16 + Datum::Value(value.clone()).heap_bytes()).sum()
        }
        DatumColumn::Stored(_) => rows.len() * 8,
        DatumColumn::Any(data) => data[rows].iter().map(|datum| 16 + datum.heap_bytes()).sum(),
    }
}

fn weight_of_form(form: &Edn) -> usize {
    match &form.node {
        Node::Str(text) => text.len() + 4,
        Node::List(items) | Node::Vector(items) | Node::Set(items) => {
            4 + items.iter().map(weight_of_form).sum::<usize>()
        }
        Node::Map(entries) => {
            4 + entries.iter().map(|(key, value)| weight_of_form(key) + weight_of_form(value)).sum::<usize>()
        }
        _ => 16,
    }
}
