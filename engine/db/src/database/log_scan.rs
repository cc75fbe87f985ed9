//! Reads the rows of a view from the log, at a cost that depends only on the selected transactions.
//!
//! The log has every datom that a view can show, and others. In a history view, those are only the values of attributes
//! without history, and the retractions of excised facts. Other views also lack what was retracted later. Wherever a datom
//! may be one of these, it is looked up in the index, so the rows are exactly those of a scan. The caller applies
//! restrictions, filters and pending excisions.
//!
//! A committed transaction never changes, so reading one adds only those lookups to a read set. A range that is open to
//! the future records its attribute.

use std::ops::{Range as Rows, RangeInclusive};
use std::sync::Arc;

use rustc_hash::FxHashSet;

use super::excised::ends_excised;
use super::log_ahead::LogAhead;
use super::{Db, View};
use crate::Result;
use crate::datoms::codec::{Reader, damaged};
use crate::datoms::datom::{Datom, DatomRef};
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::order::Index;
use crate::datoms::range::{BATCH_ROWS, Batch, Columns, Direction, Key, PackedBatch, Range};
use crate::datoms::value::ValueRef;
use crate::novelty::Layer;
use crate::reads::Region;
use crate::scan::{ViewScan, fill};
use crate::schema::bootstrap::attr;
use crate::segment::attempt::{Attempts, overlapped};
use crate::segment::{LogLeaf, LogTree};
use crate::transaction::EncodedDatoms;

/// A batch ends after this many datoms, even if none is selected, so that the reader can stop.
const MAX_PASSED: usize = 1 << 16;
/// Opening a transaction costs as much as passing this many datoms.
const TRANSACTION_DATOMS: usize = 8;
/// A lookup in the index costs as much as passing this many.
const LOOKUP_DATOMS: usize = 64;
/// The assumed size of a datom in a compressed leaf of the log.
const STORED_DATOM_BYTES: f64 = 8.0;
/// Each batch is this many times as large as the previous one.
const GROWTH: usize = 2;

/// The datoms to read from the log. `None` selects all.
pub struct LogSelection {
    /// their transactions
    pub transactions: Transactions,
    /// their entity
    pub e: Option<EntityId>,
    /// their attribute; client ids are read only if it names them
    pub a: Option<AttrId>,
    /// whether they are assertions
    pub added: Option<bool>,
}

/// Transactions by their t, in the order in which they are read. Those outside the view are skipped.
pub enum Transactions {
    /// consecutive ones
    Range(RangeInclusive<u64>, Direction),
    /// ascending
    List(std::vec::IntoIter<u64>),
}

/// The selected rows of the view.
pub(super) struct LogScan<'a> {
    rows: RowWriter<'a>,
    transactions: Transactions,
    /// the first and the last t of the view
    visible: RangeInclusive<u64>,
    /// the unread datoms of the current transaction
    open: Option<OpenTransaction<'a>>,
    /// the leaf of the log that was read last
    leaf: Option<Arc<LogLeaf>>,
    pub(super) ahead: LogAhead,
    /// the size of the next batch
    batch_rows: usize,
}

enum OpenTransaction<'a> {
    /// in [`LogScan::leaf`], at this offset of the row's body
    Stored {
        row: usize,
        offset: usize,
        datoms: EncodedDatoms,
    },
    Novel {
        layer: &'a Layer,
        events: Rows<u32>,
    },
}

/// Decides which datoms of a transaction become rows.
struct RowWriter<'a> {
    db: &'a Db,
    columns: Columns,
    e: Option<EntityId>,
    a: Option<AttrId>,
    added: Option<bool>,
    t: T,
    /// every datom of the transaction must be looked up
    is_doubtful: bool,
    /// otherwise, those of these attributes; `None` until the first batch
    forgetful: Option<Arc<FxHashSet<AttrId>>>,
    /// the work for this batch, in datoms
    passed: usize,
    /// once a lookup has missed a segment: the rows of this batch that remain to be looked up, and their datoms
    postponed: Vec<(usize, Datom)>,
    /// the fetches of that lookup
    missed: Attempts,
}

/// Estimates the work of reading the transactions `ts` from the log, in datoms. Ignores the view, and reads no leaves.
/// For a restricted value, it assumes that all transactions have the same size.
///
/// # Errors
/// If the store fails.
pub fn log_size(db: &Db, ts: RangeInclusive<u64>) -> Result<f64> {
    let (first, last, stored) = ((*ts.start()).max(1), (*ts.end()).min(db.basis().0), db.base_t().0);
    if first > last {
        return Ok(0.0);
    }
    if db.is_restricted() {
        let events = db.present().history().count(&Range::all(Index::Eavt))?;
        return Ok(
            (last - first + 1) as f64 * (events as f64 / db.basis().0 as f64 + TRANSACTION_DATOMS as f64)
        );
    }
    let before = |t: u64| db.base().map_or(0.0, |base| base.log.bytes_before(T(t.min(stored + 1))));
    let mut size = (before(last + 1) - before(first)) / STORED_DATOM_BYTES;
    for held in &db.sources.layers {
        let (after, upto) = ((first - 1).max(held.layer.t_offset), last.min(held.upto));
        if after < upto {
            size += f64::from(held.layer.end_at(upto) - held.layer.end_at(after));
            size += (upto - after) as f64 * TRANSACTION_DATOMS as f64;
        }
    }
    Ok(size)
}

impl<'a> LogScan<'a> {
    pub(super) fn new(
        db: &'a Db,
        selection: LogSelection,
        columns: Columns,
        first_rows: usize,
    ) -> LogScan<'a> {
        let LogSelection { mut transactions, e, a, added } = selection;
        let window = db.sources.window();
        let last = match &transactions {
            Transactions::Range(ts, _) => Some(*ts.end()),
            Transactions::List(ts) => ts.as_slice().last().copied(),
        };
        // Committed transactions never change, and a lookup records itself.
        let is_open =
            |last: u64| db.view().as_of.map_or(last, |t| t.0.min(last)) > db.sources.committed().upto;
        if let Some(recorder) = db.recorder.as_ref().filter(|_| last.is_some_and(is_open)) {
            recorder.region(Region { entities: e.map_or(0..=u64::MAX, |e| e.0..=e.0), ..Region::of(a) });
        }
        if let Transactions::Range(ts, _) = &mut transactions {
            *ts = window.lo.max(*ts.start())..=window.hi.min(*ts.end());
        }
        let (t, forgetful, passed, postponed, missed) = Default::default();
        let rows = RowWriter {
            db,
            columns,
            e,
            a,
            added,
            t: T(t),
            is_doubtful: true,
            forgetful,
            passed,
            postponed,
            missed,
        };
        let (visible, batch_rows) = (window.lo..=window.hi, first_rows.clamp(1, BATCH_ROWS));
        LogScan {
            rows,
            transactions,
            visible,
            open: None,
            leaf: None,
            ahead: LogAhead::new(false),
            batch_rows,
        }
    }

    /// Refills `batch`, which may stay empty; false at the end.
    pub(super) fn next(&mut self, batch: &mut PackedBatch) -> Result<bool> {
        batch.drop_all();
        self.rows.passed = 0;
        self.rows.postponed.clear();
        if self.rows.forgetful.is_none() {
            self.rows.forgetful = Some(self.rows.db.forgetful_attributes()?);
        }
        while batch.rows < self.batch_rows && self.rows.passed < MAX_PASSED {
            if self.open.is_some() {
                self.read(batch)?;
                continue;
            }
            let next = match &mut self.transactions {
                Transactions::Range(ts, Direction::Forward) => ts.next(),
                Transactions::Range(ts, Direction::Backward) => ts.next_back(),
                Transactions::List(ts) => ts.find(|t| self.visible.contains(t)),
            };
            let Some(t) = next else { return self.rows.look_up_postponed(batch).map(|()| batch.rows > 0) };
            self.begin(T(t), batch)?;
        }
        self.batch_rows = BATCH_ROWS.min(self.batch_rows * GROWTH);
        self.rows.look_up_postponed(batch).map(|()| true)
    }

    /// Opens transaction `t`, and appends its datoms from the transaction table.
    fn begin(&mut self, t: T, batch: &mut PackedBatch) -> Result<()> {
        let db = self.rows.db;
        let has_branched = db.base().is_some_and(|base| db.base_t() < base.t());
        let is_complete = db.view().history && db.options().keep_history && !has_branched && !db.is_replica();
        (self.rows.t, self.rows.is_doubtful) = (t, !is_complete);
        self.rows.passed += TRANSACTION_DATOMS;
        if t.0 == 0 {
            let bootstrap = &db.sources.layers[0];
            self.open = Some(OpenTransaction::Novel { layer: &bootstrap.layer, events: 0..bootstrap.end });
            return Ok(());
        }
        let (instant, client_id) = if let Some(held) = db.holder(t.0) {
            let (layer, row) = (&*held.layer, held.layer.row(t.0));
            self.open = Some(OpenTransaction::Novel { layer, events: layer.end_at(t.0 - 1)..row.end });
            (row.instant, row.client_id)
        } else {
            self.begin_stored(t)?
        };
        let client_id = client_id.filter(|_| self.rows.a == Some(attr::TX_ID));
        let row = [
            (attr::TX_INSTANT, Some(ValueRef::Instant(instant))),
            (attr::TX_ID, client_id.map(|id| ValueRef::Uuid(id.into()))),
        ];
        for (a, v) in row {
            let e = EntityId::of_tx(t);
            if let Some(v) = v.filter(|_| self.rows.selects(e, a, true) && !db.is_replica()) {
                fill::row(batch, self.rows.columns, &DatomRef { e, a, v, t, added: true });
            }
        }
        Ok(())
    }

    /// Opens transaction `t` in its leaf, and returns its instant and its client id.
    fn begin_stored(&mut self, t: T) -> Result<(i64, Option<u128>)> {
        let missing = || damaged("the log has a gap");
        let base = self.rows.db.base().ok_or_else(missing)?;
        let (leaf, row) = match self.leaf.take().and_then(|leaf| leaf.row_of(t).map(|row| (leaf, row))) {
            Some(found) => found,
            None => {
                self.read_ahead(&base.log, t);
                base.log.row(t)?.ok_or_else(missing)?
            }
        };
        // In novelty, such a retraction has a flag.
        if !self.rows.is_doubtful
            && (self.rows.db.has_excised() || base.stats.attribute(attr::EXCISE).is_some())
        {
            let body = leaf.body(row)?;
            self.rows.is_doubtful = body.datoms.iter().any(|datom| ends_excised(&body, datom));
        }
        let mut reader = Reader::new(leaf.body_bytes(row));
        let datoms = EncodedDatoms::open(&mut reader)?;
        self.open = Some(OpenTransaction::Stored { row, offset: reader.position(), datoms });
        let leaf = self.leaf.insert(leaf);
        Ok((leaf.instant(row), leaf.client_id(row)))
    }

    /// Called before the leaf of `t` is read.
    fn read_ahead(&mut self, log: &LogTree, t: T) {
        match &self.transactions {
            Transactions::Range(ts, Direction::Forward) => {
                self.ahead.advance(self.rows.db, t, T(ts.end().saturating_add(1)));
            }
            Transactions::Range(ts, Direction::Backward) => self.ahead.go_back(log, t, T(*ts.start())),
            Transactions::List(ts) => {
                let visible = ts.as_slice().partition_point(|t| t <= self.visible.end());
                self.ahead.advance_among(log, t, &ts.as_slice()[..visible]);
            }
        }
    }

    /// Reads the open transaction until it or the batch ends.
    fn read(&mut self, batch: &mut PackedBatch) -> Result<()> {
        let rows = &mut self.rows;
        match (&mut self.open, &self.leaf) {
            (Some(OpenTransaction::Stored { row, offset, datoms }), Some(leaf)) => {
                let mut reader = Reader::new(&leaf.body_bytes(*row)[*offset..]);
                while let Some((e, a, added)) = datoms.next(&mut reader)? {
                    match rows.selects(e, a, added) {
                        true => reader
                            .with_value(|v| rows.write(&DatomRef { e, a, v, t: rows.t, added }, batch))??,
                        false => reader.skip_value()?,
                    }
                    if rows.ends_batch(batch, self.batch_rows) {
                        *offset += reader.position();
                        return Ok(());
                    }
                }
            }
            (Some(OpenTransaction::Novel { layer, events }), _) => {
                for at in events {
                    let event = &layer.events()[at as usize];
                    if rows.selects(EntityId(event.e), AttrId(event.a()), event.added()) && !event.unkept() {
                        rows.write(&event.datom(layer.t_offset), batch)?;
                    }
                    if rows.ends_batch(batch, self.batch_rows) {
                        return Ok(());
                    }
                }
            }
            _ => {}
        }
        self.open = None;
        Ok(())
    }
}

impl RowWriter<'_> {
    #[inline]
    fn selects(&self, e: EntityId, a: AttrId, added: bool) -> bool {
        self.a.is_none_or(|own| own == a) && self.e.is_none_or(|own| own == e) && self.added != Some(!added)
    }

    /// Counts a datom as passed. True if the batch has enough rows, or has taken long enough.
    #[inline]
    fn ends_batch(&mut self, batch: &PackedBatch, rows: usize) -> bool {
        self.passed += 1;
        batch.rows >= rows || self.passed >= MAX_PASSED
    }

    /// Appends `datom`, if the view has it.
    #[inline]
    fn write(&mut self, datom: &DatomRef<'_>, batch: &mut PackedBatch) -> Result<()> {
        let is_certain =
            !self.is_doubtful && self.forgetful.as_ref().is_some_and(|all| !all.contains(&datom.a));
        if is_certain || self.may_be_in_index(datom, batch.rows)? {
            fill::row(batch, self.columns, datom);
        }
        Ok(())
    }

    /// False if the view lacks `datom`. If that takes a fetch, it is decided later, for `row` of the batch.
    fn may_be_in_index(&mut self, datom: &DatomRef<'_>, row: usize) -> Result<bool> {
        if !datom.added && !self.db.view().history {
            return Ok(false);
        }
        self.passed += LOOKUP_DATOMS;
        self.db.record_entity(datom.e, datom.a);
        if self.postponed.is_empty() {
            let mut attempts = Attempts::default();
            if let Some(found) = attempts.attempt(|| is_in_index(self.db, datom)) {
                return found;
            }
            self.missed = attempts;
        }
        self.postponed.push((row, datom.to_datom()));
        Ok(true)
    }

    /// Removes the postponed rows that the view lacks.
    fn look_up_postponed(&mut self, batch: &mut PackedBatch) -> Result<()> {
        if self.postponed.is_empty() {
            return Ok(());
        }
        let (mut keep, _missed) = (vec![true; batch.rows], std::mem::take(&mut self.missed));
        let found = overlapped(&self.postponed, |(_, datom)| is_in_index(self.db, &datom.as_ref()));
        for ((row, _), found) in self.postponed.iter().zip(found) {
            keep[*row] = found?;
        }
        batch.retain(&keep, self.columns);
        Ok(())
    }
}

fn is_in_index(db: &Db, datom: &DatomRef<'_>) -> Result<bool> {
    let DatomRef { e, a, v, t, added } = *datom;
    if !db.view().history {
        return Ok(db.is_held(e, a, &v)? == Some(t));
    }
    let fact = Range::prefix(Index::Aevt, Key { e: Some(e), a: Some(a), v: Some(v.to_value()) });
    let mut scan = ViewScan::new(&db.sources, &fact, Columns::T.with(Columns::ADDED));
    let mut events = PackedBatch::of_type(None);
    while scan.next(&mut events)? {
        if events.t.iter().zip(&events.added).any(|event| event == (&t.0, &added)) {
            return Ok(true);
        }
    }
    Ok(false)
}

impl Db {
    /// The attributes that have ever had `:db/noHistory`. O(1), except for the first call on a schema.
    fn forgetful_attributes(&self) -> Result<Arc<FxHashSet<AttrId>>> {
        if let Some(known) = self.sources.schemas.forgetful.get() {
            return Ok(known.clone());
        }
        let everything = View { history: true, ..View::default() };
        let past = Db { recorder: None, ..self.with_excised().with_view(everything) };
        let mut scan = past.scan(&Range::attr(attr::NO_HISTORY), Columns::E);
        let (mut batch, mut found) = (Batch::new(None), FxHashSet::default());
        while scan.next(&mut batch)? {
            found.extend(batch.e.iter().filter_map(|e| EntityId(*e).as_attr()));
        }
        Ok(self.sources.schemas.forgetful.get_or_init(|| Arc::new(found)).clone())
    }
}
