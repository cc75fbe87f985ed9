//! Datoms of an index, streamed from the scan.

mod reverse;

use std::ops::Bound;
use std::sync::atomic::Ordering::Relaxed;

use annals_edn::Edn;
use annals_peer::db::components::{NamedIndex, Selection, select, select_values};
use annals_peer::db::identify::attribute_named;
use annals_peer::db::{AttrId, Batch, Columns, DatomRef, Db, Direction, EntityId, Key, T, ValueType};
use annals_peer::db::{ranges_ahead, shorten_to_page, to_the_end};
use annals_wire::db::{DatomChunk, incarnation_to_wire, value_from_wire, value_to_wire};
use annals_wire::v1;
use annals_wire::v1::value::Kind;

use super::places::Texts;
use super::token::{self, Lead};
use super::{Page, Producer, Sink};
use crate::Result;
use crate::scheduler::Job;

/// The parameters of an index scan.
pub struct Ask {
    /// The index to scan.
    pub index: NamedIndex,
    /// Whether to match the components, start or end at them, or scan a range of values.
    pub mode: v1::DatomsMode,
    /// The leading components.
    pub components: Vec<Edn>,
    /// Their source text, for error locations.
    pub texts: Texts,
    /// The requested range of rows.
    pub window: Page,
}

/// The datoms of a selection, in the order of the index or in reverse.
pub struct Datoms {
    db: Db,
    is_reversed: bool,
    selection: Selection,
    /// The type of all values, if a single attribute is read.
    value_type: &'static str,
    /// The number of ranges that were read before the resume token.
    passed: usize,
    skip: u64,
    left: u64,
    job: Job,
}

impl Datoms {
    /// Resolves the components against `db`.
    ///
    /// # Errors
    /// An invalid component: `ATTRIBUTE_NOT_INDEXED`, `INVALID_ARGUMENT`, `INVALID_LOOKUP_REF`.
    pub fn new(db: Db, ask: &Ask, job: Job) -> Result<Datoms> {
        let selection = match (ask.mode, ask.components.as_slice()) {
            (v1::DatomsMode::Seek, components) => select(&db, ask.index, components, true),
            (v1::DatomsMode::ReverseSeek, components) => reverse::select_until(&db, ask.index, components),
            (v1::DatomsMode::Range, [attribute, start, end]) => select_values(&db, attribute, start, end),
            (v1::DatomsMode::Range, _) => {
                let message = "a range requires an attribute, a start and an end";
                return Err(annals_edn::Error::new(annals_edn::Code::InvalidArgument, message));
            }
            (_, components) => select(&db, ask.index, components, false),
        };
        let selection = selection.map_err(|error| ask.texts.told(error))?;
        let value_type = value_type(&db, ask);
        let left = ask.window.limit.unwrap_or(u64::MAX);
        let (is_reversed, skip) = (ask.mode == v1::DatomsMode::ReverseSeek, ask.window.skip);
        let mut datoms = Datoms { db, is_reversed, selection, value_type, passed: 0, skip, left, job };
        match &ask.window.lead {
            Some(lead) if is_reversed => {
                reverse::truncate(&mut datoms.selection.ranges, ask.index, Bound::Included(place(lead)?.1));
                datoms.skip = lead.rows;
            }
            Some(lead) => datoms.start_at(lead)?,
            None if datoms.selection.t.is_none() => {
                let direction = if is_reversed { Direction::Backward } else { Direction::Forward };
                let rows = usize::try_from(skip.saturating_add(left)).unwrap_or(usize::MAX);
                shorten_to_page(&datoms.db, &mut datoms.selection.ranges, direction, rows)?;
            }
            None => {}
        }
        Ok(datoms)
    }

    /// Skips everything before the lead.
    fn start_at(&mut self, lead: &Lead) -> Result<()> {
        let (range, key) = place(lead)?;
        self.selection.ranges = self.selection.ranges.split_off(range.min(self.selection.ranges.len()));
        let first = self.selection.ranges.first_mut().ok_or_else(token::damaged)?;
        first.start = Bound::Included(key);
        (self.passed, self.skip) = (range, lead.rows);
        Ok(())
    }

    /// The position after `row`, if the batch includes the start of its datom.
    fn lead(&self, range: usize, batch: &Batch, row: usize) -> Option<Lead> {
        let same = |i: usize| {
            (batch.e[i], batch.a[i]) == (batch.e[row], batch.a[row])
                && batch.v.get(i).cmp_index(&batch.v.get(row)).is_eq()
        };
        let first = (0..row).rev().find(|i| !same(*i))? + 1;
        let shown = |i: &usize| self.selection.t.is_none_or(|t| t.0 == batch.t[*i]);
        let rows = (first..=row).filter(shown).count();
        Some(lead_at(self.passed + range, &datom(batch, row), rows as u64))
    }
}

/// The position in range number `range`, after `rows` rows with the entity, attribute and value of `datom`.
fn lead_at(range: usize, datom: &DatomRef<'_>, rows: u64) -> Lead {
    let items = [Kind::LongValue(range as i64), Kind::RefValue(datom.e.0), Kind::LongValue(datom.a.0.into())];
    let items = items.into_iter().map(|kind| v1::Value { kind: Some(kind) });
    let values = items.chain([value_to_wire(datom.v)]).collect();
    Lead::new(&v1::Value { kind: Some(Kind::VectorValue(v1::ValueList { values })) }, rows)
}

/// Whether a chunk must be sent before another datom is added.
pub(super) fn is_full(chunk: &DatomChunk, out: &dyn Sink) -> bool {
    chunk.bytes() >= out.chunk_bytes() || chunk.len() >= out.chunk_rows()
}

/// Decodes a [`lead_at`] into the range and the datom at which the scan resumes.
fn place(lead: &Lead) -> Result<(usize, Key)> {
    let Some(Kind::VectorValue(v1::ValueList { values })) = lead.value()?.kind else {
        return Err(token::damaged());
    };
    let [range, e, a, v] = values.as_slice() else { return Err(token::damaged()) };
    let (Some(Kind::LongValue(range)), Some(Kind::RefValue(e)), Some(Kind::LongValue(a))) =
        (&range.kind, &e.kind, &a.kind)
    else {
        return Err(token::damaged());
    };
    let range = usize::try_from(*range).map_err(|_| token::damaged())?;
    let a = AttrId(u32::try_from(*a).map_err(|_| token::damaged())?);
    let v = value_from_wire(v).ok().flatten().ok_or_else(token::damaged)?;
    Ok((range, Key { e: Some(EntityId(*e)), a: Some(a), v: Some(v) }))
}

impl Producer for Datoms {
    fn header(&self) -> v1::ResultHeader {
        let columns =
            [("e", "ref"), ("a", "keyword"), ("v", self.value_type), ("tx", "ref"), ("added", "boolean")];
        header(&self.db, v1::ResultShape::Datoms, &columns)
    }

    fn run(&mut self, out: &mut dyn Sink) -> Result<String> {
        if self.is_reversed {
            return self.run_in_reverse(out).map(|()| String::new());
        }
        let mut chunk = DatomChunk::new().in_format(out.row_format());
        let mut batch = Batch::new(None);
        let (ranges, mut ahead) = (&self.selection.ranges, ranges_ahead(&self.db));
        let is_complete = self.left == u64::MAX && out.takes_all_rows();
        for (number, range) in ranges.iter().enumerate() {
            let mut scan = self.db.scan(range, Columns::ALL);
            if is_complete {
                ahead.advance(number, || ranges.iter().cloned().enumerate().skip(number));
                scan = to_the_end(scan);
            }
            while self.left > 0 && scan.next(&mut batch)? {
                self.job.usage.rows_scanned.fetch_add(batch.e.len() as u64, Relaxed);
                // A filter may hide batch after batch.
                if self.job.is_set() {
                    return Ok(String::new());
                }
                for row in (0..batch.rows).filter(|row| self.selection.t.is_none_or(|t| t.0 == batch.t[*row]))
                {
                    if self.skip > 0 {
                        self.skip -= 1;
                        continue;
                    }
                    if self.left == 0 {
                        break;
                    }
                    self.left -= 1;
                    chunk.push(datom(&batch, row), |a| ident(&self.db, a));
                    if !is_full(&chunk, out) {
                        continue;
                    }
                    if let Some(lead) = self.lead(number, &batch, row) {
                        out.mark(chunk.len() as u64, lead);
                    }
                    if !out.take(chunk.finish(), true)? {
                        return Ok(String::new());
                    }
                }
            }
        }
        if !chunk.is_empty() {
            out.take(chunk.finish(), false)?;
        }
        Ok(String::new())
    }
}

fn datom(batch: &Batch, row: usize) -> DatomRef<'_> {
    DatomRef {
        e: EntityId(batch.e[row]),
        a: annals_peer::db::AttrId(batch.a[row]),
        v: batch.v.get(row),
        t: T(batch.t[row]),
        added: batch.added[row],
    }
}

/// The text of an attribute's ident, without the colon.
pub(crate) fn ident(db: &Db, a: annals_peer::db::AttrId) -> String {
    db.schema().ident(a.entity()).map_or_else(|| a.entity().to_string(), |ident| ident.as_str().to_string())
}

/// The type of the attribute that the components name, if they select a single one.
fn value_type(db: &Db, ask: &Ask) -> &'static str {
    let attribute = match (ask.mode, ask.index) {
        (v1::DatomsMode::Range, _) => ask.components.first(),
        (v1::DatomsMode::Seek | v1::DatomsMode::ReverseSeek, _) | (_, NamedIndex::Vaet) => None,
        (_, NamedIndex::Aevt | NamedIndex::Avet) => ask.components.first(),
        (_, NamedIndex::Eavt) => ask.components.get(1),
    };
    let attribute = attribute.and_then(|form| attribute_named(db, form).ok());
    attribute.and_then(|attribute| attribute.value_type).map_or("", ValueType::name)
}

/// The header of a result with these columns, each with its name and type.
pub(super) fn header(db: &Db, shape: v1::ResultShape, columns: &[(&str, &str)]) -> v1::ResultHeader {
    let column = |(name, ty): &(&str, &str)| v1::ColumnInfo { name: (*name).into(), r#type: (*ty).into() };
    v1::ResultHeader {
        shape: shape.into(),
        columns: columns.iter().map(column).collect(),
        incarnation: incarnation_to_wire(db.incarnation()),
        basis_t: db.basis().0,
        mark: db.mark().0,
        ..v1::ResultHeader::default()
    }
}

#[cfg(test)]
mod tests;
