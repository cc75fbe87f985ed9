//! A position between the rows of an index, in the borrowed form in which trees and leaves search for it.

use std::cmp::Ordering;

use super::sep::{Sep, SeparatorPart, SeparatorParts, cmp_common, depth, parts};
use crate::datoms::column::head;
use crate::datoms::order::Index;
use crate::datoms::value::{Value, ValueRef};

const SIGN: u64 = 1 << 63;

/// The position before or after all rows with a prefix. A value that ends the prefix stands for all identical values,
/// whatever the scale of their decimals.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Boundary<'a> {
    pub(crate) index: Index,
    pub(crate) e: Option<u64>,
    pub(crate) a: Option<u32>,
    pub(crate) v: Option<ValueRef<'a>>,
    pub(crate) after: bool,
}

impl<'a> Boundary<'a> {
    /// The position of a separator.
    pub(crate) fn of_separator(index: Index, sep: &'a Sep) -> Boundary<'a> {
        let v = sep.v.as_ref().map(Value::as_ref);
        Boundary { index, e: sep.e.map(|e| e.0), a: sep.a.map(|a| a.0), v, after: false }
    }

    /// The position after the rows with the same prefix.
    #[inline]
    pub(crate) fn end(self) -> Boundary<'a> {
        Boundary { after: true, ..self }
    }

    /// True if no component follows the value.
    pub(crate) fn ignores_scale(&self) -> bool {
        self.index != Index::Avet || self.e.is_none()
    }

    /// Abbreviates the first two components. If the sort keys of two positions differ, the positions compare the same
    /// way.
    #[inline(always)]
    pub(crate) fn sort_key(&self) -> u128 {
        const SECOND_BITS: u32 = 72;
        let (first, second, bits) = match self.index {
            Index::Eavt => (self.e, self.a.map(u128::from), u64::BITS),
            Index::Aevt => (self.a.map(u64::from), self.e.map(u128::from), SECOND_BITS),
            Index::Avet => (self.a.map(u64::from), self.v.as_ref().map(value_key), SECOND_BITS),
        };
        let missing = if self.after { u128::MAX } else { 0 };
        first.map_or(missing, |first| {
            u128::from(first) << bits | second.unwrap_or(missing >> (u128::BITS - bits))
        })
    }

    /// True if every row of the leaves before `sep` sorts before this position.
    pub(crate) fn is_at_or_after(&self, sep: &Sep) -> bool {
        let (own, other) = (self.parts(), sep.parts(self.index));
        match cmp_common(&other, &own) {
            Ordering::Equal if self.after => true,
            Ordering::Equal => {
                let (last, shorter) = (depth(&own), depth(&other));
                // The previous leaf may end with the same value in a smaller scale.
                let scaled = || matches!(own[..last].last(), Some(Some(SeparatorPart::AnyScale(_))));
                !sep.shared && (shorter < last || (shorter == last && !scaled()))
            }
            order => order.is_lt(),
        }
    }

    /// True if rows after `sep` can sort before this position.
    pub(crate) fn is_after(&self, sep: &Sep) -> bool {
        let (own, other) = (self.parts(), sep.parts(self.index));
        match cmp_common(&other, &own) {
            Ordering::Equal => self.after || depth(&other) < depth(&own),
            order => order.is_lt(),
        }
    }

    fn parts(&self) -> SeparatorParts<'a> {
        let mut parts = parts(self.index, self.e, self.a, self.v);
        if let Some(v) = self.v.filter(|v| v.has_scale() && self.ignores_scale()) {
            parts[if self.index == Index::Avet { 1 } else { 2 }] = Some(SeparatorPart::AnyScale(v));
        }
        parts
    }
}

/// The rank of the value's type, then 64 bits that preserve the order within the type.
#[inline(always)]
fn value_key(v: &ValueRef<'_>) -> u128 {
    let word = match *v {
        ValueRef::Boolean(x) => x.into(),
        ValueRef::Long(x) | ValueRef::Instant(x) => x as u64 ^ SIGN,
        ValueRef::Ref(x) => x.0.min(!SIGN) ^ SIGN,
        ValueRef::Double(x) if x.is_sign_negative() => !x.to_bits(),
        ValueRef::Double(x) => x.to_bits() ^ SIGN,
        ValueRef::Uuid(x) => (x.bits() >> 64) as u64,
        ValueRef::String(x) | ValueRef::Uri(x) => head(x.as_bytes()),
        ValueRef::Bytes(x) => head(x),
        _ => 0,
    };
    u128::from(v.value_type().rank()) << 64 | u128::from(word)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::segment::testing::any_value;

    proptest! {
        #[test]
        fn sort_keys_preserve_the_order_of_values(mut values in prop::collection::vec(any_value(), 2..40)) {
            values.sort_by(Value::cmp_index);
            prop_assert!(values.iter().map(|v| value_key(&v.as_ref())).is_sorted());
        }
    }
}
