//! Reverse seeks: selects the part of an index up to a position, and streams it from its end.

use std::ops::Bound;
use std::sync::atomic::Ordering::Relaxed;

use annals_edn::{Edn, Node};
use annals_peer::db::bootstrap::attr;
use annals_peer::db::components::{NamedIndex, Selection, select};
use annals_peer::db::{AttrId, Batch, Columns, Datom, DatomRef, Db, Direction, Index, Key, Range, Value};
use annals_wire::db::DatomChunk;

use super::{Datoms, datom, ident, is_full, lead_at};
use crate::Result;
use crate::api::read::cursor::Sink;

/// The most rows in the first piece of a scan, which is read before the size of its values is known.
const FIRST_ROWS: u64 = 64;

/// Selects the datoms of `index` up to and including the position of `components`.
pub(super) fn select_until(db: &Db, index: NamedIndex, components: &[Edn]) -> Result<Selection> {
    // As in a forward seek, the transaction is not part of the position.
    let position = if components.len() == 4 { &components[..3] } else { components };
    let mut ranges = match index {
        NamedIndex::Aevt => {
            let ids = db.schema().attributes().map(|attribute| attribute.id).filter(|a| *a != attr::TX_ID);
            let mut ids: Vec<AttrId> = ids.collect();
            ids.sort_unstable();
            ids.into_iter().map(Range::attr).collect()
        }
        _ => select(db, index, &[], false)?.ranges,
    };
    if position.is_empty() {
        return Ok(Selection { ranges, t: None });
    }
    let end = match select(db, index, position, false)?.ranges.pop() {
        Some(equal) => Some(equal.end),
        // The value can fall between two values of the attribute's type.
        None => select(db, index, position, true)?
            .ranges
            .into_iter()
            .next()
            .and_then(|greater| key_of(&greater.start).cloned().map(Bound::Excluded)),
    };
    match end {
        Some(end) => truncate(&mut ranges, index, end),
        // It is greater than every value of the attribute's type.
        None if position.len() > 1 && position.last().is_some_and(is_positive) => {
            return select_until(db, index, &position[..position.len() - 1]);
        }
        None => ranges.clear(),
    }
    Ok(Selection { ranges, t: None })
}

fn is_positive(form: &Edn) -> bool {
    match &form.node {
        Node::Double(number) => *number > 0.0,
        Node::BigInt(_) | Node::BigDec(_) => !form.to_string().starts_with('-'),
        _ => false,
    }
}

/// Removes everything after `end` from the ranges of a whole index, or of a part at its beginning.
pub(super) fn truncate(ranges: &mut Vec<Range>, index: NamedIndex, end: Bound<Key>) {
    // The components that are constant within one range.
    let prefix = |bound: &Bound<Key>| match (index, key_of(bound)) {
        (NamedIndex::Eavt, _) | (_, None) => (None, None),
        (NamedIndex::Vaet, Some(Key { v: Some(Value::Ref(target)), a, .. })) => (Some(*target), *a),
        (_, Some(key)) => (None, key.a),
    };
    ranges.retain(|range| prefix(&range.start) <= prefix(&end));
    if let Some(last) = ranges.last_mut().filter(|last| prefix(&last.start) == prefix(&end)) {
        last.end = end;
    }
}

impl Datoms {
    pub(super) fn run_in_reverse(&mut self, out: &mut dyn Sink) -> Result<()> {
        let mut chunk = DatomChunk::new().in_format(out.row_format());
        let mut batch = Batch::new(None);
        for range in self.selection.ranges.iter().rev() {
            let needed = self.skip.saturating_add(self.left.min(out.chunk_rows() as u64));
            let first_rows = needed.min(FIRST_ROWS) as usize;
            let mut scan = self.db.scan_from(range, Columns::ALL, Direction::Backward, first_rows);
            let mut numbering = FactRows::default();
            // A filter may hide batch after batch.
            while self.left > 0 && out.wants_more() && scan.next(&mut batch)? {
                self.job.usage.rows_scanned.fetch_add(batch.rows as u64, Relaxed);
                let skipped = self.skip.min(batch.rows as u64);
                let taken = self.left.min(batch.rows as u64 - skipped);
                (self.skip, self.left) = (self.skip - skipped, self.left - taken);
                for row in skipped as usize..(skipped + taken) as usize {
                    let datom = datom(&batch, row);
                    chunk.push(datom, |a| ident(&self.db, a));
                    if is_full(&chunk, out) {
                        out.mark(chunk.len() as u64, lead_at(0, &datom, numbering.number(&batch, row)));
                        if !out.take(chunk.finish(), true)? {
                            return Ok(());
                        }
                    }
                }
                numbering.pass(&batch);
            }
        }
        if !chunk.is_empty() && out.wants_more() {
            out.take(chunk.finish(), false)?;
        }
        Ok(())
    }
}

/// Numbers the consecutive rows that have the same entity, attribute and value. It counts across batches, so that marks
/// do not reveal batch boundaries, which depend on hidden facts.
#[derive(Default)]
struct FactRows {
    /// The last row of the previous batches, and its number.
    last: Option<(Datom, u64)>,
}

impl FactRows {
    /// The number of `row` among the rows of its fact, from 1.
    fn number(&self, batch: &Batch, row: usize) -> u64 {
        let this = datom(batch, row);
        let is_same = |other: &DatomRef<'_>| Index::Eavt.cmp_eav(&this, other).is_eq();
        let in_batch = (0..=row).rev().take_while(|&other| is_same(&datom(batch, other))).count() as u64;
        let earlier = self.last.as_ref().filter(|(last, _)| is_same(&last.as_ref()));
        in_batch + earlier.map_or(0, |(_, number)| *number)
    }

    /// Moves past a batch.
    fn pass(&mut self, batch: &Batch) {
        if let Some(row) = batch.rows.checked_sub(1) {
            self.last = Some((datom(batch, row).to_datom(), self.number(batch, row)));
        }
    }
}

fn key_of(bound: &Bound<Key>) -> Option<&Key> {
    match bound {
        Bound::Included(key) | Bound::Excluded(key) => Some(key),
        Bound::Unbounded => None,
    }
}
