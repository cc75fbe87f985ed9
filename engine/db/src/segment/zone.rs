//! Zone maps: the minimum and maximum value of a leaf, which let a bounded scan skip it.
//!
//! They are not stored. A tree records the zone of a leaf when such a scan first reads it, and retains it after the
//! leaf is evicted from the cache.

use std::ops::Bound;

use bigdecimal::ToPrimitive;

use super::leaf::Leaf;
use crate::datoms::column::Column;
use crate::datoms::packed_column::PackedColumn::{Decimals, Plain};
use crate::datoms::range::{Columns, PackedBatch};
use crate::datoms::value::Value;

/// An upper bound on the relative error of converting any number to a double.
const ROUNDING: f64 = 1e-12;

/// A range of numbers or instants, widened slightly to allow for rounding.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Zone {
    instants: bool,
    least: f64,
    greatest: f64,
}

impl Zone {
    /// The zone between two bounds; `None` unless one is a number or an instant.
    pub(crate) fn between(start: &Bound<Value>, end: &Bound<Value>) -> Option<Zone> {
        let place = |bound: &Bound<Value>| {
            let (Bound::Included(value) | Bound::Excluded(value)) = bound else { return None };
            match value {
                Value::Instant(x) => Some((true, *x as f64)),
                Value::Long(x) => Some((false, *x as f64)),
                Value::Double(x) => Some((false, *x)),
                Value::BigDec(x) => Some((false, x.to_f64()?)),
                _ => None,
            }
        };
        let (start, end) = (place(start), place(end));
        let (instants, _) = start.or(end)?;
        let or =
            |place: Option<(bool, f64)>, open| place.filter(|it| it.0 == instants).map_or(open, |it| it.1);
        Some(Zone { instants, least: or(start, f64::NEG_INFINITY), greatest: or(end, f64::INFINITY) })
    }

    /// The zone of a leaf with a single numeric or instant attribute. NaN is within no bounds and is ignored.
    pub(crate) fn of(leaf: &Leaf) -> Option<Zone> {
        let mut attributes = leaf.attributes();
        let (Some(a), None) = (attributes.next(), attributes.next()) else { return None };
        let mut batch = PackedBatch::of_type(leaf.value_type(a));
        leaf.slice_packed(0..leaf.len(), Columns::V, &mut batch);
        Some(match &batch.v {
            Plain(Column::Instant(x)) => Zone::around(true, x.iter().map(|x| *x as f64)),
            Plain(Column::Long(x)) => Zone::around(false, x.iter().map(|x| *x as f64)),
            Plain(Column::Double(x)) => Zone::around(false, x.iter().copied()),
            Decimals(x) => {
                Zone::around(false, x.rows().iter().map(|x| x.digits() as f64 / 10_i64.pow(x.scale()) as f64))
            }
            Plain(_) => return None,
        })
    }

    fn around(instants: bool, values: impl Iterator<Item = f64>) -> Zone {
        let none = (f64::INFINITY, f64::NEG_INFINITY);
        let (least, greatest) = values.fold(none, |(least, greatest), x| (least.min(x), greatest.max(x)));
        Zone {
            instants,
            least: least - least.abs() * ROUNDING,
            greatest: greatest + greatest.abs() * ROUNDING,
        }
    }

    /// True if the zones are disjoint.
    pub(crate) fn misses(&self, other: &Zone) -> bool {
        self.instants == other.instants && (self.greatest < other.least || other.greatest < self.least)
    }
}
