//! Exact sums of doubles of similar magnitude, as 128-bit multiples of one small power of two. [`super::exact`] handles
//! all other cases.

use super::exact::{self, Exact};

/// How many exponents a fixed point serves.
const EXPONENTS: i64 = 63;
/// The least exponent, as doubles hold them, of the point that serves 10^-6 to 10^12.
const USUAL: i64 = 1003;
/// Exponents between which no result leaves the normal numbers.
const LEAST: i64 = 200;
const MOST: i64 = 1800;
/// From an exponent as doubles hold it to that of their last bit.
const BIAS: i64 = 1075;

/// What some doubles are multiples of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FixedPoint {
    /// the least exponent
    least: i64,
}

impl FixedPoint {
    /// For doubles like these. Threads mostly choose the same, so that their sums can be added as they are.
    pub(super) fn near(some: &[f64]) -> FixedPoint {
        let usual = FixedPoint { least: USUAL };
        let odd: Vec<&f64> = some.iter().filter(|x| usual.number(**x).is_none()).collect();
        match odd.len() * 2 > some.len() {
            true => FixedPoint { least: (exponent(*odd[0]) / 16 * 16 - 24).clamp(LEAST, MOST) },
            false => usual,
        }
    }

    /// `x` as an integer, if it is one.
    #[inline]
    pub(super) fn number(self, x: f64) -> Option<i128> {
        // Zeros are common and come at random, so they take no branch.
        let (bits, is_some) = (x.to_bits() as i64, -i64::from(x != 0.0));
        let (shift, sign) = ((exponent(x) - self.least) & is_some, bits >> 63);
        let mantissa = (bits & ((1 << 52) - 1) | 1 << 52) & is_some;
        (0..EXPONENTS)
            .contains(&shift)
            .then(|| i128::from((mantissa ^ sign) - sign) * i128::from(1_i64 << shift))
    }

    /// The sum of [`FixedPoint::number`] of all, unless one is large or no integer. Several times as quick: adding a great
    /// constant rounds a double to an integer that stands in its last bits, for many at a time.
    pub(super) fn sum(self, all: &[f64]) -> Option<i128> {
        /// Of each of the two integers that a double is cut into.
        const BITS: i64 = 51;
        let rounding = |exponent: i64| f64::from_bits((exponent as u64) << 52 | 1 << 51);
        let (coarse, fine) = (rounding(self.least + BITS), rounding(self.least));
        all.chunks(1 << (62 - BITS)).try_fold(0_i128, |sum, some| {
            let (mut high, mut low, mut lost) = (0_u64, 0_u64, 0);
            for x in some {
                let first = x + coarse;
                let rest = x - (first - coarse);
                let second = rest + fine;
                high = high.wrapping_add(first.to_bits().wrapping_sub(coarse.to_bits()));
                low = low.wrapping_add(second.to_bits().wrapping_sub(fine.to_bits()));
                lost |= (first.to_bits() ^ coarse.to_bits()) >> 52 | (rest - (second - fine)).to_bits() << 1;
            }
            sum.checked_add((i128::from(high as i64) << BITS) + i128::from(low as i64)).filter(|_| lost == 0)
        })
    }

    /// `sum` / `count`, rounded once.
    pub(super) fn mean(self, sum: i128, count: u64) -> f64 {
        exact::quotient(sum, count.into()) * 2f64.powi((self.least - BIAS) as i32)
    }

    /// Adds `sum` to one of any doubles.
    pub(super) fn add_to(self, sum: i128, exact: &mut Exact) {
        exact.add_parts(sum < 0, sum.unsigned_abs(), self.least - BIAS);
    }
}

/// 0 for zeros and what is too small, 2047 for what is no number.
#[inline]
fn exponent(x: f64) -> i64 {
    ((x.to_bits() >> 52) & 0x7ff) as i64
}
