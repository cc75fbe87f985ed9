//! Encodes rows as a leaf, see [`super::leaf`] for the bytes.

use super::inner::Span;
use super::leaf::Leaf;
use super::packed::{PADDING, put_packed};
use super::stream::put_stream;
use crate::datoms::datom::DatomRef;
use crate::datoms::decimal::digit_count;
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::order::Index;
use crate::datoms::value::{Value, ValueRef};

/// A row to be written to a leaf. `ended` is used only in history leaves.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeafRow<'a> {
    /// entity
    pub(crate) e: u64,
    /// attribute
    pub(crate) a: u32,
    /// value
    pub(crate) v: ValueRef<'a>,
    /// t added
    pub(crate) t: u64,
    /// t ended
    pub(crate) ended: u64,
}

/// A row that owns its value.
#[derive(Clone, Debug)]
pub(crate) struct OwnedRow {
    pub(crate) e: u64,
    pub(crate) a: AttrId,
    pub(crate) v: Value,
    pub(crate) t: u64,
    pub(crate) ended: u64,
}

impl LeafRow<'_> {
    pub(crate) fn datom(&self) -> DatomRef<'_> {
        DatomRef { e: EntityId(self.e), a: AttrId(self.a), v: self.v, t: T(self.t), added: true }
    }
}

impl OwnedRow {
    /// Row `at` of a leaf.
    #[inline]
    pub(crate) fn of(leaf: &Leaf, at: usize) -> OwnedRow {
        let ended = leaf.ended(at).map_or(0, |t| t.0);
        OwnedRow { e: leaf.e(at).0, a: leaf.a(at), v: leaf.value(at), t: leaf.t(at).0, ended }
    }

    #[inline]
    pub(crate) fn datom(&self) -> DatomRef<'_> {
        DatomRef { e: EntityId(self.e), a: self.a, v: self.v.as_ref(), t: T(self.t), added: true }
    }

    #[inline]
    pub(crate) fn row(&self) -> LeafRow<'_> {
        LeafRow { e: self.e, a: self.a.0, v: self.v.as_ref(), t: self.t, ended: self.ended }
    }
}

/// The payload of a leaf of `rows`, which are in index order and at most [`super::MAX_LEAF_ROWS`].
pub(crate) fn encode_leaf(index: Index, history: bool, rows: &[LeafRow<'_>]) -> Vec<u8> {
    debug_assert!(rows.len() <= super::MAX_LEAF_ROWS);
    let mut attributes: Vec<u32> = Vec::new();
    for run in rows.chunk_by(|x, y| x.a == y.a) {
        if let Err(at) = attributes.binary_search(&run[0].a) {
            attributes.insert(at, run[0].a);
        }
    }
    let streams = streams(&attributes, rows);
    let mut out = Vec::with_capacity(rows.len() * 16);
    out.extend_from_slice(&(rows.len() as u32).to_le_bytes());
    out.push(Index::ALL.iter().position(|&x| x == index).expect("every index is listed") as u8);
    out.push(u8::from(history));
    out.extend_from_slice(&(attributes.len() as u16).to_le_bytes());
    for (a, values) in attributes.iter().zip(&streams) {
        out.extend_from_slice(&a.to_le_bytes());
        out.extend_from_slice(&(values.len() as u32).to_le_bytes());
    }
    put_column(&mut out, rows, |row| row.e);
    put_column(&mut out, rows, |row| row.t);
    if history {
        put_column(&mut out, rows, |row| row.ended);
    }
    if index == Index::Eavt && attributes.len() > 1 {
        put_column(&mut out, rows, |row| code(&attributes, row.a) as u64);
    }
    streams.iter().for_each(|values| put_stream(&mut out, values));
    out.extend_from_slice(&[0; PADDING]);
    out
}

fn code(attributes: &[u32], a: u32) -> usize {
    attributes.binary_search(&a).expect("every attribute of the rows is listed")
}

fn put_column(out: &mut Vec<u8>, rows: &[LeafRow<'_>], field: impl Fn(&LeafRow<'_>) -> u64) {
    put_packed(out, &rows.iter().map(|row| field(row) as i64).collect::<Vec<_>>());
}

fn streams<'a>(attributes: &[u32], rows: &[LeafRow<'a>]) -> Vec<Vec<ValueRef<'a>>> {
    let mut streams = vec![Vec::new(); attributes.len()];
    for run in rows.chunk_by(|x, y| x.a == y.a) {
        streams[code(attributes, run[0].a)].extend(run.iter().map(|row| row.v));
    }
    streams
}

/// The t bounds of rows.
pub(crate) fn span(rows: &[LeafRow<'_>], history: bool) -> Span {
    let mut span = Span::EMPTY;
    for row in rows {
        span.add(row.t, if history { row.ended } else { 0 });
    }
    span
}

/// A row's weight toward the size limit of a leaf, in bytes: 16 plus the length of its value, and at least 32.
#[inline]
pub(crate) fn weight(v: &ValueRef<'_>) -> usize {
    let len = match v {
        ValueRef::Keyword(x) | ValueRef::Symbol(x) | ValueRef::String(x) | ValueRef::Uri(x) => x.len(),
        ValueRef::Bytes(x) => x.len(),
        ValueRef::BigInt(x) => x.bits() as usize / 8,
        ValueRef::BigDec(x) => digit_count(x) as usize,
        ValueRef::Tuple(slots) => tuple_weight(slots),
        _ => 0,
    };
    (16 + len).max(32)
}

fn tuple_weight(slots: &[Option<Value>]) -> usize {
    slots.iter().flatten().map(|slot| weight(&slot.as_ref())).sum()
}
