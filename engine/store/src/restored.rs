//! The incarnations of restored databases, by which a repeated restore recognizes its own work.
//!
//! The last 32 bits, which are random in a UUID, are a checksum of the others and of the t that was restored.

use annals_db::segment::Hash;
use annals_db::{Incarnation, T};
use uuid::Uuid;

/// A new incarnation for a database that is restored up to `t`.
#[must_use]
pub fn restored_incarnation(t: T) -> Incarnation {
    with_checksum(Incarnation(Uuid::now_v7().as_u128()), t)
}

/// Whether a restore up to `t` has created the database.
#[must_use]
pub fn is_restored_at(incarnation: Incarnation, t: T) -> bool {
    with_checksum(incarnation, t) == incarnation
}

fn with_checksum(incarnation: Incarnation, t: T) -> Incarnation {
    let random = incarnation.0 >> 32;
    let [a, b, c, d, ..] = Hash::of(&[&random.to_be_bytes()[4..], &t.0.to_be_bytes()[..]].concat()).0;
    Incarnation(random << 32 | u128::from(u32::from_be_bytes([a, b, c, d])))
}
