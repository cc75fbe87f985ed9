//! Range boundaries and leaf separators, and how they compare with rows.

use std::cmp::Ordering;
use std::ops::Bound;

use super::boundary::Boundary;
use crate::Result;
use crate::datoms::codec::{Reader, damaged, put_value};
use crate::datoms::datom::DatomRef;
use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::order::Index;
use crate::datoms::range::{Key, Range};
use crate::datoms::value::{Value, ValueRef};
use crate::varint::put_varint;

/// The components of an index, in its order, up to the first that is missing.
pub(crate) type SeparatorParts<'a> = [Option<SeparatorPart<'a>>; 3];

/// One component. Only components at the same position of an index are compared.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SeparatorPart<'a> {
    E(u64),
    A(u32),
    V(ValueRef<'a>),
    /// the last component of an edge: a value in all its scales
    AnyScale(ValueRef<'a>),
}

impl SeparatorPart<'_> {
    fn cmp(&self, other: &SeparatorPart<'_>) -> Ordering {
        match (self, other) {
            (SeparatorPart::E(x), SeparatorPart::E(y)) => x.cmp(y),
            (SeparatorPart::A(x), SeparatorPart::A(y)) => x.cmp(y),
            (SeparatorPart::V(x), SeparatorPart::V(y)) => x.cmp_index(y),
            (SeparatorPart::V(x), SeparatorPart::AnyScale(y)) => x.cmp_class(y),
            _ => unreachable!("the same place in an index holds the same component"),
        }
    }
}

/// `e`, `a` and `v` in the order of `index`.
pub(crate) fn parts<'a>(
    index: Index,
    e: Option<u64>,
    a: Option<u32>,
    v: Option<ValueRef<'a>>,
) -> SeparatorParts<'a> {
    let (e, a, v) = (e.map(SeparatorPart::E), a.map(SeparatorPart::A), v.map(SeparatorPart::V));
    match index {
        Index::Eavt => [e, a, v],
        Index::Aevt => [a, e, v],
        Index::Avet => [a, v, e],
    }
}

pub(crate) fn depth(parts: &SeparatorParts<'_>) -> usize {
    parts.iter().take_while(|part| part.is_some()).count()
}

/// Compares the components that both have.
pub(crate) fn cmp_common(x: &SeparatorParts<'_>, y: &SeparatorParts<'_>) -> Ordering {
    for (x, y) in x.iter().zip(y) {
        let (Some(x), Some(y)) = (x, y) else { return Ordering::Equal };
        match x.cmp(y) {
            Ordering::Equal => {}
            order => return order,
        }
    }
    Ordering::Equal
}

/// A position between rows: before all rows with the key's prefix or, if `after` is set, after them. A value that
/// ends the prefix stands for all identical values, whatever the scale of their decimals.
#[derive(Clone, Debug)]
pub struct Edge<'a> {
    /// the prefix
    pub key: &'a Key,
    /// after the rows that have the prefix
    pub after: bool,
}

impl<'a> Edge<'a> {
    /// The two ends of a range; `None` where it is unbounded.
    #[must_use]
    pub fn of(range: &'a Range) -> (Option<Edge<'a>>, Option<Edge<'a>>) {
        let start = match &range.start {
            Bound::Included(key) => Some(Edge { key, after: false }),
            Bound::Excluded(key) => Some(Edge { key, after: true }),
            Bound::Unbounded => None,
        };
        let end = match &range.end {
            Bound::Included(key) => Some(Edge { key, after: true }),
            Bound::Excluded(key) => Some(Edge { key, after: false }),
            Bound::Unbounded => None,
        };
        (start, end)
    }

    #[inline]
    pub(crate) fn boundary(&self, index: Index) -> Boundary<'a> {
        let Key { e, a, v } = self.key;
        let v = v.as_ref().map(Value::as_ref);
        Boundary { index, e: e.map(|e| e.0), a: a.map(|a| a.0), v, after: self.after }
    }
}

/// The separator before a leaf: a prefix of components that is greater than every row of the previous leaf and not
/// greater than any row of this one. An empty prefix is the start of the index.
#[derive(Clone, Debug, Default)]
pub struct Sep {
    /// entity
    pub(crate) e: Option<EntityId>,
    /// attribute
    pub(crate) a: Option<AttrId>,
    /// value, possibly truncated
    pub(crate) v: Option<Value>,
    /// the previous leaf ends with rows of the same `[e a v]` (history trees only)
    pub(crate) shared: bool,
}

impl Sep {
    pub(crate) fn parts(&self, index: Index) -> SeparatorParts<'_> {
        parts(index, self.e.map(|e| e.0), self.a.map(|a| a.0), self.v.as_ref().map(Value::as_ref))
    }

    /// True for the start of the index.
    pub(crate) fn is_start(&self) -> bool {
        self.e.is_none() && self.a.is_none() && self.v.is_none()
    }

    /// True if the row belongs after this separator.
    pub(crate) fn admits(&self, index: Index, row: &DatomRef<'_>) -> bool {
        let own = self.parts(index);
        let row = parts(index, Some(row.e.0), Some(row.a.0), Some(row.v));
        match cmp_common(&own, &row) {
            Ordering::Equal => !self.shared,
            order => order == Ordering::Less,
        }
    }

    /// True if its value may have been derived from the value of `row`.
    pub(crate) fn may_be_of(&self, row: &DatomRef<'_>) -> bool {
        self.v.as_ref().is_some_and(|v| match (v.as_ref(), &row.v) {
            (ValueRef::String(cut), ValueRef::String(whole)) => whole.starts_with(cut),
            (v, whole) => v.cmp_index(whole).is_eq(),
        })
    }

    /// The shortest separator between two adjacent rows.
    pub(crate) fn between(index: Index, left: &DatomRef<'_>, right: &DatomRef<'_>) -> Sep {
        let shared = index.cmp_eav(left, right) == Ordering::Equal;
        let mut sep = Sep { e: Some(right.e), a: Some(right.a), v: None, shared };
        if shared {
            sep.v = Some(right.v.to_value());
            return sep;
        }
        let (e, a) = (left.e == right.e, left.a == right.a);
        match index {
            Index::Eavt if !e => sep.a = None,
            Index::Aevt if !a => sep.e = None,
            Index::Avet if !a => sep.e = None,
            Index::Eavt | Index::Aevt if !(e && a) => {}
            Index::Eavt | Index::Aevt => sep.v = Some(cut(&left.v, &right.v)),
            Index::Avet if left.v.cmp_index(&right.v).is_eq() => sep.v = Some(right.v.to_value()),
            Index::Avet => {
                sep.v = Some(cut(&left.v, &right.v));
                sep.e = None;
            }
        }
        sep
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        let flags = u8::from(self.e.is_some())
            | u8::from(self.a.is_some()) << 1
            | u8::from(self.v.is_some()) << 2
            | u8::from(self.shared) << 3;
        out.push(flags);
        if let Some(e) = self.e {
            put_varint(out, e.0);
        }
        if let Some(a) = self.a {
            put_varint(out, u64::from(a.0));
        }
        if let Some(v) = &self.v {
            put_value(out, v.as_ref());
        }
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Sep> {
        let flags = reader.u8()?;
        if flags > 15 {
            return Err(damaged("unknown separator flags"));
        }
        let e = (flags & 1 != 0).then(|| reader.varint().map(EntityId)).transpose()?;
        let a = match flags & 2 != 0 {
            true => Some(AttrId(
                u32::try_from(reader.varint()?).map_err(|_| damaged("attribute id is out of range"))?,
            )),
            false => None,
        };
        let v = (flags & 4 != 0).then(|| reader.value()).transpose()?;
        Ok(Sep { e, a, v, shared: flags & 8 != 0 })
    }
}

/// The shortest value greater than `left` and not greater than `right`. Only strings are truncated.
fn cut(left: &ValueRef<'_>, right: &ValueRef<'_>) -> Value {
    let (ValueRef::String(left), ValueRef::String(whole)) = (left, right) else { return right.to_value() };
    let common = left.bytes().zip(whole.bytes()).take_while(|(x, y)| x == y).count();
    let end = (common + 1..whole.len()).find(|&end| whole.is_char_boundary(end)).unwrap_or(whole.len());
    Value::String(whole[..end].into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::datoms::id::T;

    fn row(e: u64, a: u32, v: ValueRef<'_>) -> DatomRef<'_> {
        DatomRef { e: EntityId(e), a: AttrId(a), v, t: T(1), added: true }
    }

    #[test]
    fn borders_are_as_short_as_they_can_be() {
        let (x, y) = (row(1, 5, ValueRef::String("aaab")), row(2, 5, ValueRef::String("aacz")));
        let eavt = Sep::between(Index::Eavt, &x, &y);
        assert_eq!((eavt.e, eavt.a, eavt.v), (Some(EntityId(2)), None, None));
        let avet = Sep::between(Index::Avet, &x, &y);
        assert_eq!((avet.e, avet.a, avet.v), (None, Some(AttrId(5)), Some(Value::String("aac".into()))));
        let same = Sep::between(Index::Eavt, &x, &x);
        assert!(same.shared && !same.admits(Index::Eavt, &x));
    }

    #[test]
    fn a_border_admits_its_right_row_only() {
        let rows = [
            row(1, 5, ValueRef::String("é")),
            row(1, 5, ValueRef::String("éa")),
            row(1, 6, ValueRef::String("")),
            row(2, 5, ValueRef::Long(5)),
        ];
        for pair in rows.windows(2) {
            let sep = Sep::between(Index::Eavt, &pair[0], &pair[1]);
            assert!(sep.admits(Index::Eavt, &pair[1]) && !sep.admits(Index::Eavt, &pair[0]));
        }
    }
}
