//! The size limits of function results, and the errors for invalid arguments.

use annals_db::identify::MAX_DECIMAL_DIGITS;
use annals_edn::{Code, Error};

use crate::values::datum::{Datum, show};

/// The maximum length in bytes of a string that a function returns.
pub(super) const MAX_TEXT: usize = 16 << 20;
/// The maximum number of bits in a bigint that a function returns.
pub(super) const MAX_BITS: u64 = 1 << 20;
/// The maximum number of values in a collection that a function returns.
pub(super) const MAX_PARTS: usize = 4 << 20;
/// A string or number in a collection counts as one extra value per this many bytes.
pub(super) const PART_BYTES: usize = 256;
/// The maximum nesting depth of a collection that a function returns.
pub(super) const MAX_DEPTH: usize = 256;

/// `FUNCTION_FAILED`: `datum` is not what `function` takes.
pub(super) fn wrong(function: &str, wanted: &str, datum: &Datum) -> Error {
    let message = format!("{function} takes {wanted}, not {}", show(datum));
    Error::new(Code::FunctionFailed, message).with("function", function)
}

/// `FUNCTION_FAILED`: the result is so large that a few more calls would exhaust memory.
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
