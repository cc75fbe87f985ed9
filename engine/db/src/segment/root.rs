//! The root: a small record that refers to the trees of a database at one t. A root and a port are sufficient to read
//! the database.
//!
//! ```text
//!    varint t
//! 16 lineage
//!    varint next entity counter, zigzag last instant, varint exact_from
//! 1  options: 1 schema on write, 2 keep history
//! 1  parts: 1 previous root, 2 log, 4 ids, 8 word indexes, 16 newer levels of ids
//! 32 hash of the previous root (part 1)
//! 32 hash of the schema segment
//! 32 hash of the statistics segment
//!    tree of the log (part 2), tree of client ids (part 4), tree of word indexes (part 8)
//!    varint newer levels of client ids, and their trees, the youngest first (part 16)
//!    varint levels, the youngest first; for each: for EAVT, AEVT, AVET: 1 parts (1 current, 2 history), their trees
//!    tree: 32 hash, 1 height, varint rows, bounds of t, varint stored bytes of the topmost node
//! ```
//!
//! With one level it is about 400 bytes. It never exceeds 16 KiB, which allows about 30 levels.

use super::envelope::{self, Build, FORMAT_VERSION, ID_LEVELS_VERSION, Kind, SYMBOLS_VERSION, WORDS_VERSION};
use super::hash::Hash;
use super::tree::TreeRef;
use crate::Result;
use crate::datoms::codec::{Reader, damaged, put_zigzag};
use crate::datoms::id::T;
use crate::datoms::identity::Options;
use crate::datoms::order::Index;
use crate::varint::put_varint;

/// The maximum size of a root, in bytes.
pub const MAX_ROOT_BYTES: usize = 16 << 10;

/// A decoded root.
#[derive(Clone, Debug, PartialEq)]
pub struct Root {
    /// the last t it covers
    pub t: T,
    /// the chain of digests at t
    pub lineage: [u8; 16],
    /// the counter that the next new entity gets
    pub next_counter: u64,
    /// `:db/txInstant` of t
    pub last_instant: i64,
    /// every basis from here on is exact in these trees
    pub exact_from: T,
    /// the creation options
    pub options: Options,
    /// symbols are sorted like keywords, or there are none; recorded in the envelope's format version
    pub symbols_as_keywords: bool,
    /// the previous root
    pub previous: Option<Hash>,
    /// the schema segment
    pub schema: Hash,
    /// the statistics segment
    pub stats: Hash,
    /// t -> transaction
    pub log: Option<TreeRef>,
    /// client id -> t; the oldest level if there are several
    pub ids: Option<TreeRef>,
    /// the levels, the youngest first, down to the base; then the newer levels of client ids, as entries that have only
    /// an AVET history tree; then the tree of word indexes, if there is one, as an entry that has only a current AVET tree
    pub levels: Vec<LevelRef>,
}

/// The trees of one level, by index in the order of [`Index::ALL`].
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct LevelRef {
    /// live datoms
    pub current: [Option<TreeRef>; 3],
    /// closed intervals
    pub history: [Option<TreeRef>; 3],
}

impl LevelRef {
    /// The entry of [`Root::levels`] for a tree of word indexes. [`Root`] cannot have a field for it, because programs
    /// construct one; and whatever copies or traverses the levels thus includes it.
    pub(crate) fn of_words(tree: TreeRef) -> LevelRef {
        LevelRef { current: [None, None, Some(tree)], ..LevelRef::default() }
    }

    /// The same for a newer level of client ids.
    pub(crate) fn of_ids(tree: TreeRef) -> LevelRef {
        LevelRef { history: [None, None, Some(tree)], ..LevelRef::default() }
    }

    fn ids(&self) -> Option<&TreeRef> {
        self.history[Index::Avet as usize].as_ref().filter(|tree| *self == LevelRef::of_ids(**tree))
    }
}

impl Root {
    /// The tree of word indexes.
    #[must_use]
    pub fn words(&self) -> Option<&TreeRef> {
        let [_, .., last] = &self.levels[..] else { return None };
        last.current[Index::Avet as usize].as_ref().filter(|tree| *last == LevelRef::of_words(**tree))
    }

    /// The levels of datoms.
    pub(crate) fn datom_levels(&self) -> &[LevelRef] {
        let levels = &self.levels[..self.levels.len() - usize::from(self.words().is_some())];
        let of_ids = levels.iter().skip(1).rev().take_while(|level| level.ids().is_some()).count();
        &levels[..levels.len() - of_ids]
    }

    /// The trees of client ids, the youngest first. There is at least one, and only the last can be empty.
    pub(crate) fn id_trees(&self) -> impl Iterator<Item = Option<&TreeRef>> {
        self.newer_ids().map(Some).chain([self.ids.as_ref()])
    }

    /// Whether its client ids have several levels, which releases before cluster version 5 cannot read.
    #[must_use]
    pub fn has_id_levels(&self) -> bool {
        self.newer_ids().next().is_some()
    }

    fn newer_ids(&self) -> impl Iterator<Item = &TreeRef> {
        self.levels[self.datom_levels().len()..].iter().filter_map(LevelRef::ids)
    }

    /// The latest assertion t of any live fact in `index`, in level `at` and older levels. An interval of a newer level
    /// that began by then is also a live row of those.
    pub(crate) fn added_max(&self, at: usize, index: Index) -> u64 {
        let trees = self.datom_levels().iter().skip(at).filter_map(|it| it.current[index as usize].as_ref());
        trees.map(|tree| tree.span.added_max.0).max().unwrap_or(0)
    }

    /// Seals the root, with the format version that its trees require.
    pub(crate) fn seal(&self, build: Build) -> (Hash, Vec<u8>) {
        let version = match (self.words(), self.symbols_as_keywords) {
            _ if self.has_id_levels() => ID_LEVELS_VERSION,
            (Some(_), _) => WORDS_VERSION,
            (None, true) => SYMBOLS_VERSION,
            (None, false) => FORMAT_VERSION,
        };
        envelope::seal_as(version, Kind::Root, build, &self.encode(), envelope::Compression::Size)
    }

    /// Every segment that it references except the previous root, each with the height of its tree.
    pub(crate) fn names(&self) -> Vec<(Hash, u8)> {
        let levels = self.levels.iter();
        let trees = levels.flat_map(|level| level.current.iter().chain(&level.history).flatten());
        let trees = trees.chain(&self.log).chain(&self.ids).map(|tree| (tree.hash, tree.height));
        [(self.schema, 0), (self.stats, 0)].into_iter().chain(trees).collect()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(512);
        put_varint(&mut out, self.t.0);
        out.extend_from_slice(&self.lineage);
        put_varint(&mut out, self.next_counter);
        put_zigzag(&mut out, self.last_instant);
        put_varint(&mut out, self.exact_from.0);
        out.push(u8::from(self.options.schema_on_write) | u8::from(self.options.keep_history) << 1);
        let parts = [
            self.previous.is_some(),
            self.log.is_some(),
            self.ids.is_some(),
            self.words().is_some(),
            self.has_id_levels(),
        ];
        out.push(parts.iter().enumerate().map(|(bit, &part)| u8::from(part) << bit).sum());
        if let Some(previous) = &self.previous {
            out.extend_from_slice(&previous.0);
        }
        out.extend_from_slice(&self.schema.0);
        out.extend_from_slice(&self.stats.0);
        self.log.iter().chain(&self.ids).chain(self.words()).for_each(|tree| tree.put(&mut out));
        if self.has_id_levels() {
            put_varint(&mut out, self.newer_ids().count() as u64);
            self.newer_ids().for_each(|tree| tree.put(&mut out));
        }
        put_varint(&mut out, self.datom_levels().len() as u64);
        for level in self.datom_levels() {
            for (current, history) in level.current.iter().zip(&level.history) {
                out.push(u8::from(current.is_some()) | u8::from(history.is_some()) << 1);
                current.iter().chain(history).for_each(|tree| tree.put(&mut out));
            }
        }
        out
    }

    pub(crate) fn read(payload: &[u8]) -> Result<Root> {
        if payload.len() > MAX_ROOT_BYTES {
            return Err(damaged("root is too large"));
        }
        let mut reader = Reader::new(payload);
        let reader = &mut reader;
        let t = T(reader.varint()?);
        let lineage = reader.array()?;
        let (next_counter, last_instant) = (reader.varint()?, reader.zigzag()?);
        let exact_from = T(reader.varint()?);
        let options = flags(reader, 3)?;
        let options = Options { schema_on_write: options & 1 != 0, keep_history: options & 2 != 0 };
        let parts = flags(reader, 31)?;
        let previous = (parts & 1 != 0).then(|| reader.array().map(Hash)).transpose()?;
        let (schema, stats) = (Hash(reader.array()?), Hash(reader.array()?));
        let log = tree(reader, parts & 2 != 0)?;
        let ids = tree(reader, parts & 4 != 0)?;
        let words = tree(reader, parts & 8 != 0)?;
        let id_levels = if parts & 16 != 0 { reader.count(32)? } else { 0 };
        let newer_ids = (0..id_levels).map(|_| TreeRef::read(reader)).collect::<Result<Vec<_>>>()?;
        let mut levels = (0..reader.count(3)?).map(|_| level(reader)).collect::<Result<Vec<_>>>()?;
        if levels.is_empty() || reader.left() > 0 {
            return Err(damaged("invalid root length"));
        }
        levels.extend(newer_ids.into_iter().map(LevelRef::of_ids));
        levels.extend(words.map(LevelRef::of_words));
        Ok(Root {
            t,
            lineage,
            next_counter,
            last_instant,
            exact_from,
            options,
            symbols_as_keywords: false,
            previous,
            schema,
            stats,
            log,
            ids,
            levels,
        })
    }
}

fn flags(reader: &mut Reader<'_>, known: u8) -> Result<u8> {
    match reader.u8()? {
        flags if flags <= known => Ok(flags),
        _ => Err(damaged("unknown root flags")),
    }
}

fn tree(reader: &mut Reader<'_>, there: bool) -> Result<Option<TreeRef>> {
    there.then(|| TreeRef::read(reader)).transpose()
}

fn level(reader: &mut Reader<'_>) -> Result<LevelRef> {
    let mut level = LevelRef::default();
    for at in 0..Index::ALL.len() {
        let parts = flags(reader, 3)?;
        level.current[at] = tree(reader, parts & 1 != 0)?;
        level.history[at] = tree(reader, parts & 2 != 0)?;
    }
    Ok(level)
}
