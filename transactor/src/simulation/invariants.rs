//! The invariants that must hold in every run, regardless of its faults. Each has its own file and checks the whole
//! history.

mod acknowledged;
mod contents;
mod dense;
mod exactly_once;
mod excisions;
mod instants;
mod lineage;
mod readers;
mod reads;
mod roots;
mod rules;

use super::history::Book;

/// The name of an invariant and what it says of a book.
type Invariant = (&'static str, fn(&Book) -> Result<(), String>);

pub(super) const READS: &str =
    "no linearizable read is stale or wrong, and no rejection reveals uncommitted data";
pub(super) const CONTENTS: &str = "members, subscribers and indexes have the contents of the model";
pub(super) const EXCISIONS: &str = "excised data leaves every member";

const ALL: [Invariant; 11] = [
    ("no acknowledged transaction is lost", acknowledged::check),
    ("every transaction is committed at most once", exactly_once::check),
    ("t is dense, and each transaction is applied to what it was evaluated on", dense::check),
    ("all members have the same history", lineage::check),
    ("instants never go back", instants::check),
    (READS, reads::check),
    (CONTENTS, contents::check),
    (EXCISIONS, excisions::check),
    ("readers of the feed have the same history and catch up", readers::check),
    ("a root covers what is committed, and a closed epoch publishes none", roots::check),
    ("all members have the same access rules, with every acknowledged change", rules::check),
];

/// The invariants that do not hold, and why.
pub(super) fn broken(book: &Book) -> Vec<String> {
    let broken = |(name, check): &Invariant| check(book).err().map(|why| format!("{name}: {why}"));
    ALL.iter().filter_map(broken).collect()
}
