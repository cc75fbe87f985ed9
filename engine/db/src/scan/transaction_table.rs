//! The transaction table as a sorted source: one column of it, in t order.

use std::cell::Cell;
use std::cmp::Ordering;
use std::ops::Bound;
use std::sync::Arc;

use super::fill;
use super::tree::ScanHints;
use crate::Result;
use crate::attribute_columns::Window;
use crate::datoms::datom::DatomRef;
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::order::Index;
use crate::datoms::range::{Columns, Key, PackedBatch, Range};
use crate::datoms::value::ValueRef;
use crate::novelty::{LayerView, SeekKey};
use crate::schema::bootstrap::attr;
use crate::segment::ReadAhead;
use crate::segment::log_leaf::LogLeaf;
use crate::segment::log_tree::{LogTree, first_instant, first_t};
use crate::sources::Sources;

/// An attribute of transaction entities that lives in the transaction table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TableColumn {
    Instant,
    ClientId,
}

impl TableColumn {
    /// Both columns.
    pub(crate) const ALL: [TableColumn; 2] = [TableColumn::Instant, TableColumn::ClientId];

    pub(crate) fn attr(self) -> AttrId {
        match self {
            TableColumn::Instant => attr::TX_INSTANT,
            TableColumn::ClientId => attr::TX_ID,
        }
    }

    /// The column that an attribute's facts about transactions are in.
    pub(crate) fn of_attr(a: AttrId) -> Option<TableColumn> {
        TableColumn::ALL.into_iter().find(|column| column.attr() == a)
    }
}

/// One column of the transaction table in t order, which is the order of all indexes (of AVET for instants only).
pub(crate) struct TableCursor {
    layers: Vec<LayerView>,
    log: Option<LogTree>,
    /// the most recently read log leaf
    leaf: Option<Arc<LogLeaf>>,
    /// for a scan, over the leaves of the log
    ahead: Option<ReadAhead>,
    /// for [`TableCursor::find`], over its entities
    lookups: ReadAhead,
    index: Index,
    column: TableColumn,
    at: u64,
    end: u64,
    /// the value at `at`, once loaded
    value: Option<ValueRef<'static>>,
}

impl TableCursor {
    /// The rows of `column` in `range` that are visible in `window`; `None` if there are none. Reads O(log n) log
    /// leaves at most, and only if the range selects instants by value.
    pub(crate) fn open(
        sources: &Sources,
        column: TableColumn,
        window: &Window,
        range: &Range,
    ) -> Result<Option<Self>> {
        let first = window.lo.max(1);
        let last = window.hi.min(sources.basis.0);
        if first > last || sources.is_replica() || !may_hold(range, column, first, last) {
            return Ok(None);
        }
        let mut cursor = TableCursor {
            layers: sources.layers.to_vec(),
            log: sources.base().map(|base| base.log.clone()),
            leaf: None,
            ahead: None,
            lookups: ReadAhead::complete(),
            index: range.index,
            column,
            at: first,
            end: last + 1,
            value: None,
        };
        let at = match &range.start {
            Bound::Unbounded => first,
            Bound::Included(key) => cursor.search(key, Ordering::Less)?,
            Bound::Excluded(key) => cursor.search(key, Ordering::Equal)?,
        };
        let end = match &range.end {
            Bound::Unbounded => last + 1,
            Bound::Included(key) => cursor.search(key, Ordering::Equal)?,
            Bound::Excluded(key) => cursor.search(key, Ordering::Less)?,
        };
        (cursor.at, cursor.end) = (at, end);
        Ok((cursor.at < cursor.end).then_some(cursor))
    }

    /// For a scan, which reads the rows in order.
    pub(crate) fn hinted(self, hints: ScanHints) -> TableCursor {
        let ahead = self.log.as_ref().map(|log| ReadAhead::new(hints.is_complete, log.position(T(self.at))));
        TableCursor { ahead, ..self }
    }

    /// An upper bound on the number of rows.
    pub(crate) fn len(&self) -> u64 {
        self.end - self.at
    }

    /// The first t whose row's comparison with `key` is greater than `limit`.
    fn search(&mut self, key: &Key, limit: Ordering) -> Result<u64> {
        let key = SeekKey::of(key);
        let (mut low, mut high) = self.narrowed(&key, limit);
        while low < high {
            let middle = low + (high - low) / 2;
            let failed = Cell::new(None);
            let (e, a, index) = (EntityId::of_tx(T(middle)).0, self.column.attr().0, self.index);
            let this = Cell::new(Some(&mut *self));
            let value = || {
                let cursor = this.take().expect("an order looks at the value once");
                // A transaction without a client id is ordered by its entity.
                let value = cursor.value_at(middle).map(|value| value.unwrap_or(ValueRef::Uuid(0.into())));
                value.unwrap_or_else(|error| {
                    failed.set(Some(error));
                    ValueRef::Uuid(0.into())
                })
            };
            let order = key.cmp_parts(index, e, a, value);
            if let Some(error) = failed.take() {
                return Err(error);
            }
            if order <= limit {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low)
    }

    /// The bounds of the result of [`Self::search`], from the instants in the directory of the log.
    fn narrowed(&self, key: &SeekKey<'_>, limit: Ordering) -> (u64, u64) {
        // The first entry may lack its separator.
        let log = self.log.as_ref().filter(|_| self.column == TableColumn::Instant);
        let entries = log.and_then(|log| log.entries().get(1..)).unwrap_or_default();
        // The later transactions of the root are on another timeline if this value has branched off before them.
        let stored = self.layers.iter().skip(1).map(|held| held.layer.t_offset).min().unwrap_or(0);
        let entries = &entries[..entries.partition_point(|entry| first_t(entry).0 <= stored)];
        let at = entries.partition_point(|entry| {
            let (e, instant) = (EntityId::of_tx(first_t(entry)).0, ValueRef::Instant(first_instant(entry)));
            key.cmp_parts(self.index, e, self.column.attr().0, || instant) <= limit
        });
        let low = at.checked_sub(1).map_or(0, |before| first_t(&entries[before]).0 + 1);
        let high = entries.get(at).map_or(u64::MAX, |entry| first_t(entry).0);
        (low.clamp(self.at, self.end), high.clamp(self.at, self.end))
    }

    /// The value of `entities[i]`, if that is the transaction of one of the rows. The entities must be ascending, and
    /// are expected to be looked up in turn.
    pub(crate) fn find(&mut self, entities: &[u64], i: usize) -> Result<Option<ValueRef<'static>>> {
        let rows = self.at..self.end;
        let t_of = |i: usize| EntityId(entities[i]).as_t().filter(|t| rows.contains(&t.0));
        let Some(t) = t_of(i) else { return Ok(None) };
        if let Some(log) = self.log.as_ref().filter(|log| t < log.end())
            && self.leaf.as_ref().is_none_or(|leaf| leaf.row_of(t).is_none())
        {
            let leaf = |i: usize| t_of(i).filter(|t| *t < log.end()).map(|t| log.position(t));
            let first_in_leaf = |step| leaf(step).filter(|at| step == i || leaf(step - 1) != Some(*at));
            log.read_ahead(&mut self.lookups, i..entities.len(), first_in_leaf);
        }
        self.value_at(t.0)
    }

    fn value_at(&mut self, t: u64) -> Result<Option<ValueRef<'static>>> {
        let (instant, client_id) =
            match self.layers.iter().rev().find(|held| held.layer.t_offset < t && t <= held.upto) {
                Some(held) => {
                    let row = held.layer.row(t);
                    (row.instant, row.client_id)
                }
                None => {
                    let Some(leaf) = self.leaf_of(t)? else { return Ok(None) };
                    let Some(row) = leaf.row_of(T(t)) else { return Ok(None) };
                    (leaf.instant(row), leaf.client_id(row))
                }
            };
        Ok(match self.column {
            TableColumn::Instant => Some(ValueRef::Instant(instant)),
            TableColumn::ClientId => client_id.map(|id| ValueRef::Uuid(id.into())),
        })
    }

    fn leaf_of(&mut self, t: u64) -> Result<Option<&LogLeaf>> {
        if self.leaf.as_ref().is_none_or(|leaf| leaf.row_of(T(t)).is_none()) {
            let Some(log) = &self.log else { return Ok(None) };
            let row = match &mut self.ahead {
                Some(ahead) => log.next_row(ahead, T(t), T(self.end - 1))?,
                None => log.row(T(t))?,
            };
            self.leaf = row.map(|(leaf, _)| leaf);
        }
        Ok(self.leaf.as_deref())
    }

    pub(crate) fn load(&mut self) -> Result<()> {
        while self.value.is_none() && self.at < self.end {
            self.value = self.value_at(self.at)?;
            if self.value.is_none() {
                self.at += 1;
            }
        }
        Ok(())
    }

    pub(crate) fn head(&self) -> Option<DatomRef<'_>> {
        let t = T(self.at);
        self.value.map(|v| DatomRef { e: EntityId::of_tx(t), a: self.column.attr(), v, t, added: true })
    }

    pub(crate) fn advance(&mut self) {
        self.at += 1;
        self.value = None;
    }

    pub(crate) fn emit(
        &mut self,
        bound: Option<&DatomRef<'_>>,
        columns: Columns,
        batch: &mut PackedBatch,
    ) -> Result<()> {
        while !fill::is_full(batch)
            && let Some(row) = self.head()
        {
            if bound.is_some_and(|bound| self.index.cmp_eav(&row, bound) != Ordering::Less) {
                return Ok(());
            }
            fill::row(batch, columns, &row);
            self.advance();
            self.load()?;
        }
        Ok(())
    }
}

/// A cheap check of the bounds. Client ids are visible only to ranges that specify their attribute.
pub(super) fn may_hold(range: &Range, column: TableColumn, first: u64, last: u64) -> bool {
    let key = |bound: &Bound<Key>| match bound {
        Bound::Included(key) | Bound::Excluded(key) => (key.e, key.a),
        Bound::Unbounded => (None, None),
    };
    let ((e_start, a_start), (e_end, a_end)) = (key(&range.start), key(&range.end));
    let a = column.attr();
    let named = a_start == Some(a) && a_end == Some(a);
    if range.index != Index::Eavt {
        let inside = a_start.is_none_or(|start| start <= a) && a_end.is_none_or(|end| a <= end);
        return inside && (named || column == TableColumn::Instant);
    }
    let t = |t: u64| EntityId::of_tx(T(t));
    let inside = e_start.is_none_or(|start| start <= t(last)) && e_end.is_none_or(|end| t(first) <= end);
    inside && (column == TableColumn::Instant || (named && e_start.is_some() && e_start == e_end))
}
