//! The incarnations of restored databases, which show what they were restored from.
//!
//! Of the last 48 bits, which are random in a UUID, 32 are an [`AncestorTag`]. The other 16 are a checksum of the rest and
//! of the t that was restored.

use annals_db::segment::Hash;
use annals_db::{Incarnation, T};
use uuid::Uuid;

const CHECKSUM_BITS: u32 = 16;
const TAG_BITS: u32 = 32;

/// A short hash of the database from which another one was restored. Among many databases, compare their names too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct AncestorTag(u32);

impl AncestorTag {
    /// The tag of the databases that are restored from `ancestor`.
    #[must_use]
    pub fn of(ancestor: Incarnation) -> AncestorTag {
        let [a, b, c, d, ..] = Hash::of(&ancestor.to_bytes()).0;
        AncestorTag(u32::from_be_bytes([a, b, c, d]))
    }

    /// The tag in `incarnation`, which is random unless a restore has created it.
    #[must_use]
    pub fn within(incarnation: Incarnation) -> AncestorTag {
        AncestorTag((incarnation.0 >> CHECKSUM_BITS) as u32)
    }
}

/// A new incarnation for a database that is restored from `ancestor` up to `t`.
#[must_use]
pub fn restored_incarnation(ancestor: Incarnation, t: T) -> Incarnation {
    marked(Incarnation(Uuid::now_v7().as_u128()), ancestor, t)
}

/// Whether a restore of `ancestor` up to `t` has created the database.
#[must_use]
pub fn is_restored_at(incarnation: Incarnation, ancestor: Incarnation, t: T) -> bool {
    marked(incarnation, ancestor, t) == incarnation
}

fn marked(incarnation: Incarnation, ancestor: Incarnation, t: T) -> Incarnation {
    let random = incarnation.0 >> (TAG_BITS + CHECKSUM_BITS);
    let tagged = random << TAG_BITS | u128::from(AncestorTag::of(ancestor).0);
    let [a, b, ..] = Hash::of(&[&tagged.to_be_bytes()[..], &t.0.to_be_bytes()[..]].concat()).0;
    Incarnation(tagged << CHECKSUM_BITS | u128::from(u16::from_be_bytes([a, b])))
}
