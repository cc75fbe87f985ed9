//! The first 64 bits of a value in index order. A prefix is not conclusive, but avoids most full comparisons.

use crate::datoms::order::Index;
use crate::datoms::value::{ValueRef, ValueType};

/// The leading components of a datom as two integers, whose order is consistent with that of `index`.
#[inline]
pub(crate) fn datom_prefix<'v>(index: Index, e: u64, a: u32, v: impl FnOnce() -> ValueRef<'v>) -> (u64, u64) {
    match index {
        Index::Eavt => (e, a.into()),
        Index::Aevt => (a.into(), e),
        Index::Avet => (a.into(), order_prefix(&v())),
    }
}

/// An order-preserving prefix: `x < y` in index order implies `order_prefix(x) <= order_prefix(y)`, and identical
/// values have the same prefix. Four bits of type rank, then the leading 60 bits of the value.
#[inline]
pub(crate) fn order_prefix(v: &ValueRef<'_>) -> u64 {
    let bits = match v {
        ValueRef::Boolean(x) => u64::from(*x) << 63,
        ValueRef::Long(x) | ValueRef::Instant(x) => integer(*x),
        ValueRef::Ref(e) => integer(e.0 as i64),
        ValueRef::Float(x) => order_bits(f64::from(*x)),
        ValueRef::Double(x) => order_bits(*x),
        ValueRef::Uuid(x) => (x.bits() >> 64) as u64,
        ValueRef::String(x) | ValueRef::Uri(x) => leading(x.as_bytes()),
        ValueRef::Bytes(x) => leading(x),
        ValueRef::Keyword(x) | ValueRef::Symbol(x) => name(x),
        ValueRef::Tuple(slots) => {
            slots.first().and_then(Option::as_ref).map_or(0, |x| first_slot(&x.as_ref()))
        }
        ValueRef::BigInt(_) | ValueRef::BigDec(_) => 0,
    };
    (u64::from(v.value_type().rank()) << 60) | (bits >> 4)
}

/// Leading bits that are exact for integers of up to 58 bits, so that small neighbors differ. Larger ones lose six bits.
fn integer(x: i64) -> u64 {
    let exact = x.clamp(-(1 << 58), 1 << 58);
    ((exact + ((x - exact) >> 6) + (1 << 59)) as u64) << 4
}

/// The prefix of a tuple's first slot in 60 leading bits. Those of entity ids and other small natural numbers differ.
fn first_slot(v: &ValueRef<'_>) -> u64 {
    let above_zero = order_prefix(v).saturating_sub(order_prefix(&ValueRef::Long(0)));
    above_zero.min((1 << 58) + (above_zero >> 5)) << 4
}

/// Bits of a double that compare as IEEE total order does.
fn order_bits(x: f64) -> u64 {
    let bits = x.to_bits();
    if bits >> 63 == 1 { !bits } else { bits | 1 << 63 }
}

fn leading(bytes: &[u8]) -> u64 {
    let mut head = [0; 8];
    let n = bytes.len().min(8);
    head[..n].copy_from_slice(&bytes[..n]);
    u64::from_be_bytes(head)
}

/// Names without a namespace sort first. For the others only the namespace is used, because a slash sorts differently
/// from the end of a namespace.
fn name(text: &str) -> u64 {
    match text.find('/') {
        Some(at) if at > 0 => 1 << 63 | leading(&text.as_bytes()[..at]) >> 1,
        _ => leading(text.as_bytes()) >> 1,
    }
}

const _: () = assert!((ValueType::Tuple as u8) < 16, "the rank has four bits");

#[cfg(test)]
mod tests {
    use super::*;
    use crate::datoms::id::EntityId;

    #[test]
    fn prefixes_ascend_with_the_values() {
        let values = [
            ValueRef::Boolean(false),
            ValueRef::Boolean(true),
            ValueRef::Long(i64::MIN),
            ValueRef::Long(-1),
            ValueRef::Ref(EntityId(0)),
            ValueRef::Long(1),
            ValueRef::Ref(EntityId::MAX),
            ValueRef::Long(i64::MAX),
            ValueRef::Float(-1.5),
            ValueRef::Float(-0.0),
            ValueRef::Float(0.0),
            ValueRef::Double(f64::NEG_INFINITY),
            ValueRef::Double(-0.0),
            ValueRef::Double(0.0),
            ValueRef::Double(1e-300),
            ValueRef::Double(f64::NAN),
            ValueRef::Instant(-1),
            ValueRef::Uuid(0.into()),
            ValueRef::Uuid(u128::MAX.into()),
            ValueRef::Keyword(""),
            ValueRef::Keyword("z"),
            ValueRef::Keyword("a/z"),
            ValueRef::Keyword("a-b/c"),
            ValueRef::Keyword("aa/a"),
            ValueRef::Symbol("z"),
            ValueRef::Symbol("a/z"),
            ValueRef::Symbol("aa/a"),
            ValueRef::String(""),
            ValueRef::String("\0"),
            ValueRef::String("abcdefgh"),
            ValueRef::String("abcdefghi"),
            ValueRef::String("ü"),
            ValueRef::Bytes(&[255]),
        ];
        let tuples = [None]
            .into_iter()
            .chain(values.iter().map(|first| Some(first.to_value())))
            .map(|first| [first, None]);
        let tuples: Vec<_> = tuples.collect();
        let values: Vec<_> =
            values.into_iter().chain(tuples.iter().map(|slots| ValueRef::Tuple(slots))).collect();
        for pair in values.windows(2) {
            assert!(pair[0].cmp_index(&pair[1]).is_le(), "{pair:?}");
            assert!(order_prefix(&pair[0]) <= order_prefix(&pair[1]), "{pair:?}");
        }
        assert_eq!(order_prefix(&ValueRef::Long(7)), order_prefix(&ValueRef::Ref(EntityId(7))));
    }

    #[test]
    fn small_integers_have_distinct_prefixes() {
        const EDGE: i64 = 1 << 58;
        let ascending = [i64::MIN, -EDGE - 64, -EDGE, -1, 0, 1, EDGE - 1, EDGE, EDGE + 64, i64::MAX];
        assert!(ascending.map(|x| order_prefix(&ValueRef::Long(x))).is_sorted_by(|x, y| x < y));
    }
}
