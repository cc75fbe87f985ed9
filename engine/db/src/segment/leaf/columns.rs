//! Converts a leaf to dense columns once the number of rows read is about its length.
//!
//! A packed column returns a number in two or three nanoseconds. That is enough for occasional reads, but scans and
//! batched lookups of a frequently read leaf need slices. The columns have the same layout as those of novelty runs, so
//! the same code reads both. They add 20 bytes per row and a copy of the strings.

use std::ops::Range as Rows;
use std::sync::atomic::Ordering;

use super::super::stream::ValueStream;
use super::{Leaf, RowPlaces};
use crate::attribute_columns::{AttributeColumns, AttributeValues, LayerWindow, VisibleRows, Window};
use crate::datoms::order::Index;
use crate::datoms::packed_column::PackedColumn;

/// Columns of all rows of a leaf.
#[derive(Debug)]
pub(crate) struct LeafColumns {
    /// the base that the lines' t values are relative to
    pub(crate) base: u64,
    pub(crate) lines: AttributeColumns,
}

impl LeafColumns {
    /// The lines that are visible in `window`; `covered` means that all are. `None` if none are.
    pub(crate) fn seen(&self, window: &Window, covered: bool) -> Option<VisibleRows<'_>> {
        if covered {
            return Some(VisibleRows { lines: &self.lines, part: None });
        }
        let relative = |t: u64| u32::try_from(t - self.base).unwrap_or(u32::MAX).min(u32::MAX - 1);
        if window.hi < self.base {
            return None;
        }
        let (lo, hi) = (relative(window.lo.max(self.base)), relative(window.hi));
        Some(VisibleRows { lines: &self.lines, part: Some(LayerWindow { lo, hi, read: hi }) })
    }
}

impl Leaf {
    /// The leaf as columns, if it has been read often enough to justify building them; `reading` is the size of this
    /// read. The flag is true only for the call that builds them, which increases the leaf's weight. EAVT has no
    /// columns, because its readers need only one entity.
    pub(crate) fn dense(&self, reading: usize) -> (Option<&LeafColumns>, bool) {
        if let Some(made) = self.dense.get() {
            return (made.as_ref(), false);
        }
        if self.index == Index::Eavt
            || self.heat.fetch_add(reading as u32, Ordering::Relaxed) + (reading as u32) < self.len as u32
        {
            return (None, false);
        }
        let mut grown = false;
        let made = self.dense.get_or_init(|| {
            grown = true;
            self.make_dense()
        });
        (made.as_ref(), grown)
    }

    /// The columns, if they are already built.
    pub(crate) fn ready(&self) -> Option<&LeafColumns> {
        self.dense.get()?.as_ref()
    }

    /// `None` if the leaf's range of t is too wide or its strings are too long.
    fn make_dense(&self) -> Option<LeafColumns> {
        debug_assert!(matches!(self.places, RowPlaces::Runs));
        let rows = || 0..self.len;
        let mut base = u64::MAX;
        self.t.each(&self.payload, rows(), |t| base = base.min(t as u64));
        let relative = |t: i64| u32::try_from(t as u64 - base).ok().filter(|t| *t < u32::MAX);
        let column = |packed: &super::PackedIntegers| {
            let mut column = Vec::with_capacity(self.len);
            packed.each(&self.payload, rows(), |t| column.extend(relative(t)));
            (column.len() == self.len).then(|| column.into_boxed_slice())
        };
        let t = column(&self.t)?;
        let ended = match &self.ended {
            Some(ended) => Some(column(ended)?),
            None => None,
        };
        let mut e = Vec::with_capacity(self.len);
        self.e.each(&self.payload, rows(), |number| e.push(number as u64));
        let mut attributes = Vec::with_capacity(self.attributes.len());
        for (i, stream) in self.attributes.iter().enumerate() {
            let end = self.attributes.get(i + 1).map_or(self.len, |next| next.first_row);
            let at = stream.first_row..end;
            attributes.push(AttributeValues::new(stream.a.0, at.clone(), self.values(&stream.values, at)));
        }
        Some(LeafColumns {
            base,
            lines: AttributeColumns::of_columns(e.into(), t, ended, attributes.into(), self.index),
        })
    }

    fn values(&self, stream: &ValueStream, rows: Rows<usize>) -> PackedColumn {
        stream.dense(&self.payload, rows.len())
    }

    /// Bytes of the columns.
    pub(crate) fn dense_weight(&self) -> usize {
        self.ready().map_or(0, |dense| dense.lines.weight())
    }
}
