//! The identity of a database, its creation options, and the view of a database value.

use super::id::T;

/// The 128-bit UUID that identifies a database internally. The database name is only for users.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Incarnation(pub u128);

impl Incarnation {
    /// That of the partial copy in a replica. It is not a valid UUID, so no server assigns it.
    pub const REPLICA: Incarnation = Incarnation(u128::from_be_bytes(*b"annals replica  "));

    /// The encoding used in messages, tokens and the Raft log.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 16] {
        self.0.to_be_bytes()
    }

    /// The inverse of [`Incarnation::to_bytes`].
    #[must_use]
    pub fn from_bytes(bytes: [u8; 16]) -> Incarnation {
        Incarnation(u128::from_be_bytes(bytes))
    }

    /// The creation time of the database, in milliseconds since 1970. Available for a version 7 UUID, but not for the
    /// version 4 UUIDs that earlier releases generated.
    #[must_use]
    pub fn created(self) -> Option<i64> {
        (self.0 >> 76 & 0xf == 7).then_some((self.0 >> 80) as i64)
    }

    /// The 32 hexadecimal digits used in file names.
    #[must_use]
    pub fn to_hex(self) -> String {
        format!("{:032x}", self.0)
    }
}

/// The options that the database was created with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Options {
    /// attributes are declared before use
    pub schema_on_write: bool,
    /// superseded facts stay readable
    pub keep_history: bool,
}

impl Default for Options {
    fn default() -> Self {
        Options { schema_on_write: true, keep_history: true }
    }
}

/// Determines which datoms of a value are visible. `as_of` is inclusive, and `since` is exclusive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct View {
    /// only datoms up to this t
    pub as_of: Option<T>,
    /// only datoms after this t
    pub since: Option<T>,
    /// all assertions and retractions, instead of their net result
    pub history: bool,
}

/// A point in time, as users specify it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Point {
    /// a transaction number
    T(T),
    /// milliseconds since 1970: the last transaction not after it
    Instant(i64),
}
