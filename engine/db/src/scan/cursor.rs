//! Sorted sources of a scan: runs of novelty, trees, the transaction table.

use super::fill;
use super::level_endings::LevelEndings;
use super::run_cursor::RunCursor;
use super::transaction_table::TableCursor;
use super::tree::TreeCursor;
use crate::Result;
use crate::attribute_columns::{FactEvent, FactHistory, Window};
use crate::datoms::datom::DatomRef;
use crate::datoms::range::{Columns, PackedBatch};
use crate::datoms::value::ValueType;

/// A sorted source, positioned at a row.
pub(crate) enum Cursor {
    SortedRun(RunCursor),
    Tree(TreeCursor),
    Table(TableCursor),
}

impl Cursor {
    /// Loads the head row and all other rows of its fact. Must be called first, and after every move.
    pub(crate) fn load(&mut self) -> Result<()> {
        match self {
            Cursor::SortedRun(_) => Ok(()),
            Cursor::Tree(tree) => tree.load(),
            Cursor::Table(table) => table.load(),
        }
    }

    pub(crate) fn head(&self) -> Option<DatomRef<'_>> {
        match self {
            Cursor::SortedRun(run) => run.row(run.at),
            Cursor::Tree(tree) => tree.head(),
            Cursor::Table(table) => table.head(),
        }
    }

    /// True if its rows are visible unless another source retracts them, and it can report its own retractions.
    pub(crate) fn nets_alone(&self) -> bool {
        match self {
            Cursor::SortedRun(_) | Cursor::Tree(_) => true,
            Cursor::Table(_) => false,
        }
    }

    /// The retractions of a newer level, read in step with the rows of the `sources` interleaved sources.
    pub(crate) fn take_endings(&mut self, ty: Option<ValueType>, sources: usize) -> Option<LevelEndings> {
        match self {
            Cursor::Tree(tree) => tree.take_endings(ty, sources),
            _ => None,
        }
    }

    /// Emits rows from the head on that come before `bound` (`None`: all), until the batch is full or more must be
    /// loaded.
    pub(crate) fn emit(
        &mut self,
        bound: Option<&DatomRef<'_>>,
        columns: Columns,
        window: &Window,
        batch: &mut PackedBatch,
    ) -> Result<()> {
        match self {
            Cursor::SortedRun(run) => {
                let to = bound.map_or(run.end, |bound| run.before(bound));
                fill::run(run, to, columns, window, batch);
                run.go_to(run.at);
                Ok(())
            }
            Cursor::Tree(tree) => {
                tree.emit(bound, columns, batch);
                Ok(())
            }
            Cursor::Table(table) => table.emit(bound, columns, batch),
        }
    }

    /// Appends the events of the head's fact, and returns the number of rows that they span.
    pub(crate) fn peek_fact(&self, marks: &mut FactHistory) -> usize {
        match self {
            Cursor::SortedRun(run) => run.peek_fact(marks),
            Cursor::Tree(tree) => tree.peek_fact(marks),
            Cursor::Table(table) => {
                marks.extend(table.head().map(|row| FactEvent { t: row.t.0, added: true, unkept: false }));
                1
            }
        }
    }

    pub(crate) fn advance(&mut self, rows: usize) {
        match self {
            Cursor::SortedRun(run) => run.go_to(run.at + rows),
            Cursor::Tree(tree) => tree.advance(rows),
            Cursor::Table(table) => table.advance(),
        }
    }
}
