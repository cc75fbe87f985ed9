//! Typed columns of values, which scans produce and the query engine processes. Values are boxed per row only if the
//! rows have mixed types.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use rustc_hash::FxHashMap;

use crate::datoms::gallop::seek;
use crate::datoms::id::EntityId;
use crate::datoms::value::{Value, ValueRef, ValueType};

/// A column of strings: slices of shared buffers (of a resident segment or a sorted run) or of the column's own buffer.
#[derive(Clone, Debug, Default)]
pub struct TextColumn {
    buffers: Vec<SharedBytes>,
    own: String,
    views: Vec<TextView>,
}

/// A buffer that several columns share.
#[derive(Clone, Debug)]
enum SharedBytes {
    /// UTF-8 only within the ranges of views; validated when read as a string
    Bytes(Arc<[u8]>),
    /// entirely valid UTF-8
    Text(Arc<str>),
}

impl SharedBytes {
    #[inline]
    fn bytes(&self) -> &[u8] {
        match self {
            SharedBytes::Bytes(bytes) => bytes,
            SharedBytes::Text(text) => text.as_bytes(),
        }
    }

    fn is(&self, other: &SharedBytes) -> bool {
        match (self, other) {
            (SharedBytes::Bytes(x), SharedBytes::Bytes(y)) => Arc::ptr_eq(x, y),
            (SharedBytes::Text(x), SharedBytes::Text(y)) => Arc::ptr_eq(x, y),
            _ => false,
        }
    }
}

/// The location of one string. `buffer` 0 is the column's own buffer, and `n` is the n-th shared buffer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TextView {
    pub(crate) buffer: u32,
    pub(crate) start: u32,
    pub(crate) len: u32,
}

impl TextView {
    #[inline]
    fn range(self) -> std::ops::Range<usize> {
        self.start as usize..(self.start + self.len) as usize
    }
}

/// The first eight bytes of a string as an order-preserving integer: if two differ, the strings compare the same way.
pub(crate) fn head(text: &[u8]) -> u64 {
    let mut head = [0u8; 8];
    let len = text.len().min(8);
    head[..len].copy_from_slice(&text[..len]);
    u64::from_be_bytes(head)
}

impl TextColumn {
    /// The number of rows.
    #[inline]
    #[must_use]
    pub fn len(&self) -> usize {
        self.views.len()
    }

    /// True if there are no rows.
    #[inline]
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.views.is_empty()
    }

    /// A column that stores each distinct string once, in a buffer that derived columns share; `None` if they do not
    /// fit.
    pub(crate) fn interned<'t>(texts: impl Iterator<Item = &'t str>) -> Option<TextColumn> {
        let mut known: FxHashMap<&str, TextView> = FxHashMap::default();
        let (mut text, mut views) = (String::new(), Vec::new());
        for one in texts {
            let fresh = || TextView { buffer: 1, start: text.len() as u32, len: one.len() as u32 };
            let view = *known.entry(one).or_insert_with(fresh);
            if view.start as usize == text.len() {
                text.push_str(one);
                u32::try_from(text.len()).ok()?;
            }
            views.push(view);
        }
        Some(TextColumn { buffers: vec![SharedBytes::Text(text.into())], own: String::new(), views })
    }

    /// Registers `text` unless it is the last buffer, and returns its number and the views to append to.
    #[inline]
    pub(crate) fn share_text(&mut self, text: &Arc<str>) -> (u32, &mut Vec<TextView>) {
        if !matches!(self.buffers.last(), Some(SharedBytes::Text(last)) if Arc::ptr_eq(last, text)) {
            self.buffers.push(SharedBytes::Text(text.clone()));
        }
        (self.buffers.len() as u32, &mut self.views)
    }

    fn weight(&self) -> usize {
        let shared: usize = self.buffers.iter().map(|buffer| buffer.bytes().len()).sum();
        self.views.len() * size_of::<TextView>() + self.own.len() + shared
    }

    /// The string in row `i`. O(1), or O(len) for a buffer of bytes, which is validated.
    #[inline]
    #[must_use]
    pub fn get(&self, i: usize) -> &str {
        let view = self.views[i];
        match view.buffer.checked_sub(1).map(|at| &self.buffers[at as usize]) {
            None => &self.own[view.range()],
            Some(SharedBytes::Text(text)) => &text[view.range()],
            Some(SharedBytes::Bytes(bytes)) => {
                std::str::from_utf8(&bytes[view.range()]).expect("only text is shared")
            }
        }
    }

    /// The bytes of row `i`. O(1).
    #[inline]
    #[must_use]
    pub fn bytes(&self, i: usize) -> &[u8] {
        let view = self.views[i];
        match view.buffer {
            0 => &self.own.as_bytes()[view.range()],
            n => &self.buffers[n as usize - 1].bytes()[view.range()],
        }
    }

    /// The [`head`] of row `i`. O(1).
    #[inline]
    #[must_use]
    pub fn head(&self, i: usize) -> u64 {
        head(self.bytes(i))
    }

    /// The location of row `i` in the shared buffers. Rows of one column with equal locations have equal strings.
    /// `None` if the string is in the column's own buffer. O(1).
    #[inline]
    #[must_use]
    pub fn place(&self, i: usize) -> Option<[u32; 3]> {
        let TextView { buffer, start, len } = self.views[i];
        (buffer > 0).then_some([buffer, start, len])
    }

    /// The size of the column's own buffer, in bytes.
    #[must_use]
    pub fn own_bytes(&self) -> usize {
        self.own.len()
    }

    /// Copies `text` into the column.
    #[inline]
    pub fn push(&mut self, text: &str) {
        let view = TextView { buffer: 0, start: self.own.len() as u32, len: text.len() as u32 };
        self.own.push_str(text);
        self.views.push(view);
    }

    /// Registers `buffer` and returns its number for [`TextColumn::push_shared`]. Every range that is pushed must be
    /// valid UTF-8.
    pub fn share(&mut self, buffer: &Arc<[u8]>) -> u32 {
        self.share_buffer(&SharedBytes::Bytes(buffer.clone()))
    }

    fn share_buffer(&mut self, buffer: &SharedBytes) -> u32 {
        let known = self.buffers.iter().rposition(|held| held.is(buffer));
        let at = known.unwrap_or_else(|| {
            self.buffers.push(buffer.clone());
            self.buffers.len() - 1
        });
        at as u32 + 1
    }

    /// Appends a view of a shared buffer without copying.
    pub fn push_shared(&mut self, buffer: u32, start: u32, len: u32) {
        self.views.push(TextView { buffer, start, len });
    }

    /// Appends rows of `other`; shares the buffers it has. O(rows + the bytes that `other` owns).
    pub fn extend(&mut self, other: &TextColumn, rows: impl Iterator<Item = usize>) {
        if let [buffer] = other.buffers.as_slice()
            && other.own.is_empty()
        {
            let buffer = self.share_buffer(buffer);
            self.views.extend(rows.map(|row| TextView { buffer, ..other.views[row] }));
            return;
        }
        // Maps each buffer of `other` to its index in this column, assigned on first use.
        let mut known = vec![0; other.buffers.len()];
        for row in rows {
            let view = other.views[row];
            let Some(buffer) = view.buffer.checked_sub(1).map(|at| at as usize) else {
                self.push(other.get(row));
                continue;
            };
            if known[buffer] == 0 {
                known[buffer] = self.share_buffer(&other.buffers[buffer]);
            }
            self.views.push(TextView { buffer: known[buffer], ..view });
        }
    }

    /// Removes all rows and shared buffers, and keeps the capacity.
    pub fn clear(&mut self) {
        self.buffers.clear();
        self.own.clear();
        self.views.clear();
    }

    /// Copies the given rows, in that order. Buffers are shared, and owned strings are copied.
    /// O(rows + their owned bytes).
    #[must_use]
    pub fn gather(&self, rows: &[u32]) -> TextColumn {
        let mut picked = TextColumn {
            buffers: self.buffers.clone(),
            own: String::new(),
            views: Vec::with_capacity(rows.len()),
        };
        if self.own.is_empty() {
            picked.views.extend(rows.iter().map(|&row| self.views[row as usize]));
            return picked;
        }
        for &row in rows {
            let view = self.views[row as usize];
            match view.buffer {
                0 => picked.push(&self.own[view.range()]),
                _ => picked.views.push(view),
            }
        }
        picked
    }
}

/// A column of values of one type, or mixed.
#[derive(Clone, Debug)]
pub enum Column {
    /// booleans
    Boolean(Vec<bool>),
    /// longs
    Long(Vec<i64>),
    /// entity ids and refs
    Ref(Vec<u64>),
    /// doubles
    Double(Vec<f64>),
    /// instants, milliseconds
    Instant(Vec<i64>),
    /// uuids
    Uuid(Vec<u128>),
    /// keywords, without colons
    Keyword(TextColumn),
    /// strings
    String(TextColumn),
    /// every other type, and rows of several types
    Mixed(Vec<Value>),
}

impl Column {
    /// An empty column for values of `ty`, or for values of any type if `ty` is `None`.
    #[must_use]
    pub fn of(ty: impl Into<Option<ValueType>>) -> Column {
        let Some(ty) = ty.into() else { return Column::Mixed(Vec::new()) };
        match ty {
            ValueType::Boolean => Column::Boolean(Vec::new()),
            ValueType::Long => Column::Long(Vec::new()),
            ValueType::Ref => Column::Ref(Vec::new()),
            ValueType::Double => Column::Double(Vec::new()),
            ValueType::Instant => Column::Instant(Vec::new()),
            ValueType::Uuid => Column::Uuid(Vec::new()),
            ValueType::Keyword => Column::Keyword(TextColumn::default()),
            ValueType::String => Column::String(TextColumn::default()),
            _ => Column::Mixed(Vec::new()),
        }
    }

    /// The first row at or after `from` whose value is `>= v` (`> v` with `past`). Values must be sorted. O(log n).
    pub(crate) fn border(&self, from: usize, v: &ValueRef<'_>, past: bool) -> usize {
        let passes = |order: Ordering| order.is_lt() || (past && order.is_eq());
        let rows = from..self.len();
        match (self, v) {
            (Column::Long(x), ValueRef::Long(y)) | (Column::Instant(x), ValueRef::Instant(y)) => {
                seek(rows, |row| passes(x[row].cmp(y)))
            }
            (Column::Ref(x), ValueRef::Ref(y)) => seek(rows, |row| passes(x[row].cmp(&y.0))),
            _ => seek(rows, |row| passes(self.get(row).cmp_class(v))),
        }
    }

    /// True for types that have a specialized column.
    pub(crate) fn is_typed(ty: ValueType) -> bool {
        use ValueType::{Boolean, Double, Instant, Keyword, Long, Ref, String, Uuid};
        matches!(ty, Boolean | Long | Ref | Double | Instant | Uuid | Keyword | String)
    }

    /// The number of rows.
    #[inline]
    #[must_use]
    pub fn len(&self) -> usize {
        match self {
            Column::Boolean(x) => x.len(),
            Column::Long(x) | Column::Instant(x) => x.len(),
            Column::Ref(x) => x.len(),
            Column::Double(x) => x.len(),
            Column::Uuid(x) => x.len(),
            Column::Keyword(x) | Column::String(x) => x.len(),
            Column::Mixed(x) => x.len(),
        }
    }

    /// True if there are no rows.
    #[inline]
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Approximate memory use in bytes, including string buffers.
    pub(crate) fn weight(&self) -> usize {
        match self {
            Column::Boolean(x) => x.len(),
            Column::Long(_) | Column::Instant(_) | Column::Ref(_) | Column::Double(_) => self.len() * 8,
            Column::Uuid(x) => x.len() * 16,
            Column::Keyword(x) | Column::String(x) => x.weight(),
            // Big numbers and tuples own additional heap memory; an estimate is enough for the cache.
            Column::Mixed(x) => x.len() * 64,
        }
    }

    /// Row `i`, borrowed. O(1).
    #[inline]
    #[must_use]
    pub fn get(&self, i: usize) -> ValueRef<'_> {
        match self {
            Column::Boolean(x) => ValueRef::Boolean(x[i]),
            Column::Long(x) => ValueRef::Long(x[i]),
            Column::Ref(x) => ValueRef::Ref(EntityId(x[i])),
            Column::Double(x) => ValueRef::Double(x[i]),
            Column::Instant(x) => ValueRef::Instant(x[i]),
            Column::Uuid(x) => ValueRef::Uuid(x[i].into()),
            Column::Keyword(x) => ValueRef::Keyword(x.get(i)),
            Column::String(x) => ValueRef::String(x.get(i)),
            Column::Mixed(x) => x[i].as_ref(),
        }
    }

    /// Appends a value; a value of another type turns the column into a mixed one (O(n), once).
    pub fn push(&mut self, value: ValueRef<'_>) {
        // Checked first: the `match` below moves the value, whereas this case reads it in place.
        if let Column::Mixed(values) = self {
            return values.push(value.to_value());
        }
        match (&mut *self, value) {
            (Column::Boolean(x), ValueRef::Boolean(v)) => x.push(v),
            (Column::Long(x), ValueRef::Long(v)) | (Column::Instant(x), ValueRef::Instant(v)) => x.push(v),
            (Column::Ref(x), ValueRef::Ref(v)) => x.push(v.0),
            (Column::Double(x), ValueRef::Double(v)) => x.push(v),
            (Column::Uuid(x), ValueRef::Uuid(v)) => x.push(v.bits()),
            (Column::Keyword(x), ValueRef::Keyword(v)) | (Column::String(x), ValueRef::String(v)) => {
                x.push(v)
            }
            (_, v) => {
                let mut mixed: Vec<Value> = (0..self.len()).map(|i| self.get(i).to_value()).collect();
                mixed.push(v.to_value());
                *self = Column::Mixed(mixed);
            }
        }
    }

    /// An empty column of the same type.
    #[must_use]
    pub fn fresh(&self) -> Column {
        match self {
            Column::Boolean(_) => Column::Boolean(Vec::new()),
            Column::Long(_) => Column::Long(Vec::new()),
            Column::Ref(_) => Column::Ref(Vec::new()),
            Column::Double(_) => Column::Double(Vec::new()),
            Column::Instant(_) => Column::Instant(Vec::new()),
            Column::Uuid(_) => Column::Uuid(Vec::new()),
            Column::Keyword(_) => Column::Keyword(TextColumn::default()),
            Column::String(_) => Column::String(TextColumn::default()),
            Column::Mixed(_) => Column::Mixed(Vec::new()),
        }
    }

    /// Appends rows `rows` of `from`, slice by slice where the types agree.
    pub fn extend_range(&mut self, from: &Column, rows: Range<usize>) {
        match (&mut *self, from) {
            (Column::Boolean(to), Column::Boolean(from)) => to.extend_from_slice(&from[rows]),
            (Column::Long(to), Column::Long(from)) | (Column::Instant(to), Column::Instant(from)) => {
                to.extend_from_slice(&from[rows]);
            }
            (Column::Ref(to), Column::Ref(from)) => to.extend_from_slice(&from[rows]),
            (Column::Double(to), Column::Double(from)) => to.extend_from_slice(&from[rows]),
            (Column::Uuid(to), Column::Uuid(from)) => to.extend_from_slice(&from[rows]),
            (Column::Keyword(to), Column::Keyword(from)) | (Column::String(to), Column::String(from)) => {
                to.extend(from, rows);
            }
            (Column::Mixed(to), Column::Mixed(from)) => to.extend_from_slice(&from[rows]),
            (to, from) => rows.for_each(|row| to.push(from.get(row))),
        }
    }

    /// Appends the rows of `rows`, in that order.
    pub fn extend_rows(&mut self, from: &Column, rows: &[u32]) {
        fn extend<T: Clone>(to: &mut Vec<T>, from: &[T], rows: &[u32]) {
            to.extend(rows.iter().map(|&row| from[row as usize].clone()));
        }
        match (&mut *self, from) {
            (Column::Boolean(to), Column::Boolean(from)) => extend(to, from, rows),
            (Column::Long(to), Column::Long(from)) | (Column::Instant(to), Column::Instant(from)) => {
                extend(to, from, rows);
            }
            (Column::Ref(to), Column::Ref(from)) => extend(to, from, rows),
            (Column::Double(to), Column::Double(from)) => extend(to, from, rows),
            (Column::Uuid(to), Column::Uuid(from)) => extend(to, from, rows),
            (Column::Keyword(to), Column::Keyword(from)) | (Column::String(to), Column::String(from)) => {
                to.extend(from, rows.iter().map(|&row| row as usize));
            }
            (Column::Mixed(to), Column::Mixed(from)) => extend(to, from, rows),
            (to, from) => rows.iter().for_each(|&row| to.push(from.get(row as usize))),
        }
    }

    /// The total size of its strings in bytes, counted once per row.
    #[must_use]
    pub fn text_bytes(&self) -> usize {
        match self {
            Column::Keyword(texts) | Column::String(texts) => {
                texts.views.iter().map(|view| view.len as usize).sum()
            }
            _ => 0,
        }
    }

    /// The same rows with their strings in one buffer; `None` if they do not fit.
    pub(crate) fn compact(self) -> Option<Column> {
        let whole = |texts: &TextColumn| TextColumn::interned((0..texts.len()).map(|row| texts.get(row)));
        Some(match self {
            Column::Keyword(texts) => Column::Keyword(whole(&texts)?),
            Column::String(texts) => Column::String(whole(&texts)?),
            other => other,
        })
    }

    /// Compares row `i` with row `j` of `other` in index order.
    pub(crate) fn cmp_rows(&self, i: usize, other: &Column, j: usize) -> std::cmp::Ordering {
        match (self, other) {
            (Column::Long(x), Column::Long(y)) | (Column::Instant(x), Column::Instant(y)) => x[i].cmp(&y[j]),
            (Column::Ref(x), Column::Ref(y)) => x[i].cmp(&y[j]),
            (Column::Uuid(x), Column::Uuid(y)) => x[i].cmp(&y[j]),
            (x, y) => x.get(i).cmp_index(&y.get(j)),
        }
    }

    /// Reserves capacity for `more` rows, so that a column of known length is not reallocated as it grows.
    pub fn reserve(&mut self, more: usize) {
        match self {
            Column::Boolean(x) => x.reserve(more),
            Column::Long(x) | Column::Instant(x) => x.reserve(more),
            Column::Ref(x) => x.reserve(more),
            Column::Double(x) => x.reserve(more),
            Column::Uuid(x) => x.reserve(more),
            Column::Keyword(x) | Column::String(x) => {
                // Assume that further strings have the same average length as the owned ones.
                x.own.reserve(x.own.len().saturating_mul(more) / x.len().max(1));
                x.views.reserve(more);
            }
            Column::Mixed(x) => x.reserve(more),
        }
    }

    /// True if `more` rows can be appended without reallocating.
    #[must_use]
    pub fn has_room(&self, more: usize) -> bool {
        let capacity = match self {
            Column::Boolean(x) => x.capacity(),
            Column::Long(x) | Column::Instant(x) => x.capacity(),
            Column::Ref(x) => x.capacity(),
            Column::Double(x) => x.capacity(),
            Column::Uuid(x) => x.capacity(),
            Column::Keyword(x) | Column::String(x) => x.views.capacity(),
            Column::Mixed(x) => x.capacity(),
        };
        capacity - self.len() >= more
    }

    /// Removes the rows at the given ascending indexes.
    pub(crate) fn drop_rows(&mut self, dropped: &[u32]) {
        match self {
            Column::Boolean(x) => drop_rows(x, dropped),
            Column::Long(x) | Column::Instant(x) => drop_rows(x, dropped),
            Column::Ref(x) => drop_rows(x, dropped),
            Column::Double(x) => drop_rows(x, dropped),
            Column::Uuid(x) => drop_rows(x, dropped),
            Column::Keyword(x) | Column::String(x) => drop_rows(&mut x.views, dropped),
            Column::Mixed(x) => {
                let (mut rows, mut dropped) = (0.., dropped.iter().peekable());
                x.retain(|_| rows.next().and_then(|row| dropped.next_if(|next| **next == row)).is_none());
            }
        }
    }

    /// Removes all rows, and keeps the type and the capacity.
    pub fn clear(&mut self) {
        match self {
            Column::Boolean(x) => x.clear(),
            Column::Long(x) | Column::Instant(x) => x.clear(),
            Column::Ref(x) => x.clear(),
            Column::Double(x) => x.clear(),
            Column::Uuid(x) => x.clear(),
            Column::Keyword(x) | Column::String(x) => x.clear(),
            Column::Mixed(x) => x.clear(),
        }
    }

    /// The rows of `rows`, in that order.
    #[must_use]
    pub fn gather(&self, rows: &[u32]) -> Column {
        fn pick<T: Clone>(from: &[T], rows: &[u32]) -> Vec<T> {
            rows.iter().map(|&row| from[row as usize].clone()).collect()
        }
        match self {
            Column::Boolean(x) => Column::Boolean(pick(x, rows)),
            Column::Long(x) => Column::Long(pick(x, rows)),
            Column::Ref(x) => Column::Ref(pick(x, rows)),
            Column::Double(x) => Column::Double(pick(x, rows)),
            Column::Instant(x) => Column::Instant(pick(x, rows)),
            Column::Uuid(x) => Column::Uuid(pick(x, rows)),
            Column::Keyword(x) => Column::Keyword(x.gather(rows)),
            Column::String(x) => Column::String(x.gather(rows)),
            Column::Mixed(x) => Column::Mixed(pick(x, rows)),
        }
    }
}

/// Removes the rows at the given ascending indexes, moving the rest as slices. An empty column is left unchanged.
pub(crate) fn drop_rows<T: Copy>(column: &mut Vec<T>, dropped: &[u32]) {
    if column.is_empty() {
        return;
    }
    for (before, row) in dropped.iter().enumerate() {
        let end = dropped.get(before + 1).map_or(column.len(), |next| *next as usize);
        column.copy_within(*row as usize + 1..end, *row as usize - before);
    }
    column.truncate(column.len() - dropped.len());
}
