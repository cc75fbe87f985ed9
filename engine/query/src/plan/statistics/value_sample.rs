//! Estimates the value distribution of an attribute from a sample. This provides selectivity for attributes that are
//! not in AVET, and the skew toward frequent values.

use std::cmp::Ordering;
use std::ops::Bound;

use annals_db::{AttrId, CompactSort, Db, Value};

use crate::values::datum::Datum;

/// The default selectivity of a range if there are no statistics.
const UNKNOWN_PART: f64 = 0.3;

/// The minimum selectivity of a range: values are not uniform, and newer ones may be outside the indexed range.
const LEAST_PART: f64 = 0.002;

/// A sample of an attribute's values, and the number of datoms that it represents.
#[derive(Debug)]
pub(crate) struct ValueSample {
    /// ascending
    sample: Vec<Value>,
    /// the sample comes from a few leaves, so it misses most ranges of values that grow with the entity id
    clustered: bool,
    datoms: f64,
    distinct: f64,
    datoms_per_shared_value: f64,
}

impl ValueSample {
    /// Builds the estimates from a `sample` of `datoms` datoms. A sample of novelty is evenly spaced. For one of trees,
    /// their statistics give the number of `distinct` values.
    pub(crate) fn new(mut sample: Vec<Value>, datoms: f64, distinct: Option<u64>) -> ValueSample {
        sample.compact().sort_unstable_by(Value::cmp_index);
        let (mut met, mut once, mut twice, mut pairs) = (0.0, 0.0, 0.0, 0.0);
        for same in sample.chunk_by(|x, y| x.cmp_index(y).is_eq()) {
            met += 1.0;
            once += f64::from(u8::from(same.len() == 1));
            twice += f64::from(u8::from(same.len() == 2));
            pairs += (same.len() * (same.len() - 1)) as f64;
        }
        let n = sample.len() as f64;
        let clustered = distinct.is_some();
        let distinct = match distinct {
            Some(distinct) => distinct as f64,
            None if n >= datoms => met,
            // The Chao estimator: infer the number of unseen values from those seen once and twice.
            None => met + once * (once - 1.0) / (2.0 * (twice + 1.0)),
        };
        let distinct = distinct.clamp(1.0, datoms.max(1.0));
        let datoms_per_shared_value = (datoms * pairs / (n * (n - 1.0)).max(1.0)).max(datoms / distinct);
        ValueSample { sample, clustered, datoms, distinct, datoms_per_shared_value }
    }

    /// The estimated memory of the sample.
    pub(crate) fn bytes(&self) -> usize {
        self.sample.iter().map(|value| size_of::<Value>() + Datum::Value(value.clone()).heap_bytes()).sum()
    }

    /// The number of datoms when the sample was taken.
    pub(crate) fn datoms(&self) -> f64 {
        self.datoms
    }

    /// The estimated number of distinct values, at least one.
    pub(crate) fn distinct(&self) -> f64 {
        self.distinct
    }

    /// The estimated number of datoms that have the value of a random datom. With skew, this exceeds the average.
    pub(crate) fn datoms_per_shared_value(&self) -> f64 {
        self.datoms_per_shared_value
    }

    /// The average number of datoms per value.
    pub(crate) fn average(&self) -> f64 {
        self.datoms / self.distinct
    }

    /// The estimated number of datoms with this value.
    pub(crate) fn equal(&self, value: &Value) -> f64 {
        let n = self.sample.len() as f64;
        let met = self.before(value, Ordering::is_le) - self.before(value, Ordering::is_lt);
        match met > 1 || (n > 0.0 && n >= self.datoms) {
            true => met as f64 * self.datoms / n,
            false => self.average().min(self.datoms / n.max(1.0)),
        }
    }

    /// As [`ValueSample::between`] for a sample of trees, using the minimum and maximum in the index.
    pub(crate) fn between_in_index(
        &self,
        db: &Db,
        a: AttrId,
        start: &Bound<Value>,
        end: &Bound<Value>,
    ) -> Option<f64> {
        let [start, end] = [start, end].map(|bound| match bound {
            Bound::Included(value) | Bound::Excluded(value) => Some(value),
            Bound::Unbounded => None,
        });
        let part = db.part_between(a, start, end).filter(|_| self.clustered)?;
        Some((self.datoms * part.max(LEAST_PART)).max(self.average()))
    }

    /// The estimated number of datoms with a value within the bounds.
    pub(crate) fn between(&self, start: &Bound<Value>, end: &Bound<Value>) -> f64 {
        if self.sample.is_empty() {
            return self.datoms * UNKNOWN_PART;
        }
        let first = match start {
            Bound::Included(value) => self.before(value, Ordering::is_lt),
            Bound::Excluded(value) => self.before(value, Ordering::is_le),
            Bound::Unbounded => 0,
        };
        let last = match end {
            Bound::Included(value) => self.before(value, Ordering::is_le),
            Bound::Excluded(value) => self.before(value, Ordering::is_lt),
            Bound::Unbounded => self.sample.len(),
        };
        // There may be unsampled values between two adjacent samples.
        let met = (last.saturating_sub(first) as f64).max(0.5);
        self.datoms * met / self.sample.len() as f64
    }

    /// The number of leading samples whose ordering relative to `value` satisfies `is_so`.
    fn before(&self, value: &Value, is_so: impl Fn(Ordering) -> bool) -> usize {
        self.sample.partition_point(|other| is_so(other.cmp_index(value)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first of `values` has half of the 10,000 datoms, the others share the rest; one of 100 datoms was picked.
    fn skewed(values: i64) -> ValueSample {
        let any = |i: i64| i.wrapping_mul(0x5851_F42D_4C95_7F2D).unsigned_abs() >> 33;
        let value = |i: i64| if i % 2 == 0 { 0 } else { 1 + any(i) as i64 % (values - 1) };
        ValueSample::new((0..10_000).step_by(77).map(|i| Value::Long(value(i))).collect(), 1e4, None)
    }

    fn near(found: f64, expected: f64) {
        assert!(found > expected / 3.0 && found < expected * 3.0, "{found} instead of {expected}");
    }

    #[test]
    fn popular_values_are_told_from_others() {
        for values in [6, 101, 3001] {
            let sample = skewed(values);
            near(sample.distinct(), values as f64);
            near(sample.equal(&Value::Long(0)), 5e3);
            near(sample.datoms_per_shared_value(), 2.5e3);
            near(sample.between(&Bound::Excluded(Value::Long(0)), &Bound::Unbounded), 5e3);
            assert!(sample.equal(&Value::Long(-1)) < 100.0);
            assert!(sample.between(&Bound::Unbounded, &Bound::Excluded(Value::Long(0))) < 100.0);
        }
    }

    #[test]
    fn without_a_sample_the_average_counts() {
        let sample = ValueSample::new(Vec::new(), 1e4, Some(500));
        assert_eq!((sample.equal(&Value::Long(1)), sample.datoms_per_shared_value()), (20.0, 20.0));
        assert_eq!(ValueSample::new(Vec::new(), 0.0, Some(0)).equal(&Value::Long(1)), 0.0);
    }
}
