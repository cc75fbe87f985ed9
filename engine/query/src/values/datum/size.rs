//! Estimates the memory that values occupy. Collections and columns are sampled, so a long one costs no more than a
//! short one.

use std::sync::Arc;

use annals_db::{Column, Value};

use super::{Datum, DatumColumn};

/// The number of elements of a collection or column that are examined.
const SAMPLES: usize = 8;
/// A computed value that is larger than this is shared between rows. A typed column would copy it for each row.
const LARGE_BYTES: usize = 1024;

/// How to count an allocation that several values refer to.
#[derive(Clone, Copy)]
pub(crate) enum Sharing {
    /// Each value counts its part. This is the memory that they hold.
    Divided,
    /// Each value counts all of it. This is the memory that they need when they are encoded.
    Copied,
}

impl Datum {
    /// The approximate number of bytes that an unshared copy of this value would allocate.
    #[must_use]
    pub fn heap_bytes(&self) -> usize {
        Sharing::Copied.of_datum(self)
    }

    /// Whether the value must be shared between rows instead of being copied.
    pub(crate) fn is_large(&self) -> bool {
        self.heap_bytes() > LARGE_BYTES
    }
}

impl DatumColumn {
    /// Like [`DatumColumn::from_data`], but the column is untyped if a value is large.
    pub(crate) fn from_computed(items: Vec<Datum>) -> DatumColumn {
        if items.iter().any(Datum::is_large) {
            DatumColumn::Any(items)
        } else {
            DatumColumn::from_data(items)
        }
    }

    /// The approximate bytes that the values allocate outside the column. Strings in a segment count only if copied.
    pub(crate) fn heap_bytes(&self, sharing: Sharing) -> usize {
        match (self, sharing) {
            (DatumColumn::Any(items), _) => sampled(items, |item| sharing.of_datum(item)),
            (DatumColumn::Stored(Column::Mixed(values)), _) => {
                sampled(values, |value| sharing.of_value(value))
            }
            (DatumColumn::Stored(column), Sharing::Copied) => column.text_bytes(),
            (DatumColumn::Stored(Column::String(texts) | Column::Keyword(texts)), _) => texts.own_bytes(),
            (DatumColumn::Stored(_), _) => 0,
        }
    }

    /// The approximate size of the strings that are in segments. They stay in memory after the cache evicts them.
    pub(crate) fn pinned_bytes(&self) -> usize {
        let DatumColumn::Stored(Column::String(texts)) = self else { return 0 };
        sampled_rows(texts.len(), |row| texts.place(row).map_or(0, |[_, _, len]| len as usize))
    }
}

impl Sharing {
    fn of_datum(self, datum: &Datum) -> usize {
        match datum {
            Datum::Value(value) => self.of_value(value),
            Datum::Vector(items) | Datum::Set(items) => self.of_items(items, |item| self.of_datum(item)),
            Datum::Map(entries) => {
                self.of_items(entries, |(key, value)| self.of_datum(key) + self.of_datum(value))
            }
            Datum::Nil | Datum::Char(_) | Datum::Regex(_) | Datum::Entity(_) | Datum::Failed => 0,
        }
    }

    fn of_value(self, value: &Value) -> usize {
        match value {
            Value::String(text) | Value::Uri(text) => self.part(text, text.len()),
            Value::Keyword(name) => self.part(name.shared(), name.as_str().len()),
            Value::Symbol(name) => self.part(name.shared(), name.as_str().len()),
            Value::Bytes(bytes) => self.part(bytes, bytes.len()),
            Value::BigInt(n) => self.part(n, (n.bits() / 8) as usize),
            Value::BigDec(n) => self.part(n, (n.as_bigint_and_scale().0.bits() / 8) as usize),
            Value::Tuple(slots) => {
                self.of_items(slots, |slot| slot.as_ref().map_or(0, |slot| self.of_value(slot)))
            }
            _ => 0,
        }
    }

    fn of_items<T>(self, items: &Arc<[T]>, of_item: impl Fn(&T) -> usize) -> usize {
        self.part(items, size_of_val::<[T]>(items).saturating_add(sampled(items, of_item)))
    }

    fn part<T: ?Sized>(self, shared: &Arc<T>, bytes: usize) -> usize {
        match self {
            Sharing::Divided => bytes / Arc::strong_count(shared),
            Sharing::Copied => bytes,
        }
    }
}

fn sampled<T>(items: &[T], bytes: impl Fn(&T) -> usize) -> usize {
    sampled_rows(items.len(), |row| bytes(&items[row]))
}

/// The sum of `bytes` over all rows, extrapolated from evenly spaced ones.
fn sampled_rows(rows: usize, bytes: impl Fn(usize) -> usize) -> usize {
    if rows <= SAMPLES {
        return (0..rows).map(bytes).sum();
    }
    let sum: usize = (0..SAMPLES).map(|at| bytes(at * (rows - 1) / (SAMPLES - 1))).sum();
    sum.saturating_mul(rows) / SAMPLES
}
