//! Applies one run of novelty to the rows of older sources, for a scan of one attribute.
//!
//! A run is usually much smaller than what precedes it. The older rows are therefore read in batches and copied in
//! stretches between the run's changes: its ended facts, which are removed, and its visible assertions, which are
//! inserted. A change that replaces the only value of an entity is made in place and does not end a stretch. The run is
//! read in step with the older rows, so opening a scan costs the same however long its range is.

use std::ops::Range as Rows;

use super::run_cursor::RunCursor;
use super::{OpenScan, fill};
use crate::Result;
use crate::attribute_columns::{RowOrder, RowPlace, Window};
use crate::datoms::column::Column;
use crate::datoms::id::AttrId;
use crate::datoms::packed_column::PackedColumn::{self, Decimals, Plain};
use crate::datoms::range::{BATCH_ROWS, Columns, PackedBatch};
use crate::datoms::value::ValueType;

/// The number of rows of the run that are read first. Each read is twice as long as the previous one.
const FIRST_CHUNK_ROWS: usize = 64;
/// The most rows of the run that are read at once. They never fill a batch.
const MAX_CHUNK_ROWS: usize = BATCH_ROWS / 2;

/// The rows of older sources with the changes of one run.
pub(super) struct Patch {
    attribute: ScannedAttribute,
    source: OpenScan,
    /// `source` has no rows beyond those in `older`
    is_exhausted: bool,
    older: Buffer,
    run: RunCursor,
    chunk_rows: usize,
    /// the visible assertions of the current chunk of the run
    added: Buffer,
    /// the facts of older sources that the current chunk retracts
    ended: Buffer,
}

/// What all sources of a single-attribute scan have in common.
#[derive(Clone, Copy)]
pub(super) struct ScannedAttribute {
    pub(super) a: AttrId,
    pub(super) ty: Option<ValueType>,
    pub(super) order: RowOrder,
    pub(super) window: Window,
}

/// Rows that have been read, and the first that has not been used.
struct Buffer {
    batch: PackedBatch,
    at: usize,
}

impl Patch {
    /// `run` must be newer than everything that `source` reads.
    pub(super) fn new(attribute: ScannedAttribute, source: OpenScan, run: RunCursor) -> Patch {
        let buffer = || Buffer { batch: PackedBatch::of_type(attribute.ty), at: 0 };
        let (older, added, ended) = (buffer(), buffer(), buffer());
        Patch {
            attribute,
            source,
            is_exhausted: false,
            older,
            run,
            chunk_rows: FIRST_CHUNK_ROWS,
            added,
            ended,
        }
    }

    /// Emits rows until the batch is full or the sources are exhausted. A later call may not request more columns.
    pub(super) fn fill(&mut self, columns: Columns, batch: &mut PackedBatch) -> Result<()> {
        let read = self.columns_to_read(columns);
        while !fill::is_full(batch) {
            while self.added.is_used_up() && self.ended.is_used_up() && self.run.at < self.run.end {
                self.read_chunk(read);
            }
            if self.older.is_used_up() && self.added.is_used_up() && self.is_exhausted {
                if self.run.at == self.run.end {
                    break;
                }
                self.ended.clear();
                continue;
            }
            if self.older.is_used_up() && !self.is_exhausted {
                if self.added.is_used_up() && self.ended.is_used_up() {
                    return self.source.fill(columns, batch);
                }
                self.older.clear();
                self.source.fill(read, &mut self.older.batch)?;
                self.is_exhausted = !fill::is_full(&self.older.batch);
            }
            self.emit_stretch(columns, batch);
        }
        Ok(())
    }

    fn columns_to_read(&self, columns: Columns) -> Columns {
        let mut read = Columns::E;
        if self.attribute.order != RowOrder::Entity || columns.has(Columns::V) {
            read = read.with(Columns::V);
        }
        if columns.has(Columns::T) { read.with(Columns::T) } else { read }
    }

    fn read_chunk(&mut self, columns: Columns) {
        let chunk = self.run.at..self.run.end_of_facts(self.chunk_rows);
        self.chunk_rows = MAX_CHUNK_ROWS.min(self.chunk_rows * 2);
        self.added.clear();
        self.ended.clear();
        self.run.ended_facts(chunk.clone(), &mut self.ended.batch);
        fill::run(&mut self.run, chunk.end, columns, &self.attribute.window, &mut self.added.batch);
        self.run.go_to(chunk.end);
    }

    /// Emits the older rows up to the next change that cannot be made in place, and then applies that change.
    fn emit_stretch(&mut self, columns: Columns, batch: &mut PackedBatch) {
        let order = self.attribute.order;
        let end = self.older.batch.rows.min(self.older.at + BATCH_ROWS - batch.rows);
        let mut row = self.older.at;
        let is_ended = loop {
            let Some((change, is_ended)) = self.next_change() else {
                // The next chunk may change any later row.
                let to = if self.run.at == self.run.end { end } else { row };
                return self.older.emit(to, self.attribute.a, columns, batch);
            };
            row = order.before(self.older.place(row), end, change);
            if row == end || !self.replace(row, columns) {
                break is_ended;
            }
            row += 1;
        };
        self.older.emit(row, self.attribute.a, columns, batch);
        if fill::is_full(batch) || (self.older.is_used_up() && !self.is_exhausted) {
            return;
        }
        let changes = if is_ended { &self.ended } else { &self.added };
        if !self.older.is_used_up() && order.cmp(self.older.head(), changes.head()).is_eq() {
            self.older.at += 1;
            if !is_ended {
                // The next older row may not have been read yet.
                return;
            }
        }
        if is_ended { self.ended.at += 1 } else { self.insert(columns, batch) }
    }

    /// The first change that has not been applied, and whether it is an ended fact.
    fn next_change(&self) -> Option<(RowPlace<'_>, bool)> {
        let is_ended = match (self.ended.is_used_up(), self.added.is_used_up()) {
            (true, true) => return None,
            (false, false) => self.attribute.order.cmp(self.ended.head(), self.added.head()).is_le(),
            (no_ended, _) => !no_ended,
        };
        Some((if is_ended { self.ended.head() } else { self.added.head() }, is_ended))
    }

    /// Overwrites older row `row` if it is the last of its entity, and the next changes replace its value.
    fn replace(&mut self, row: usize, columns: Columns) -> bool {
        let Patch { older: Buffer { batch: older, .. }, added, ended, .. } = self;
        if self.attribute.order != RowOrder::EntityValue || added.is_used_up() || ended.is_used_up() {
            return false;
        }
        let e = older.e[row];
        let is_replaced = added.batch.e[added.at] == e
            && ended.batch.e[ended.at] == e
            && older.e.get(row + 1).map_or(self.is_exhausted, |next| *next != e)
            && older.v.cmp_rows(row, &ended.batch.v, ended.at).is_eq()
            && overwrite(&mut older.v, row, &added.batch.v, added.at);
        if is_replaced {
            if columns.has(Columns::T) {
                older.t[row] = added.batch.t[added.at];
            }
            added.at += 1;
            ended.at += 1;
        }
        is_replaced
    }

    /// Emits the assertions that sort before the next older row.
    fn insert(&mut self, columns: Columns, batch: &mut PackedBatch) {
        let mut end = self.added.batch.rows.min(self.added.at + BATCH_ROWS - batch.rows);
        if !self.older.is_used_up() {
            end = self.attribute.order.before(self.added.place(self.added.at + 1), end, self.older.head());
        }
        self.added.emit(end, self.attribute.a, columns, batch);
    }
}

impl Buffer {
    fn is_used_up(&self) -> bool {
        self.at == self.batch.rows
    }

    fn clear(&mut self) {
        self.batch.drop_all();
        self.at = 0;
    }

    fn head(&self) -> RowPlace<'_> {
        self.place(self.at)
    }

    fn place(&self, row: usize) -> RowPlace<'_> {
        RowPlace { e: &self.batch.e, v: &self.batch.v, row }
    }

    /// Appends the unused rows before `end` to `batch`.
    fn emit(&mut self, end: usize, a: AttrId, columns: Columns, batch: &mut PackedBatch) {
        if self.at < end {
            copy_rows(&self.batch, self.at..end, a, columns, batch);
            self.at = end;
        }
    }
}

/// Appends assertions of `a`.
pub(super) fn copy_rows(
    from: &PackedBatch,
    rows: Rows<usize>,
    a: AttrId,
    columns: Columns,
    batch: &mut PackedBatch,
) {
    batch.rows += rows.len();
    if columns.has(Columns::E) {
        batch.e.extend_from_slice(&from.e[rows.clone()]);
    }
    if columns.has(Columns::A) {
        batch.a.resize(batch.a.len() + rows.len(), a.0);
    }
    if columns.has(Columns::T) {
        batch.t.extend_from_slice(&from.t[rows.clone()]);
    }
    if columns.has(Columns::ADDED) {
        batch.added.resize(batch.added.len() + rows.len(), true);
    }
    if columns.has(Columns::V) {
        batch.v.extend_range(&from.v, rows);
    }
}

/// Copies row `source` of `from` over row `target` of `to`; false unless both hold values of the same fixed width.
fn overwrite(to: &mut PackedColumn, target: usize, from: &PackedColumn, source: usize) -> bool {
    match (to, from) {
        (Plain(Column::Long(to)), Plain(Column::Long(from)))
        | (Plain(Column::Instant(to)), Plain(Column::Instant(from))) => to[target] = from[source],
        (Plain(Column::Ref(to)), Plain(Column::Ref(from))) => to[target] = from[source],
        (Plain(Column::Double(to)), Plain(Column::Double(from))) => to[target] = from[source],
        (Plain(Column::Boolean(to)), Plain(Column::Boolean(from))) => to[target] = from[source],
        (Decimals(to), Decimals(from)) => to.rows_mut()[target] = from.rows()[source],
        _ => return false,
    }
    true
}
