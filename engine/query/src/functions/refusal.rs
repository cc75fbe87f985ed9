//! The size limits of function results, and the errors for invalid arguments.

use annals_db::identify::MAX_DECIMAL_DIGITS;
use annals_edn::{Code, Error};

use crate::values::datum::{Datum, show};

/// The longest text that a function makes, in bytes.
pub(super) const MAX_TEXT: usize = 16 << 20;
/// The most bits of a bigint that a function makes.
pub(super) const MAX_BITS: u64 = 1 << 20;
/// The most values in a collection that a function makes.
pub(super) const MAX_PARTS: usize = 4 << 20;
/// A text or number in a collection counts for one more value with each so many bytes.
pub(super) const PART_BYTES: usize = 256;
/// The most collections inside one another that a function makes.
pub(super) const MAX_DEPTH: usize = 256;

/// `FUNCTION_FAILED`: `datum` is not what `function` takes.
pub(super) fn wrong(function: &str, wanted: &str, datum: &Datum) -> Error {
    let message = format!("{function} takes {wanted}, not {}", show(datum));
    Error::new(Code::FunctionFailed, message).with("function", function)
}

/// `FUNCTION_FAILED`: the answer would take so much memory that a few more calls would fill it.
pub(super) fn too_large() -> Error {
    Error::new(Code::FunctionFailed, "the function result exceeds the size limit")
        .with(
            "limit",
            format!(
                "{MAX_TEXT} bytes, {MAX_BITS} bits, {MAX_DECIMAL_DIGITS} digits from the point, {MAX_PARTS} parts, \
                 {MAX_DEPTH} levels"
            ),
        )
}
