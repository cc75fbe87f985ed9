//! The contents of log entries, root files and lists of retired segments (docs/format.md §12).
//!
//! ```text
//! blake3 <64 hex>       the hash of all following lines
//! <number> <32 hex>     the number in the file's name, and a random nonce: no two writers produce the same bytes
//!                       in a root, `create` and `restore`, followed by the name of the database if that is known
//!
//! create <incarnation> <options>                     an entry is one of these four
//! restore <incarnation> <64 hex>                     followed by the other segments, as in a root file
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
use annals_db::{Incarnation, Lineage, Options, T};
use bytes::Bytes;
use uuid::Uuid;

use crate::backup::tail;

/// The content of a log entry.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Entry {
    /// with the name under which it was written, which earlier releases omit
    Create(Incarnation, Options, Option<String>),
    /// creates a database that starts from this index, or advances one to it in a bulk load; with the name as well
    Restore(Index, Option<String>),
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
    /// the name of that database; see [`super::identity`]
    pub(super) origin: Option<String>,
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
    /// An entry that only takes a position: it is tentative, and no database has its incarnation. `start` is the
    /// state of the database before it, which shows the writer of the previous entry that it has not filled a gap.
    pub(super) fn void(start: Option<Position>) -> Entry {
        let start = start.unwrap_or(Position { t: T(0), lineage: Lineage::default() });
        let bodies = vec![Bytes::from_static(b"-")];
        Entry::Transact(Batch { incarnation: Incarnation(0), start, is_tentative: true, bodies })
    }

    /// Whether this is from [`Entry::void`].
    pub(super) fn is_void(&self) -> bool {
        matches!(self, Entry::Transact(Batch { incarnation: Incarnation(0), is_tentative: true, .. }))
    }

    pub(super) fn encode(&self, position: u64) -> Bytes {
        let text = match self {
            Entry::Create(incarnation, options, _) => {
                let options = u8::from(options.schema_on_write) | u8::from(options.keep_history) << 1;
                format!("create {} {options}\n", incarnation.to_hex())
            }
            Entry::Restore(Index { incarnation, root, preload }, _) => {
                format!("restore {} {}\n{}", incarnation.to_hex(), root.to_hex(), hash_lines(preload))
            }
            Entry::Delete(incarnation) => format!("delete {}\n", incarnation.to_hex()),
            Entry::Transact(batch) => {
                let (Piece { first, last }, lines) = tail::encode(batch.start, &batch.bodies);
                let basis = if batch.is_tentative { "tentative" } else { "confirmed" };
                format!("transact {} {first}-{last} {basis}\n{lines}", batch.incarnation.to_hex())
            }
        };
        match self {
            Entry::Create(.., origin) | Entry::Restore(_, origin) => seal(position, origin.as_deref(), &text),
            _ => seal(position, None, &text),
        }
    }

    /// `None` if the file is corrupt.
    pub(super) fn decode(position: u64, bytes: &[u8]) -> Option<Entry> {
        let (origin, text) = unseal(position, bytes)?;
        let (first_line, lines) = text.split_once('\n')?;
        match first_line.split(' ').collect::<Vec<_>>()[..] {
            ["create", id, options] => {
                let bits: u8 = options.parse().ok().filter(|bits| *bits < 4)?;
                let options = Options { schema_on_write: bits & 1 != 0, keep_history: bits & 2 != 0 };
                Some(Entry::Create(incarnation(id)?, options, origin))
            }
            ["restore", id, root] => Some(Entry::Restore(Index::decode(id, root, lines.lines())?, origin)),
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
        seal(self.number, self.origin.as_deref(), &text)
    }

    /// `None` if the file is corrupt.
    pub(super) fn decode(number: u64, bytes: &[u8]) -> Option<RootFile> {
        let (origin, text) = unseal(number, bytes)?;
        let mut lines = text.lines();
        let position = lines.next()?.parse().ok()?;
        let index = match lines.next() {
            Some(id) => Some(Index::decode(id, lines.next()?, lines)?),
            None => None,
        };
        Some(RootFile { number, position, index, origin })
    }
}

impl Index {
    fn decode<'a>(id: &str, root: &str, preload: impl Iterator<Item = &'a str>) -> Option<Index> {
        let preload = preload.map(Hash::from_hex).collect::<Option<_>>()?;
        Some(Index { incarnation: incarnation(id)?, root: Hash::from_hex(root)?, preload })
    }
}

pub(super) fn encode_retired(number: u64, segments: &[Hash]) -> Bytes {
    seal(number, None, &hash_lines(segments))
}

/// `None` if the file is corrupt.
pub(super) fn decode_retired(number: u64, bytes: &[u8]) -> Option<Vec<Hash>> {
    unseal(number, bytes)?.1.lines().map(Hash::from_hex).collect()
}

/// The nonce comes from the operating system, because processes restored from one snapshot share any seeded generator.
fn seal(number: u64, origin: Option<&str>, text: &str) -> Bytes {
    let origin = origin.map_or_else(String::new, |name| format!(" {name}"));
    let content = format!("{number} {}{origin}\n{text}", Uuid::new_v4().simple());
    format!("{HASH_LINE}{}\n{content}", Hash::of(content.as_bytes()).to_hex()).into()
}

/// The name in the header of a file, and the text after that.
fn unseal(number: u64, bytes: &[u8]) -> Option<(Option<String>, &str)> {
    let (hash, content) = str::from_utf8(bytes).ok()?.strip_prefix(HASH_LINE)?.split_once('\n')?;
    let (header, text) = content.split_once('\n')?;
    let is_intact = hash == Hash::of(content.as_bytes()).to_hex();
    let origin = header.split(' ').nth(2).map(str::to_owned);
    (is_intact && header.split_once(' ')?.0.parse() == Ok(number)).then_some((origin, text))
}

fn hash_lines(hashes: &[Hash]) -> String {
    hashes.iter().map(|hash| hash.to_hex() + "\n").collect()
}

fn incarnation(hex: &str) -> Option<Incarnation> {
    u128::from_str_radix(hex, 16).ok().map(Incarnation)
}
