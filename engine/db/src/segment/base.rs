//! A root opened for reading. All its segments except the leaves are in memory.

use std::sync::Arc;

use rustc_hash::FxHashSet;

use super::envelope::Build;
use super::log_tree::LogTree;
use super::port::SegmentPort;
use super::root::{LevelRef, Root};
use super::stats::Stats;
use super::tree::Tree;
use super::word_tree::WordTree;
use super::{Hash, Segment, symbols};
use crate::Result;
use crate::datoms::codec::damaged;
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::id::{AttrId, T};
use crate::datoms::identity::Incarnation;
use crate::datoms::order::Index;
use crate::datoms::range::Range;
use crate::datoms::value::Value;
use crate::schema::Schema;
use crate::transaction::TxBody;

/// The attribute id used in the tree of client ids. No schema attribute has this id.
pub const CLIENT_ID: AttrId = AttrId(0);

/// A database at one root. Clones share everything.
#[derive(Clone)]
pub struct Base {
    /// the hash of the root segment
    pub hash: Hash,
    /// the build that wrote it, including the incarnation
    pub build: Build,
    /// the record
    pub root: Arc<Root>,
    /// the schema at the root's t
    pub schema: Arc<Schema>,
    /// the attributes that are complete in AVET
    pub avet: Arc<FxHashSet<AttrId>>,
    /// statistics per attribute
    pub stats: Arc<Stats>,
    /// the levels, the youngest first; the last is the base
    pub levels: Arc<[Level]>,
    /// t -> transaction
    pub log: LogTree,
    ids: Tree,
    words: Option<WordTree>,
    port: Arc<dyn SegmentPort>,
}

/// The trees of one level, by index in the order of [`Index::ALL`].
#[derive(Clone)]
pub struct Level {
    current: [Tree; 3],
    history: [Tree; 3],
}

impl Level {
    fn open(level: &LevelRef, port: &Arc<dyn SegmentPort>) -> Result<Level> {
        let open = |at: usize, trees: &[Option<_>; 3]| Tree::open(Index::ALL[at], trees[at].as_ref(), port);
        let all = |trees: &[Option<_>; 3]| Ok([open(0, trees)?, open(1, trees)?, open(2, trees)?]);
        Ok(Level { current: all(&level.current)?, history: all(&level.history)? })
    }

    /// The live datoms.
    #[must_use]
    pub fn current(&self, index: Index) -> &Tree {
        &self.current[index as usize]
    }

    /// The closed intervals.
    #[must_use]
    pub fn history(&self, index: Index) -> &Tree {
        &self.history[index as usize]
    }
}

impl Base {
    /// Opens the database at the root `hash`. Reads the root, the schema, the statistics and every inner node.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE`, `DATA_LOSS`, `FORMAT_UNSUPPORTED` from the port.
    pub fn open(hash: Hash, port: Arc<dyn SegmentPort>) -> Result<Base> {
        let segment = one(&*port, &hash)?;
        let Segment::Root(build, root) = &*segment else { return Err(wrong(&hash)) };
        let [schema, stats] = [one(&*port, &root.schema)?, one(&*port, &root.stats)?];
        let Segment::Schema(schema) = &*schema else { return Err(wrong(&root.schema)) };
        let Segment::Stats(stats) = &*stats else { return Err(wrong(&root.stats)) };
        let levels = root.datom_levels().iter().map(|level| Level::open(level, &port));
        let mut levels = levels.collect::<Result<Vec<Level>>>()?;
        if !root.symbols_as_keywords {
            let holders = symbols::holders(&schema.schema, stats);
            for level in &mut levels {
                symbols::put_in_order(&mut level.current, &holders)?;
                symbols::put_in_order(&mut level.history, &holders)?;
            }
        }
        Ok(Base {
            hash,
            build: *build,
            root: Arc::new(root.clone()),
            schema: schema.schema.clone(),
            avet: schema.avet.clone(),
            stats: stats.clone(),
            levels: levels.into(),
            log: LogTree::open(root.log.as_ref(), &port)?,
            ids: Tree::open(Index::Avet, root.ids.as_ref(), &port)?,
            words: root
                .words()
                .map(|top| Tree::open(Index::Avet, Some(top), &port).map(WordTree))
                .transpose()?,
            port,
        })
    }

    /// The incarnation.
    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.build.incarnation
    }

    /// The last t it covers.
    #[must_use]
    pub fn t(&self) -> T {
        self.root.t
    }

    /// The oldest level.
    #[must_use]
    pub fn base_level(&self) -> &Level {
        self.levels.last().expect("a root without levels does not decode")
    }

    /// The tree of client ids.
    pub(crate) fn ids(&self) -> &Tree {
        &self.ids
    }

    /// The word indexes.
    pub(crate) fn words(&self) -> Option<&WordTree> {
        self.words.as_ref()
    }

    /// The stored size of the word indexes, in bytes.
    #[must_use]
    pub fn word_index_bytes(&self) -> u64 {
        self.words().map_or(0, |words| words.0.stored_bytes())
    }

    /// The source of its segments.
    #[must_use]
    pub fn port(&self) -> &Arc<dyn SegmentPort> {
        &self.port
    }

    /// The t of the transaction with this client-supplied id. O(log n); reads at most one leaf.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE`, `DATA_LOSS` from the port.
    pub fn t_of_client_id(&self, id: u128) -> Result<Option<T>> {
        let range = Range::attr_value(CLIENT_ID, Value::Uuid(id.into()));
        let Some(found) = self.ids.leaves(&range).next() else { return Ok(None) };
        let (leaf, rows) = found?;
        Ok(Some(leaf.t(rows.start)))
    }

    /// The transaction with this client-supplied id.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE`, `DATA_LOSS` from the port.
    pub fn transaction_by_client_id(&self, id: u128) -> Result<Option<TxBody>> {
        let Some(t) = self.t_of_client_id(id)? else { return Ok(None) };
        let Some((leaf, row)) = self.log.row(t)? else {
            return Err(damaged("client id refers to a missing transaction"));
        };
        leaf.body(row).map(Some)
    }

    /// The hash of every segment reachable from the root, including the root, once each and in arbitrary order. Used
    /// for copying, verification and garbage collection.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE`, `DATA_LOSS` from the port.
    pub fn reachable(&self) -> Result<Vec<Hash>> {
        let mut found = vec![self.hash, self.root.schema, self.root.stats];
        let levels = self.root.levels.iter();
        let trees = levels.flat_map(|level| level.current.iter().chain(&level.history).flatten());
        for tree in trees.chain(&self.root.log).chain(&self.root.ids) {
            for level in super::tree::read_levels(&*self.port, tree)? {
                found.extend(level.entries.iter().map(|entry| entry.hash));
            }
        }
        found.compact().sort_unstable();
        found.dedup();
        Ok(found)
    }
}

fn one(port: &dyn SegmentPort, hash: &Hash) -> Result<Arc<Segment>> {
    port.get(&[*hash])?.pop().ok_or_else(|| damaged("the store returned no segment"))
}

fn wrong(hash: &Hash) -> annals_edn::Error {
    damaged("root refers to a segment of the wrong kind").with("segment", hash)
}
