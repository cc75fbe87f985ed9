//! A leaf: up to 8,192 datoms of one index, as columns. The columns stay packed in memory. Each supports `get` in
//! O(1), and the integers by which the rows are sorted get a small index after a few searches.
//!
//! ```text
//! 4  rows
//! 1  index: 0 EAVT, 1 AEVT, 2 AVET
//! 1  flags: 1 history (there is a column of t ended)
//! 2  attributes in the leaf
//!    for each attribute, ascending: 4 attribute, 4 rows
//!    packed e (rows); packed t (rows); with history packed t ended (rows)
//!    EAVT with two attributes or more: packed attribute codes (rows)
//!    for each attribute: the stream of its values in row order
//! 8  zero
//! ```
//!
//! In AEVT and AVET the rows of an attribute are contiguous, so the directory serves as the attribute column.

mod batches;
mod search;

use std::ops::Range as Rows;
use std::sync::OnceLock;

use smallvec::SmallVec;

use super::key_index::LazyKeyIndex;
use super::packed::{PADDING, PackedIntegers};
use super::stream::ValueStream;
use super::texts::check_codes;
use crate::Result;
use crate::datoms::codec::{Reader, damaged};
use crate::datoms::datom::DatomRef;
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::order::Index;
use crate::datoms::value::{Value, ValueRef, ValueType};

/// The maximum number of rows in a leaf.
pub const MAX_LEAF_ROWS: usize = 8192;
/// The number of leaves that a lookup loads at a time.
pub(crate) const LEAF_GROUP: usize = 16;

/// Rows of one index, column-wise.
#[derive(Debug)]
pub struct Leaf {
    index: Index,
    len: usize,
    e: PackedIntegers,
    t: PackedIntegers,
    ended: Option<PackedIntegers>,
    /// The attributes, ascending. The position of an attribute is its code.
    ids: SmallVec<AttrId, 4>,
    /// by code
    attributes: SmallVec<AttrStream, 1>,
    places: RowPlaces,
    /// in EAVT: the index of the entities
    entities: LazyKeyIndex,
    /// the weight without the key indexes and the streams of decimals, which can grow
    fixed_weight: usize,
    observer: OnceLock<GrowthObserver>,
}

/// The values of one attribute.
#[derive(Debug)]
struct AttrStream {
    /// its rows, in leaves whose attributes are contiguous
    rows: Rows<u32>,
    values: ValueStream,
    /// the index of its entities in AEVT, and of its values in AVET if they are integers
    keys: LazyKeyIndex,
}

/// Maps a row to its attribute and its position in the attribute's stream.
#[derive(Debug)]
enum RowPlaces {
    /// the leaf has one attribute
    One,
    /// each attribute's rows are contiguous, and are found through the directory
    Runs,
    /// per row: the attribute code and the position in its stream, computed once at load
    Scattered { codes: PackedIntegers, positions: Box<[u16]> },
}

/// Called when the weight of a leaf has increased.
struct GrowthObserver(Box<dyn Fn() + Send + Sync + std::panic::RefUnwindSafe + std::panic::UnwindSafe>);

impl std::fmt::Debug for GrowthObserver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("GrowthObserver")
    }
}

impl AttrStream {
    #[inline]
    fn rows(&self) -> Rows<usize> {
        self.rows.start as usize..self.rows.end as usize
    }

    fn holds_decimals(&self) -> bool {
        matches!(self.values, ValueStream::Decimals(_))
    }
}

impl Leaf {
    /// The number of rows.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    /// True if it has no rows. A tree never contains such a leaf.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The index it belongs to.
    #[must_use]
    pub fn index(&self) -> Index {
        self.index
    }

    /// True when its rows are closed intervals.
    #[must_use]
    pub fn is_history(&self) -> bool {
        self.ended.is_some()
    }

    /// The entity of row `i`. O(1).
    #[inline]
    #[must_use]
    pub fn e(&self, i: usize) -> EntityId {
        debug_assert!(i < self.len);
        EntityId(self.e.get(i) as u64)
    }

    /// The attribute of row `i`. O(1) in EAVT, O(log attributes) in the others.
    #[inline]
    #[must_use]
    pub fn a(&self, i: usize) -> AttrId {
        self.ids[self.place(i).0]
    }

    /// The value of row `i`. O(1) after finding the attribute. Borrowing a decimal increases the leaf's weight.
    #[inline]
    #[must_use]
    pub fn v(&self, i: usize) -> ValueRef<'_> {
        let (code, position) = self.place(i);
        self.attributes[code].values.get(position, || self.report_growth())
    }

    /// The value of row `i`, owned. The leaf's weight does not change.
    pub(crate) fn value(&self, i: usize) -> Value {
        let (code, position) = self.place(i);
        self.attributes[code].values.value(position)
    }

    /// The transaction that added row `i`. O(1).
    #[inline]
    #[must_use]
    pub fn t(&self, i: usize) -> T {
        T(self.t.get(i) as u64)
    }

    /// The transaction that ended row `i`; `None` in a current tree. O(1).
    #[inline]
    #[must_use]
    pub fn ended(&self, i: usize) -> Option<T> {
        self.ended.as_ref().map(|ended| T(ended.get(i) as u64))
    }

    /// Row `i` as an assertion. Borrowing a decimal increases the leaf's weight.
    #[must_use]
    pub fn row(&self, i: usize) -> DatomRef<'_> {
        DatomRef { e: self.e(i), a: self.a(i), v: self.v(i), t: self.t(i), added: true }
    }

    /// As [`Leaf::row`], but a decimal is kept in `boxed`, which must not have been used for another row.
    pub(crate) fn row_in<'a>(&'a self, i: usize, boxed: &'a OnceLock<Value>) -> DatomRef<'a> {
        let (code, position) = self.place(i);
        let v = match &self.attributes[code].values {
            ValueStream::Decimals(decimals) => {
                boxed.get_or_init(|| decimals.get(position).to_value()).as_ref()
            }
            values => values.get(position, || ()),
        };
        DatomRef { e: self.e(i), a: self.ids[code], v, t: self.t(i), added: true }
    }

    /// The attributes of the leaf, ascending.
    pub fn attributes(&self) -> impl Iterator<Item = AttrId> + '_ {
        self.ids.iter().copied()
    }

    /// The value type of `a`, which determines the column type of a batch; `None` if `a` is absent or has mixed types.
    #[must_use]
    pub fn value_type(&self, a: AttrId) -> Option<ValueType> {
        self.stream(a)?.values.value_type()
    }

    /// The attribute code of row `i`, and its position in the attribute's stream.
    #[inline]
    fn place(&self, i: usize) -> (usize, usize) {
        match &self.places {
            RowPlaces::One => (0, i),
            RowPlaces::Runs => {
                let code = self.attributes.partition_point(|stream| stream.rows().end <= i);
                (code, i - self.attributes[code].rows().start)
            }
            RowPlaces::Scattered { codes, positions } => (codes.get(i) as usize, usize::from(positions[i])),
        }
    }

    /// The approximate current size in memory, in bytes. It grows as keys are looked up and decimals are borrowed.
    #[must_use]
    pub fn weight(&self) -> usize {
        let indexes = self.attributes.iter().map(|stream| stream.keys.heap_bytes());
        self.column_weight() + self.entities.heap_bytes() + indexes.sum::<usize>()
    }

    /// The weight without the key indexes.
    pub(crate) fn column_weight(&self) -> usize {
        let decimals = self.attributes.iter().filter(|stream| stream.holds_decimals());
        self.fixed_weight + decimals.map(|stream| stream.values.heap_bytes()).sum::<usize>()
    }

    /// Registers a function that is called whenever [`Leaf::weight`] has increased. Only the first one is kept.
    pub fn on_growth(&self, observer: impl Fn() + Send + Sync + 'static) {
        let observer = std::panic::AssertUnwindSafe(observer);
        self.observer.get_or_init(|| GrowthObserver(Box::new(move || (*observer)())));
    }

    #[cold]
    fn report_growth(&self) {
        if let Some(GrowthObserver(observer)) = self.observer.get() {
            observer();
        }
    }

    fn measure_fixed_weight(&self) -> usize {
        let stream = |stream: &AttrStream| {
            let values = if stream.holds_decimals() { 0 } else { stream.values.heap_bytes() };
            size_of::<AttrStream>() + values
        };
        let places = match &self.places {
            RowPlaces::One | RowPlaces::Runs => 0,
            RowPlaces::Scattered { codes, positions } => codes.heap_bytes() + size_of_val(&**positions),
        };
        let ended = self.ended.as_ref().map_or(0, PackedIntegers::heap_bytes);
        let columns = self.e.heap_bytes() + self.t.heap_bytes() + ended;
        size_of::<Leaf>() + columns + places + self.attributes.iter().map(stream).sum::<usize>()
    }

    /// Reads a leaf from its payload.
    pub(crate) fn read(payload: &[u8]) -> Result<Leaf> {
        let mut reader = Reader::new(payload);
        let len = reader.u32()? as usize;
        let index = *Index::ALL.get(usize::from(reader.u8()?)).ok_or_else(|| damaged("unknown index"))?;
        let flags = reader.u8()?;
        let attribute_count = usize::from(reader.u16()?);
        if len > MAX_LEAF_ROWS || flags > 1 || (attribute_count == 0) != (len == 0) {
            return Err(damaged("invalid leaf header"));
        }
        let directory = read_directory(&mut reader, attribute_count, len)?;
        let e = PackedIntegers::read(&mut reader, len)?;
        let t = PackedIntegers::read(&mut reader, len)?;
        let ended = (flags & 1 != 0).then(|| PackedIntegers::read(&mut reader, len)).transpose()?;
        let places = match (index, directory.len()) {
            (_, 1) => RowPlaces::One,
            (Index::Eavt, 2..) => read_places(&mut reader, &directory, len)?,
            _ => RowPlaces::Runs,
        };
        let attributes = read_streams(&mut reader, &directory)?;
        if reader.left() != PADDING {
            return Err(damaged("trailing bytes after the columns of a leaf"));
        }
        let ids = directory.iter().map(|(a, _)| *a).collect();
        let entities = LazyKeyIndex::default();
        let observer = OnceLock::new();
        let leaf =
            Leaf { index, len, e, t, ended, ids, attributes, places, entities, fixed_weight: 0, observer };
        Ok(Leaf { fixed_weight: leaf.measure_fixed_weight(), ..leaf })
    }
}

fn read_streams(reader: &mut Reader<'_>, directory: &[(AttrId, usize)]) -> Result<SmallVec<AttrStream, 1>> {
    let (mut streams, mut first) = (SmallVec::with_capacity(directory.len()), 0);
    for &(_, len) in directory {
        let values = ValueStream::read(reader, len)?;
        let keys = LazyKeyIndex::default();
        streams.push(AttrStream { rows: first as u32..(first + len) as u32, values, keys });
        first += len;
    }
    Ok(streams)
}

fn read_directory(reader: &mut Reader<'_>, count: usize, len: usize) -> Result<Vec<(AttrId, usize)>> {
    let mut directory: Vec<(AttrId, usize)> = Vec::with_capacity(count.min(reader.left() / 8));
    let mut total = 0;
    for _ in 0..count {
        let (a, rows) = (AttrId(reader.u32()?), reader.u32()? as usize);
        if rows == 0 || rows > len || directory.last().is_some_and(|last| last.0 >= a) {
            return Err(damaged("leaf attributes are out of order"));
        }
        total += rows;
        directory.push((a, rows));
    }
    if total == len {
        Ok(directory)
    } else {
        Err(damaged("attribute row counts do not match the leaf header"))
    }
}

fn read_places(reader: &mut Reader<'_>, directory: &[(AttrId, usize)], len: usize) -> Result<RowPlaces> {
    let codes = PackedIntegers::read(reader, len)?;
    check_codes(&codes, len, directory.len())?;
    let mut seen = vec![0_u16; directory.len()];
    let mut positions = Vec::with_capacity(len);
    codes.chunks(0..len, |codes| {
        positions.extend(codes.iter().map(|code| {
            let next = &mut seen[*code as usize];
            std::mem::replace(next, *next + 1)
        }));
    });
    let agrees = seen.iter().zip(directory).all(|(seen, (_, rows))| usize::from(*seen) == *rows);
    match agrees {
        true => Ok(RowPlaces::Scattered { codes, positions: positions.into() }),
        false => Err(damaged("attribute codes do not match the row counts of the leaf")),
    }
}

#[cfg(test)]
mod tests;
