//! Floats in forms, whose only floating-point type is the double.

use std::io::Write;

/// The double with the shortest digits of `value`: 1.1 for the float 1.1, not 1.100000023841858. It narrows to `value`.
///
/// The output formats share this function, because algorithms disagree if two decimals are equally short and close.
#[must_use]
pub fn widened(value: f32) -> f64 {
    let shortest = || {
        let mut buffer = [0_u8; 32];
        let mut rest = &mut buffer[..];
        write!(rest, "{value:e}").ok()?;
        let unused = rest.len();
        std::str::from_utf8(&buffer[..buffer.len() - unused]).ok()?.parse::<f64>().ok()
    };
    // Rounding twice can select a neighboring float, as it does for 7.038531e-26.
    shortest().filter(|&double| double as f32 == value).unwrap_or(f64::from(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_float_has_its_shortest_digits_and_narrows_to_itself() {
        assert_eq!([1.1, -1e30, f32::INFINITY].map(widened), [1.1, -1e30, f64::INFINITY]);
        assert_eq!(widened(3_154_416.0 + 0.25), 3_154_416.3);
        assert!(widened(f32::NAN).is_nan());
        for value in (0..u32::MAX).step_by(100_003).map(f32::from_bits).chain([7.038531e-26, -0.0]) {
            assert!(value.is_nan() || (widened(value) as f32).to_bits() == value.to_bits(), "{value:e}");
        }
    }
}
