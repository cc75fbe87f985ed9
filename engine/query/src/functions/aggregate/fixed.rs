//! Exact sums of doubles of similar magnitude, as 128-bit multiples of one small power of two. [`super::exact`] handles
//! all other cases.

use super::batch_sums;
use super::exact::{self, Exact};

/// The number of exponents that one fixed-point format covers.
const EXPONENTS: i64 = 63;
/// The lowest biased exponent of the default format, which covers 10^-6 to 10^12.
const USUAL: i64 = 1003;
/// The range of exponents in which all results are normal numbers.
const LEAST: i64 = 200;
const MOST: i64 = 1800;
/// The offset from a double's biased exponent to the exponent of its last bit.
const BIAS: i64 = 1075;

/// A fixed-point format: the unit that a set of doubles are multiples of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FixedPoint {
    /// the lowest biased exponent
    least: i64,
}

impl FixedPoint {
    /// A format for doubles like these. Threads usually choose the same one, so that their sums can be added directly.
    pub(super) fn near(some: &[f64]) -> FixedPoint {
        let usual = FixedPoint { least: USUAL };
        let odd: Vec<&f64> = some.iter().filter(|x| usual.number(**x).is_none()).collect();
        match odd.len() * 2 > some.len() {
            true => FixedPoint { least: (exponent(*odd[0]) / 16 * 16 - 24).clamp(LEAST, MOST) },
            false => usual,
        }
    }

    /// `x` in this format, if it is exactly representable.
    #[inline]
    pub(super) fn number(self, x: f64) -> Option<i128> {
        // Zeros are common and unpredictable, so they are handled without a branch.
        let (bits, is_some) = (x.to_bits() as i64, -i64::from(x != 0.0));
        let (shift, sign) = ((exponent(x) - self.least) & is_some, bits >> 63);
        let mantissa = (bits & ((1 << 52) - 1) | 1 << 52) & is_some;
        (0..EXPONENTS)
            .contains(&shift)
            .then(|| i128::from((mantissa ^ sign) - sign) * i128::from(1_i64 << shift))
    }

    /// The sum of [`FixedPoint::number`] over `all` for each of a few groups, unless a value is too large or not
    /// representable. Several times faster: adding a large constant rounds a double to an integer in its low bits,
    /// which vectorizes.
    pub(super) fn sums(self, all: &[f64], ids: &[u32], groups: usize) -> Option<Vec<i128>> {
        /// The width of each of the two integers that a double is split into.
        const BITS: i64 = 51;
        /// This many of those integers can be added without overflow.
        const ROWS: usize = 1 << (62 - BITS);
        let rounding = |exponent: i64| f64::from_bits((exponent as u64) << 52 | 1 << 51);
        let (coarse, fine) = (rounding(self.least + BITS), rounding(self.least));
        // The two integers, and a word that is nonzero if they do not represent `x`.
        let split = move |x: f64| {
            let first = x + coarse;
            let rest = x - (first - coarse);
            let second = rest + fine;
            let lost = (first.to_bits() ^ coarse.to_bits()) >> 52 | (rest - (second - fine)).to_bits() << 1;
            let high = first.to_bits().wrapping_sub(coarse.to_bits());
            (high as i64, second.to_bits().wrapping_sub(fine.to_bits()) as i64, lost)
        };
        let (mut totals, mut lost) = (vec![0_i128; groups], 0);
        for (some, ids) in all.chunks(ROWS).zip(ids.chunks(ROWS)) {
            let sums = if groups == 1 {
                let (mut highs, mut lows) = (0_i64, 0_i64);
                for x in some {
                    let (high, low, error) = split(*x);
                    (highs, lows, lost) = (highs.wrapping_add(high), lows.wrapping_add(low), lost | error);
                }
                vec![[highs, lows]]
            } else {
                // Splitting vectorizes only in a loop of its own.
                let (mut highs, mut lows) = (vec![0; some.len()], vec![0; some.len()]);
                let (highs, lows) = (&mut highs[..some.len()], &mut lows[..some.len()]);
                for row in 0..some.len() {
                    let (high, low, error) = split(some[row]);
                    (highs[row], lows[row], lost) = (high, low, lost | error);
                }
                batch_sums::of_pairs(highs, lows, ids, groups)
            };
            for (total, [high, low]) in totals.iter_mut().zip(sums) {
                *total = total.checked_add((i128::from(high) << BITS) + i128::from(low))?;
            }
        }
        (lost == 0).then_some(totals)
    }

    /// `sum` / `count`, rounded once.
    pub(super) fn mean(self, sum: i128, count: u64) -> f64 {
        exact::quotient(sum, count.into()) * 2f64.powi((self.least - BIAS) as i32)
    }

    /// Adds `sum` to a general exact sum.
    pub(super) fn add_to(self, sum: i128, exact: &mut Exact) {
        exact.add_parts(sum < 0, sum.unsigned_abs(), self.least - BIAS);
    }
}

/// The biased exponent: 0 for zeros and subnormals, 2047 for NaN and the infinities.
#[inline]
fn exponent(x: f64) -> i64 {
    ((x.to_bits() >> 52) & 0x7ff) as i64
}
