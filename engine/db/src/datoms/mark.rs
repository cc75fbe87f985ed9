//! Distinguishes transactions that have had the same t, before and after a rollback
//! (docs/design/failures.md#positions).
//!
//! ```text
//! 44 bits   the low bits of the instant, in milliseconds since 1970
//! 20 bits   a hash of the transaction id, or 0 if that is absent, hidden or unknown
//! ```
//!
//! Clients store marks, so the format never changes.

use super::split_mix::split_mix;

const ID_BITS: u32 = 20;
const ID_MASK: u64 = (1 << ID_BITS) - 1;

/// What identifies a transaction besides its t.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark(pub u64);

impl Mark {
    /// The mark that matches every transaction. It is also that of t 0, which all histories share.
    pub const UNKNOWN: Mark = Mark(0);

    /// The mark of a transaction.
    #[must_use]
    pub fn of(instant: i64, client_id: Option<u128>) -> Mark {
        let hash = |id: u128| (split_mix(split_mix((id >> 64) as u64) ^ id as u64) & ID_MASK).max(1);
        Mark((instant.cast_unsigned() << ID_BITS) | client_id.map_or(0, hash))
    }

    /// This mark for a caller with a policy, which can hide the id.
    #[must_use]
    pub fn without_id(self) -> Mark {
        Mark(self.0 & !ID_MASK)
    }

    /// Whether both can belong to the same transaction.
    #[must_use]
    pub fn matches(self, other: Mark) -> bool {
        self == other
            || self == Mark::UNKNOWN
            || other == Mark::UNKNOWN
            || self.without_id() == other
            || self == other.without_id()
    }

    /// Whether its transaction is later than `instant`. Exact for the years 1692 to 2247.
    pub(crate) fn is_after(self, instant: i64) -> bool {
        self != Mark::UNKNOWN && self.0.cast_signed() >> ID_BITS > instant
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_match_unless_a_known_part_differs() {
        for instant in [-5, 1, 1_800_000_000_000] {
            let mark = Mark::of(instant, Some(7));
            assert_eq!(mark.without_id(), Mark::of(instant, None));
            for same in [mark, mark.without_id(), Mark::UNKNOWN] {
                assert!(mark.matches(same) && same.matches(mark), "{same:?}");
            }
            for other in
                [Mark::of(instant, Some(8)), Mark::of(instant + 1, Some(7)), Mark::of(instant + 1, None)]
            {
                assert!(!mark.matches(other) && !other.matches(mark), "{other:?}");
            }
            assert!(mark.is_after(instant - 1) && !mark.is_after(instant));
        }
    }

    #[test]
    fn the_format_does_not_change() {
        assert_eq!(Mark::of(1_800_000_000_000, Some((7 << 64) | 9)), Mark(0x1a31_85c5_0004_9e4a));
    }
}
