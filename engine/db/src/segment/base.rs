//! A root opened for reading. All its segments except the leaves are in memory.

use std::sync::{Arc, Mutex, OnceLock};

use rustc_hash::FxHashSet;

use super::attempt::{self, overlapped};
use super::envelope::Build;
use super::log_tree::LogTree;
use super::port::{FetchHint, SegmentPort};
use super::root::Root;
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
    ids: Arc<[Tree]>,
    words: Option<WordTree>,
    port: Arc<dyn SegmentPort>,
    pub(crate) last_id: Arc<LastId>,
}

/// The client id of the last transaction of a root, which is stored only in a leaf of the log.
#[derive(Default)]
pub(crate) struct LastId {
    pub(crate) known: OnceLock<Option<u128>>,
    /// held while that leaf is fetched, so that a stalled store blocks only one thread
    pub(crate) fetching: Mutex<()>,
}

/// The trees of one level, by index in the order of [`Index::ALL`].
#[derive(Clone)]
pub struct Level {
    current: [Tree; 3],
    history: [Tree; 3],
}

impl Level {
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
        let others = [root.schema, root.stats]
            .into_iter()
            .chain(root.log.filter(|top| top.height > 0).map(|top| top.hash));
        let _fetches: Vec<_> =
            others.map(|hash| attempt::start(&*port, &hash, FetchHint::default())).collect();
        let (mut levels, ids, words) = open_trees(root, &port)?;
        let [schema, stats] = [one(&*port, &root.schema)?, one(&*port, &root.stats)?];
        let Segment::Schema(schema) = &*schema else { return Err(wrong(&root.schema)) };
        let Segment::Stats(stats) = &*stats else { return Err(wrong(&root.stats)) };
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
            ids: ids.into(),
            words: root.words().map(|_| WordTree(words)),
            port,
            last_id: Arc::default(),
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

    /// The trees of client ids, the youngest first.
    pub(crate) fn ids(&self) -> &[Tree] {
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

    /// The t of the transaction with this client-supplied id. O(log n); reads one leaf per level, in one round trip.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE`, `DATA_LOSS` from the port.
    pub fn t_of_client_id(&self, id: u128) -> Result<Option<T>> {
        let range = Range::attr_value(CLIENT_ID, Value::Uuid(id.into()));
        let find =
            |tree: &&Tree| Ok(tree.leaves(&range).next().transpose()?.map(|(leaf, rows)| leaf.t(rows.start)));
        overlapped(self.ids(), find).find_map(Result::transpose).transpose()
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
        let trees = trees.chain(&self.root.log).chain(&self.root.ids);
        for levels in overlapped(trees, |tree| super::tree::read_levels(&*self.port, tree)) {
            for level in levels? {
                found.extend(level.entries.iter().map(|entry| entry.hash));
            }
        }
        found.compact().sort_unstable();
        found.dedup();
        Ok(found)
    }
}

/// Opens the levels, the trees of client ids and that of the word indexes, with one round trip for each height.
fn open_trees(root: &Root, port: &Arc<dyn SegmentPort>) -> Result<(Vec<Level>, Vec<Tree>, Tree)> {
    let of_levels = root.datom_levels().iter().flat_map(|level| level.current.iter().chain(&level.history));
    let tops = Index::ALL.into_iter().cycle().zip(of_levels.map(Option::as_ref));
    let tops = tops.chain(root.id_trees().chain([root.words()]).map(|top| (Index::Avet, top)));
    let mut trees = overlapped(tops, |(index, top)| Tree::open(*index, *top, port));
    let mut next = || trees.next().expect("every top has a tree");
    let mut levels = Vec::with_capacity(root.datom_levels().len());
    for _ in root.datom_levels() {
        levels.push(Level { current: [next()?, next()?, next()?], history: [next()?, next()?, next()?] });
    }
    let ids = root.id_trees().map(|_| next()).collect::<Result<_>>()?;
    Ok((levels, ids, next()?))
}

fn one(port: &dyn SegmentPort, hash: &Hash) -> Result<Arc<Segment>> {
    port.get(&[*hash])?.pop().ok_or_else(|| damaged("the store returned no segment"))
}

fn wrong(hash: &Hash) -> annals_edn::Error {
    damaged("root refers to a segment of the wrong kind").with("segment", hash)
}
