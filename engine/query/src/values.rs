//! Single values: their representation, their comparison and their resolution in a database.

pub mod argument;
pub(crate) mod bit_set;
pub mod compare;
pub mod datum;
pub(crate) mod entity;
pub mod identify;
pub mod number;
pub(crate) mod rounding;
pub mod variable;

/// Converts a distance between ids, or a count from a query. On a 32-bit target, a cast would keep only the low bits,
/// and so address the data of another entity. On a 64-bit target this does nothing.
#[inline(always)]
pub(crate) fn saturating_usize(n: u64) -> usize {
    usize::try_from(n).unwrap_or(usize::MAX)
}
