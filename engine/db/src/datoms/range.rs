//! The index ranges that scans read, and the batches that they yield.

use std::ops::Bound;

use crate::datoms::column::{Column, drop_rows};
use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::order::Index;
use crate::datoms::packed_column::PackedColumn;
use crate::datoms::value::{Value, ValueType};

/// A prefix of an index's components: in EAVT e, a, v; in AEVT a, e, v; in AVET a, v, e. Components after the first
/// missing one are ignored. As a start, missing components are the least; as an inclusive end, the greatest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Key {
    /// entity
    pub e: Option<EntityId>,
    /// attribute
    pub a: Option<AttrId>,
    /// value
    pub v: Option<Value>,
}

/// A contiguous part of an index, in index order.
#[derive(Clone, Debug)]
pub struct Range {
    /// which index
    pub index: Index,
    /// where it starts
    pub start: Bound<Key>,
    /// where it ends
    pub end: Bound<Key>,
}

impl Range {
    /// The whole index.
    #[must_use]
    pub fn all(index: Index) -> Range {
        Range { index, start: Bound::Unbounded, end: Bound::Unbounded }
    }

    /// The attribute of all datoms in the range, if both bounds specify the same one.
    pub(crate) fn attribute(&self) -> Option<AttrId> {
        self.common(|key| key.a.as_ref()).copied()
    }

    /// The entity that both bounds specify.
    pub(crate) fn entity_of_bounds(&self) -> Option<EntityId> {
        self.common(|key| key.e.as_ref()).copied()
    }

    /// A component that is equal in both bounds.
    pub(crate) fn common<'r, X: PartialEq>(
        &'r self,
        component: impl Fn(&'r Key) -> Option<&'r X>,
    ) -> Option<&'r X> {
        let (Bound::Included(start) | Bound::Excluded(start), Bound::Included(end) | Bound::Excluded(end)) =
            (&self.start, &self.end)
        else {
            return None;
        };
        component(start).filter(|named| component(end) == Some(*named))
    }

    /// Everything under one prefix.
    #[must_use]
    pub fn prefix(index: Index, key: Key) -> Range {
        Range { index, start: Bound::Included(key.clone()), end: Bound::Included(key) }
    }

    /// From a prefix to the end of the index.
    #[must_use]
    pub fn seek(index: Index, key: Key) -> Range {
        Range { index, start: Bound::Included(key), end: Bound::Unbounded }
    }

    /// All datoms of an entity (EAVT).
    #[must_use]
    pub fn entity(e: EntityId) -> Range {
        Range::prefix(Index::Eavt, Key { e: Some(e), ..Key::default() })
    }

    /// The values of one attribute of one entity (EAVT).
    #[must_use]
    pub fn entity_attr(e: EntityId, a: AttrId) -> Range {
        Range::prefix(Index::Eavt, Key { e: Some(e), a: Some(a), v: None })
    }

    /// All datoms of an attribute by entity (AEVT).
    #[must_use]
    pub fn attr(a: AttrId) -> Range {
        Range::prefix(Index::Aevt, Key { a: Some(a), ..Key::default() })
    }

    /// All datoms of an attribute by value (AVET).
    #[must_use]
    pub fn attr_by_value(a: AttrId) -> Range {
        Range::prefix(Index::Avet, Key { a: Some(a), ..Key::default() })
    }

    /// The entities with one value of an attribute (AVET).
    #[must_use]
    pub fn attr_value(a: AttrId, v: Value) -> Range {
        Range::prefix(Index::Avet, Key { e: None, a: Some(a), v: Some(v) })
    }

    /// The datoms of an attribute whose value is between two bounds (AVET).
    #[must_use]
    pub fn attr_values(a: AttrId, start: Bound<Value>, end: Bound<Value>) -> Range {
        let key = |v: Value| Key { e: None, a: Some(a), v: Some(v) };
        let attr = Key { a: Some(a), ..Key::default() };
        let bound = |bound: Bound<Value>| match bound {
            Bound::Included(v) => Bound::Included(key(v)),
            Bound::Excluded(v) => Bound::Excluded(key(v)),
            Bound::Unbounded => Bound::Included(attr.clone()),
        };
        Range { index: Index::Avet, start: bound(start), end: bound(end) }
    }
}

/// The order in which a scan returns the rows of a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// index order
    Forward,
    /// the exact reverse of index order
    Backward,
}

/// Which columns a scan fills; the rest stay empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Columns(u8);

impl Columns {
    /// entities
    pub const E: Columns = Columns(1);
    /// attributes
    pub const A: Columns = Columns(2);
    /// values
    pub const V: Columns = Columns(4);
    /// transactions
    pub const T: Columns = Columns(8);
    /// asserted or retracted
    pub const ADDED: Columns = Columns(16);
    /// all five
    pub const ALL: Columns = Columns(31);
    /// none: only the number of rows counts
    pub const NONE: Columns = Columns(0);

    /// The union of both sets.
    #[must_use]
    pub const fn with(self, other: Columns) -> Columns {
        Columns(self.0 | other.0)
    }

    /// The columns that are not in `other`.
    pub(crate) const fn without(self, other: Columns) -> Columns {
        Columns(self.0 & !other.0)
    }

    /// True if all of `other` are requested.
    #[must_use]
    pub const fn has(self, other: Columns) -> bool {
        self.0 & other.0 == other.0
    }
}

/// The rows of a scan, in columns. Columns that were not requested are empty; `rows` is the row count.
#[derive(Clone, Debug)]
pub struct Batch<V = Column> {
    /// rows in this batch
    pub rows: usize,
    /// entities
    pub e: Vec<u64>,
    /// attributes
    pub a: Vec<u32>,
    /// values
    pub v: V,
    /// transaction numbers
    pub t: Vec<u64>,
    /// asserted or retracted
    pub added: Vec<bool>,
}

/// A batch whose decimals are machine words where they fit.
pub type PackedBatch = Batch<PackedColumn>;

/// The maximum number of rows in one batch of a scan.
pub const BATCH_ROWS: usize = 2048;

impl Batch {
    /// An empty batch for values of `ty`, or of mixed types if `ty` is `None`.
    #[must_use]
    pub fn new(ty: Option<ValueType>) -> Batch {
        Batch::of(Column::of(ty))
    }

    /// Removes all rows, and keeps the type of the value column and the capacity.
    pub fn clear(&mut self) {
        self.as_packed(PackedBatch::drop_all);
    }

    /// Temporarily converts this batch to a packed batch for `fill`.
    #[inline]
    pub(crate) fn as_packed<R>(&mut self, fill: impl FnOnce(&mut PackedBatch) -> R) -> R {
        let mut packed = std::mem::replace(self, Batch::new(None)).map_values(PackedColumn::Plain);
        let filled = fill(&mut packed);
        *self = packed.map_values(PackedColumn::into_column);
        filled
    }
}

impl<V> Batch<V> {
    #[inline]
    fn of(v: V) -> Batch<V> {
        Batch { rows: 0, e: Vec::new(), a: Vec::new(), v, t: Vec::new(), added: Vec::new() }
    }

    /// The same rows with their values in another form.
    #[inline]
    pub fn map_values<W>(self, convert: impl FnOnce(V) -> W) -> Batch<W> {
        let Batch { rows, e, a, v, t, added } = self;
        Batch { rows, e, a, v: convert(v), t, added }
    }
}

impl PackedBatch {
    /// An empty batch for values of `ty`.
    #[must_use]
    pub fn of_type(ty: Option<ValueType>) -> PackedBatch {
        Batch::of(PackedColumn::of(ty))
    }

    /// Removes the rows at the given ascending indexes.
    pub(crate) fn drop_rows(&mut self, dropped: &[u32]) {
        self.rows -= dropped.len();
        drop_rows(&mut self.e, dropped);
        drop_rows(&mut self.a, dropped);
        drop_rows(&mut self.t, dropped);
        drop_rows(&mut self.added, dropped);
        self.v.drop_rows(dropped);
    }

    /// Moves the rows into a new batch, and keeps the type of the value column.
    pub(crate) fn take(&mut self) -> PackedBatch {
        let empty = Batch::of(self.v.gather(&[]));
        std::mem::replace(self, empty)
    }

    /// Reverses the order of the rows.
    pub(crate) fn reverse(&mut self) {
        self.e.reverse();
        self.a.reverse();
        self.t.reverse();
        self.added.reverse();
        let rows: Vec<u32> = (0..self.v.len() as u32).rev().collect();
        self.v = self.v.gather(&rows);
    }

    /// As [`Batch::clear`].
    pub(crate) fn drop_all(&mut self) {
        self.rows = 0;
        self.e.clear();
        self.a.clear();
        self.v.clear();
        self.t.clear();
        self.added.clear();
    }
}

/// The result of a batched lookup: row `i` matches the key at position `input[i]`. Rows are ordered by input, and an
/// input may have any number of rows.
#[derive(Clone, Debug)]
pub struct Probe<V = Column> {
    /// position in the probed keys
    pub input: Vec<u32>,
    /// entities (lookup by value)
    pub e: Vec<u64>,
    /// values (lookup by entity)
    pub v: V,
    /// transaction numbers, if requested
    pub t: Vec<u64>,
}

/// A probe whose decimals are machine words where they fit.
pub type PackedProbe = Probe<PackedColumn>;

impl PackedProbe {
    /// Converts packed decimals to boxed values.
    pub(crate) fn boxed(self) -> Probe {
        Probe { input: self.input, e: self.e, v: self.v.into_column(), t: self.t }
    }

    /// Removes the rows at the given ascending indexes.
    pub(crate) fn drop_rows(&mut self, dropped: &[u32]) {
        drop_rows(&mut self.input, dropped);
        drop_rows(&mut self.e, dropped);
        drop_rows(&mut self.t, dropped);
        self.v.drop_rows(dropped);
    }
}
