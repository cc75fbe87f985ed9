//! A history: the requests and responses of all clients with their times, and the committed log.
//!
//! All operations act on *cells*, which have a key and either one value or a growing set of items. Four workloads share
//! them: list appends, register writes and compare-and-swap, transfers between accounts, and upserts of people.

mod lines;

use std::collections::BTreeSet;
use std::fmt;

/// What a cell is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Family {
    /// appended to
    List,
    /// set, and swapped against an expected value
    Register,
    /// swapped in pairs that keep the sum
    Account,
    /// made by an upsert that several clients try at once
    Person,
}

impl Family {
    const ALL: [(Family, &str); 4] = [
        (Family::List, "list"),
        (Family::Register, "register"),
        (Family::Account, "account"),
        (Family::Person, "person"),
    ];

    /// Whether a cell holds many items instead of one value.
    #[must_use]
    pub fn is_many(self) -> bool {
        matches!(self, Family::List | Family::Person)
    }

    /// The attribute that holds what a cell holds.
    #[must_use]
    pub fn attribute(self) -> &'static str {
        if self.is_many() { ":cell/item" } else { ":cell/value" }
    }
}

/// Names a cell; written `list-7`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    /// what it is for
    pub family: Family,
    /// which of them
    pub number: u64,
}

impl Key {
    /// The key that was written so.
    #[must_use]
    pub fn parse(text: &str) -> Option<Key> {
        let (name, number) = text.split_once('-')?;
        let (family, _) = Family::ALL.into_iter().find(|(_, known)| *known == name)?;
        Some(Key { family, number: number.parse().ok()? })
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (_, name) = Family::ALL[self.family as usize];
        write!(f, "{name}-{}", self.number)
    }
}

/// One part of a transaction.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Change {
    /// one item more
    Add(Key, i64),
    /// this value, whatever it was
    Set(Key, i64),
    /// the second value, if it was the first
    Swap(Key, i64, i64),
}

/// What was asked.
#[derive(Clone, Debug, PartialEq)]
pub enum Call {
    /// a transaction
    Write(Vec<Change>),
    /// what these cells hold
    Read {
        /// all of one family
        keys: Vec<Key>,
        /// must show everything acknowledged before the call; if not, what the session has seen is enough
        strict: bool,
    },
}

/// Something that a cell holds, and the transaction that put it there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fact {
    /// the cell
    pub key: Key,
    /// its entity id
    pub entity: u64,
    /// the value or item
    pub value: i64,
    /// since when
    pub t: u64,
}

/// What was answered.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// The transaction is the one of this number; the entities of the cells that it named by key.
    Committed(u64, Vec<(Key, u64)>),
    /// A value to be swapped was another one.
    Refused,
    /// What was there at this basis.
    Facts(u64, BTreeSet<Fact>),
    /// Nothing, or an error: what was written may be committed, or may yet be.
    Unknown,
}

/// A call and its answer. Times are nanoseconds since the recording began.
#[derive(Clone, Debug)]
pub struct Event {
    /// numbers the call; a transaction carries it into the log
    pub id: u64,
    /// the client, which makes one call after the other
    pub session: usize,
    /// when it asked
    pub invoked: u64,
    /// when it heard
    pub returned: u64,
    /// what it asked
    pub call: Call,
    /// what it heard
    pub answer: Answer,
}

/// A transaction in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Commit {
    /// its number
    pub t: u64,
    /// its `:db/txInstant`, milliseconds since 1970
    pub instant: i64,
    /// the [`Event::id`] it carries
    pub call: Option<u64>,
}

/// What was recorded in one database.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// in any order
    pub events: Vec<Event>,
    /// by t
    pub log: Vec<Commit>,
}
