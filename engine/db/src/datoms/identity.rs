//! Which database a value is of, what was chosen for it, and how a value looks at its datoms.

use super::id::T;

/// 128 bits that name a database inside the system, a UUID; its name is only for people.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Incarnation(pub u128);

impl Incarnation {
    /// As messages, tokens and the Raft log have it.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 16] {
        self.0.to_be_bytes()
    }

    /// The same from such bytes.
    #[must_use]
    pub fn from_bytes(bytes: [u8; 16]) -> Incarnation {
        Incarnation(u128::from_be_bytes(bytes))
    }

    /// When the database was created, in milliseconds since 1970: a UUID of version 7 says so, those of version 4 that
    /// earlier versions drew do not.
    #[must_use]
    pub fn created(self) -> Option<i64> {
        (self.0 >> 76 & 0xf == 7).then_some((self.0 >> 80) as i64)
    }

    /// As names of files have it: 32 digits.
    #[must_use]
    pub fn to_hex(self) -> String {
        format!("{:032x}", self.0)
    }
}

/// What was chosen when the database was created.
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

/// How a value looks at its datoms. `as_of` is inclusive, `since` exclusive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct View {
    /// only what was known at this t
    pub as_of: Option<T>,
    /// only what came after this t
    pub since: Option<T>,
    /// assertions and retractions, nothing netted
    pub history: bool,
}

/// A point in time as users give it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Point {
    /// a transaction number
    T(T),
    /// milliseconds since 1970: the last transaction not after it
    Instant(i64),
}
