//! The contents of log entries, root files and lists of retired segments (docs/format.md §12).
//!
//! ```text
//! blake3 <64 hex>       the hash of all following lines
//! <number> <32 hex>     the number in the file's name, and a random nonce: no two writers produce the same bytes
//!
//! create <incarnation> <options>                     an entry is one of these three
//! delete <incarnation>
//! transact <incarnation> <t>-<t> <confirmed|tentative>    followed by the lines of a tail file
//!
//! <position>            a root file; unless the database is deleted, followed by
//! <incarnation>
//! <64 hex>              the root segment, and then one line for each other segment that opening it reads
//!
//! <64 hex>              a list of retired segments has one line for each
//! ```

use annals_db::layout::{HASH_LINE, Piece, Position};
use annals_db::segment::Hash;
use annals_db::{Incarnation, Options};
use bytes::Bytes;
use uuid::Uuid;

use crate::backup::tail;

/// The content of a log entry.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Entry {
    Create(Incarnation, Options),
    Delete(Incarnation),
    Transact(Batch),
}

/// Consecutive transactions of one database.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Batch {
    pub(super) incarnation: Incarnation,
    /// the state that they were evaluated on
    pub(super) start: Position,
    /// whether the writer had not confirmed that state; if it is not the state before this entry, the entry is void
    pub(super) is_tentative: bool,
    pub(super) bodies: Vec<Bytes>,
}

/// The state of a log at a position. The default is the state before the first entry.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct RootFile {
    pub(super) number: u64,
    /// the last entry that it covers
    pub(super) position: u64,
    /// `None` if the name has no database at that position
    pub(super) index: Option<Index>,
}

/// The index of a database.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Index {
    pub(super) incarnation: Incarnation,
    pub(super) root: Hash,
    /// the schema, statistics and inner nodes, so that a reader can request them together with the root
    pub(super) preload: Vec<Hash>,
}

impl Entry {
    pub(super) fn encode(&self, position: u64) -> Bytes {
        let text = match self {
            Entry::Create(incarnation, options) => {
                let options = u8::from(options.schema_on_write) | u8::from(options.keep_history) << 1;
                format!("create {} {options}\n", incarnation.to_hex())
            }
            Entry::Delete(incarnation) => format!("delete {}\n", incarnation.to_hex()),
            Entry::Transact(batch) => {
                let (Piece { first, last }, lines) = tail::encode(batch.start, &batch.bodies);
                let basis = if batch.is_tentative { "tentative" } else { "confirmed" };
                format!("transact {} {first}-{last} {basis}\n{lines}", batch.incarnation.to_hex())
            }
        };
        seal(position, &text)
    }

    /// `None` if the file is corrupt.
    pub(super) fn decode(position: u64, bytes: &[u8]) -> Option<Entry> {
        let (first_line, lines) = unseal(position, bytes)?.split_once('\n')?;
        match first_line.split(' ').collect::<Vec<_>>()[..] {
            ["create", id, options] => {
                let bits: u8 = options.parse().ok().filter(|bits| *bits < 4)?;
                let options = Options { schema_on_write: bits & 1 != 0, keep_history: bits & 2 != 0 };
                Some(Entry::Create(incarnation(id)?, options))
            }
            ["delete", id] => Some(Entry::Delete(incarnation(id)?)),
            ["transact", id, range, basis @ ("confirmed" | "tentative")] => {
                let (start, bodies) = Piece::named(range)?.decode(lines)?;
                let is_tentative = basis == "tentative";
                Some(Entry::Transact(Batch { incarnation: incarnation(id)?, start, is_tentative, bodies }))
            }
            _ => None,
        }
    }
}

impl RootFile {
    pub(super) fn encode(&self) -> Bytes {
        let mut text = format!("{}\n", self.position);
        if let Some(Index { incarnation, root, preload }) = &self.index {
            text += &format!("{}\n{}\n{}", incarnation.to_hex(), root.to_hex(), hash_lines(preload));
        }
        seal(self.number, &text)
    }

    /// `None` if the file is corrupt.
    pub(super) fn decode(number: u64, bytes: &[u8]) -> Option<RootFile> {
        let mut lines = unseal(number, bytes)?.lines();
        let position = lines.next()?.parse().ok()?;
        let Some(id) = lines.next() else { return Some(RootFile { number, position, index: None }) };
        let root = Hash::from_hex(lines.next()?)?;
        let preload = lines.map(Hash::from_hex).collect::<Option<_>>()?;
        Some(RootFile {
            number,
            position,
            index: Some(Index { incarnation: incarnation(id)?, root, preload }),
        })
    }
}

pub(super) fn encode_retired(number: u64, segments: &[Hash]) -> Bytes {
    seal(number, &hash_lines(segments))
}

/// `None` if the file is corrupt.
pub(super) fn decode_retired(number: u64, bytes: &[u8]) -> Option<Vec<Hash>> {
    unseal(number, bytes)?.lines().map(Hash::from_hex).collect()
}

/// The nonce comes from the operating system, because processes restored from one snapshot share any seeded generator.
fn seal(number: u64, text: &str) -> Bytes {
    let content = format!("{number} {}\n{text}", Uuid::new_v4().simple());
    format!("{HASH_LINE}{}\n{content}", Hash::of(content.as_bytes()).to_hex()).into()
}

fn unseal(number: u64, bytes: &[u8]) -> Option<&str> {
    let (hash, content) = str::from_utf8(bytes).ok()?.strip_prefix(HASH_LINE)?.split_once('\n')?;
    let (header, text) = content.split_once('\n')?;
    let is_intact = hash == Hash::of(content.as_bytes()).to_hex();
    (is_intact && header.split_once(' ')?.0.parse() == Ok(number)).then_some(text)
}

fn hash_lines(hashes: &[Hash]) -> String {
    hashes.iter().map(|hash| hash.to_hex() + "\n").collect()
}

fn incarnation(hex: &str) -> Option<Incarnation> {
    u128::from_str_radix(hex, 16).ok().map(Incarnation)
}
