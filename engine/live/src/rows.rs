//! Encoded rows. They take little memory, keep no segment or database value alive, and are compared as bytes.
//!
//! The rows of a slice form *groups* with ascending keys. A group holds the rows of one entity, or all rows of a result
//! that is not sorted by an entity. Groups do not depend on how a result is sliced, so differences and digests, which
//! are computed from groups, do not either.

mod cell;

use std::cmp::Ordering;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use annals_db::{EntityId, ValueRef};
use annals_edn::Edn;

pub use cell::Cell;

/// The maximum size of the rows of one slice, which leaves room for one more row below 4 GiB.
pub(crate) const MAX_SLICE_BYTES: usize = 1 << 31;

/// The rows of one slice.
#[derive(Debug, Default)]
pub(crate) struct Slice {
    bytes: Vec<u8>,
    /// the end of each row in `bytes`
    row_ends: Vec<u32>,
    /// the key of each group
    keys: Vec<u64>,
    /// the end of each group in `row_ends`
    group_ends: Vec<u32>,
    /// the ascending offsets in `bytes` of the ids that are encoded as longs, and of the longs that are encoded as ids
    retyped: Vec<u32>,
}

/// The rows of a slice that have one key.
#[derive(Clone, Copy)]
pub(crate) struct Group<'a> {
    pub(crate) key: u64,
    slice: &'a Arc<Slice>,
    first: usize,
    end: usize,
}

/// One row of a result. Rows are compared by their encodings.
#[derive(Clone, Copy)]
pub struct Row<'a> {
    slice: &'a Slice,
    start: u32,
    end: u32,
}

/// A list of rows, which share the memory of their results.
#[derive(Clone, Debug, Default)]
pub struct Rows(Vec<(Arc<Slice>, Range<usize>)>);

impl Slice {
    pub(crate) fn push_value(&mut self, value: ValueRef<'_>) {
        cell::put_value(&mut self.bytes, value);
    }

    pub(crate) fn push_result(&mut self, value: ValueRef<'_>) {
        cell::put_result(&mut self.bytes, value, &mut self.retyped);
    }

    pub(crate) fn push_form(&mut self, form: &Edn) {
        cell::put_form(&mut self.bytes, form);
    }

    /// Ends the row of the cells that were just pushed. `key` must not be less than that of the previous row.
    pub(crate) fn end_row(&mut self, key: u64) {
        self.row_ends.push(self.bytes.len() as u32);
        if self.keys.last() == Some(&key) {
            self.group_ends.pop();
        } else {
            self.keys.push(key);
        }
        self.group_ends.push(self.row_ends.len() as u32);
    }

    /// Ends the construction.
    pub(crate) fn shared(mut self) -> Arc<Slice> {
        self.bytes.shrink_to_fit();
        self.row_ends.shrink_to_fit();
        self.keys.shrink_to_fit();
        self.group_ends.shrink_to_fit();
        self.retyped.shrink_to_fit();
        Arc::new(self)
    }

    pub(crate) fn len(&self) -> usize {
        self.row_ends.len()
    }

    /// Its size in memory.
    pub(crate) fn size(&self) -> usize {
        size_of::<Slice>()
            + self.bytes.len()
            + (self.row_ends.len() + self.retyped.len()) * 4
            + self.keys.len() * 12
    }

    pub(crate) fn keys(&self) -> &[u64] {
        &self.keys
    }

    pub(crate) fn groups<'a>(self: &'a Arc<Slice>) -> impl Iterator<Item = Group<'a>> {
        self.keys.iter().enumerate().map(|(at, key)| {
            let Range { start, end } = span(&self.group_ends, at..at + 1);
            Group { key: *key, slice: self, first: start, end }
        })
    }

    fn row(&self, at: usize) -> Row<'_> {
        let Range { start, end } = span(&self.row_ends, at..at + 1);
        Row { slice: self, start: start as u32, end: end as u32 }
    }
}

/// The range that some consecutive `items` occupy, given the end of every item.
fn span(ends: &[u32], items: Range<usize>) -> Range<usize> {
    let start = |item: usize| item.checked_sub(1).map_or(0, |before| ends[before] as usize);
    start(items.start)..start(items.end)
}

impl<'a> Group<'a> {
    pub(crate) fn len(&self) -> usize {
        self.end - self.first
    }

    pub(crate) fn row(&self, at: usize) -> Row<'a> {
        self.slice.row(self.first + at)
    }

    pub(crate) fn bytes(&self) -> &'a [u8] {
        &self.slice.bytes[span(&self.slice.row_ends, self.first..self.end)]
    }

    /// Its term in the digest of a result.
    pub(crate) fn hash(&self) -> u128 {
        hash(self.key, self.bytes())
    }
}

fn hash(key: u64, bytes: &[u8]) -> u128 {
    truncated(blake3::Hasher::new().update(&key.to_le_bytes()).update(bytes).finalize())
}

fn truncated(hash: blake3::Hash) -> u128 {
    u128::from_le_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"))
}

/// The term of one entity in the digest of a scope, which is the wrapping sum of these. `facts` are the idents of its
/// attributes with their values, in index order.
pub fn entity_digest<'a>(e: EntityId, facts: impl Iterator<Item = (&'a str, ValueRef<'a>)>) -> u128 {
    let mut bytes = Vec::with_capacity(256);
    bytes.extend_from_slice(&e.0.to_le_bytes());
    for (ident, value) in facts {
        cell::put_value(&mut bytes, ValueRef::Ref(e));
        cell::put_value(&mut bytes, ValueRef::Keyword(ident));
        cell::put_value(&mut bytes, value);
    }
    truncated(blake3::hash(&bytes))
}

impl<'a> Row<'a> {
    /// The values of the columns. Those of a scope are the entity, the ident of the attribute and the value.
    pub fn cells(self) -> impl Iterator<Item = Cell> + 'a {
        let is_retyped =
            move |rest: &[u8]| self.slice.retyped.binary_search(&(self.end - rest.len() as u32)).is_ok();
        let mut rest = self.bytes();
        std::iter::from_fn(move || (!rest.is_empty()).then(|| cell::take(&mut rest, &is_retyped)))
    }

    /// The size of its encoding, in bytes.
    #[must_use]
    pub fn size(self) -> usize {
        self.bytes().len()
    }

    fn bytes(self) -> &'a [u8] {
        &self.slice.bytes[self.start as usize..self.end as usize]
    }
}

impl PartialEq for Row<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.bytes() == other.bytes()
    }
}

impl Eq for Row<'_> {}

impl PartialOrd for Row<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Row<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.bytes().cmp(other.bytes())
    }
}

impl fmt::Debug for Row<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_tuple("Row").field(&self.bytes()).finish()
    }
}

impl Rows {
    /// Appends `rows` of `group`.
    pub(crate) fn push(&mut self, group: &Group<'_>, rows: Range<usize>) {
        let rows = group.first + rows.start..group.first + rows.end;
        match self.0.last_mut() {
            _ if rows.is_empty() => {}
            Some((slice, last)) if Arc::ptr_eq(slice, group.slice) && last.end == rows.start => {
                last.end = rows.end
            }
            _ => self.0.push((group.slice.clone(), rows)),
        }
    }

    /// Whether there are no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The rows, in order.
    pub fn iter(&self) -> impl Iterator<Item = Row<'_>> {
        self.0.iter().flat_map(|(slice, rows)| rows.clone().map(|at| slice.row(at)))
    }
}

#[cfg(test)]
mod tests {
    use annals_db::Value;

    use super::*;

    /// Two rows, each with `value` alone and in a tuple.
    fn result(value: &Value) -> (Vec<Value>, Arc<Slice>) {
        let tuple = Value::Tuple([None, Some(value.clone()), Some(Value::Long(-1))].into());
        let (cells, mut slice) = (vec![Value::Long(7), value.clone(), tuple], Slice::default());
        for key in 0..2 {
            cells.iter().for_each(|cell| slice.push_result(cell.as_ref()));
            slice.end_row(key);
        }
        (cells, slice.shared())
    }

    #[test]
    fn an_id_and_the_equal_long_are_the_same_result_and_keep_their_types() {
        for id in [0, 1, cell::FIRST_USUAL_ID - 1, cell::FIRST_USUAL_ID, EntityId::MAX.0] {
            let [of_id, of_long] = [Value::Ref(EntityId(id)), Value::Long(id.cast_signed())].map(|value| {
                let (cells, slice) = result(&value);
                // `Debug` shows the types, whatever equality makes of them.
                let expected = format!("{:?}", Vec::from_iter(cells.into_iter().map(Cell::Value)));
                for at in 0..2 {
                    assert_eq!(format!("{:?}", Vec::from_iter(slice.row(at).cells())), expected);
                }
                slice
            });
            assert_eq!(of_id.row(0), of_long.row(1));
            assert!(of_id.groups().map(|group| group.hash()).eq(of_long.groups().map(|group| group.hash())));
        }
    }
}
