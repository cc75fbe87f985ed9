//! Reads an index in reverse, although the engine can only scan forward.
//!
//! The ranges are a stack. The last one is scanned into a buffer, which is sent in reverse. When the buffer is full,
//! its range goes back on the stack, followed by the remainder in pieces where those can be found without a scan.
//! Memory is bounded by one buffer, and the total time is linear. The first rows take logarithmic time, except in VAET
//! and where AVET cannot be split: there they take one scan.

use std::ops::Bound;
use std::sync::atomic::Ordering::Relaxed;

use annals_edn::{Edn, Node};
use annals_peer::db::bootstrap::attr;
use annals_peer::db::components::{NamedIndex, Selection, select};
use annals_peer::db::{AttrId, Batch, Columns, Datom, Db, EntityId, Index, Key, Range, Value, ValueType};
use annals_peer::query::Datum;
use annals_wire::db::DatomChunk;

use super::{Datoms, datom, ident, is_full, lead_at};
use crate::Result;
use crate::api::read::cursor::Sink;

/// The size of the buffer.
const BUFFER_BYTES: usize = 512 << 10;
/// The size of the buffer for a range in which every scan reads the whole attribute, so that few scans are needed.
const LARGE_BUFFER_BYTES: usize = 32 << 20;
/// The number of rows in a piece of an attribute. It usually fits the buffer.
const PIECE_ROWS: usize = 4096;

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
        while self.left > 0
            && out.wants_more()
            && let Some(range) = self.selection.ranges.pop()
        {
            let index = range.index;
            let datoms = self.last_datoms(range, out)?;
            let facts = datoms.chunk_by(|x, y| index.cmp_eav(&x.as_ref(), &y.as_ref()).is_eq());
            let numbered = facts.rev().flat_map(|fact| fact.iter().rev().zip(1..));
            let skipped = self.skip.min(datoms.len() as u64);
            self.skip -= skipped;
            let wanted = usize::try_from(self.left).unwrap_or(usize::MAX);
            for (datom, number) in numbered.skip(skipped as usize).take(wanted) {
                self.left -= 1;
                chunk.push(datom.as_ref(), |a| ident(&self.db, a));
                if is_full(&chunk, out) {
                    out.mark(chunk.len() as u64, lead_at(0, &datom.as_ref(), number));
                    if !out.take(chunk.finish(), true)? {
                        return Ok(());
                    }
                }
            }
        }
        if !chunk.is_empty() && out.wants_more() {
            out.take(chunk.finish(), false)?;
        }
        Ok(())
    }

    /// Returns the last datoms of `range`, possibly none, and pushes the ranges of the others. All datoms with the same
    /// entity, attribute and value stay together.
    fn last_datoms(&mut self, mut range: Range, out: &mut dyn Sink) -> Result<Vec<Datom>> {
        let (mut datoms, mut bytes) = (Vec::<Datom>::new(), 0);
        let capacity =
            if reads_whole_attribute(&self.db, &range) { LARGE_BUFFER_BYTES } else { BUFFER_BYTES };
        let (mut scan, mut batch) = (self.db.scan(&range, Columns::ALL), Batch::new(None));
        while scan.next(&mut batch)? {
            self.job.usage.rows_scanned.fetch_add(batch.rows as u64, Relaxed);
            out.reserve(bytes)?;
            if !out.wants_more() {
                return Ok(Vec::new());
            }
            for next in (0..batch.rows).map(|row| datom(&batch, row)) {
                if bytes >= capacity
                    && let [first, .., last] | [first @ last] = datoms.as_slice()
                    && range.index.cmp_eav(&last.as_ref(), &next).is_ne()
                {
                    let key = Key { e: Some(next.e), a: Some(next.a), v: Some(next.v.to_value()) };
                    self.selection.ranges.push(Range { end: Bound::Excluded(key.clone()), ..range.clone() });
                    range.start = Bound::Included(key);
                    let pieces = match range.index {
                        Index::Eavt => split_by_entity(&range, next.e, next.e.0 - first.e.0 + 1),
                        _ => self.db.split(&range, PIECE_ROWS),
                    };
                    if pieces.len() > 1 {
                        self.selection.ranges.extend(pieces);
                        return Ok(Vec::new());
                    }
                    datoms.clear();
                    bytes = 0;
                }
                let next = next.to_datom();
                bytes += size_of::<Datom>() + Datum::Value(next.v.clone()).heap_bytes();
                datoms.push(next);
            }
        }
        Ok(datoms)
    }
}

/// Splits an EAVT range that starts at the entity `first` into pieces of `width` ids, twice as many, and so on. This
/// needs few pieces even though the ids are sparse.
fn split_by_entity(range: &Range, first: EntityId, mut width: u64) -> Vec<Range> {
    let last = key_of(&range.end).and_then(|key| key.e).unwrap_or(EntityId::MAX);
    let (mut pieces, mut rest, mut border) = (Vec::new(), range.clone(), first.0.saturating_add(width));
    while border < last.0 {
        let key = Key { e: Some(EntityId(border)), ..Key::default() };
        pieces.push(Range { end: Bound::Excluded(key.clone()), ..rest.clone() });
        rest.start = Bound::Included(key);
        width = width.saturating_mul(2);
        border = border.saturating_add(width);
    }
    pieces.push(rest);
    pieces
}

/// Whether the engine may read the whole attribute to scan any part of `range`. [`Db::split`] leaves such a range
/// whole.
fn reads_whole_attribute(db: &Db, range: &Range) -> bool {
    use ValueType::{Boolean, Double, Instant, Keyword, Long, Ref, String, Uuid};
    let Some(Key { a: Some(a), .. }) = key_of(&range.start).filter(|_| range.index == Index::Avet) else {
        return false;
    };
    let value_type = db.schema().attribute(*a).and_then(|attribute| attribute.value_type);
    !db.avet_is_whole(*a)
        || !matches!(value_type, Some(Boolean | Long | Ref | Double | Instant | Uuid | Keyword | String))
}

fn key_of(bound: &Bound<Key>) -> Option<&Key> {
    match bound {
        Bound::Included(key) | Bound::Excluded(key) => Some(key),
        Bound::Unbounded => None,
    }
}
