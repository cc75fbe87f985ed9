//! Segments: the immutable, content-addressed blocks of trees, the log and roots, and the port that provides them.
//!
//! This module defines the formats (see docs/format.md), their partially decoded in-memory forms, and the trees built
//! from them. It does not store or cache anything, and does not decide when to index ([`crate::build`] merges novelty).
//! Scans and index jobs use it. All input is validated: bytes against their hash, and fields against the available
//! bytes. Corruption causes `DATA_LOSS`, never a panic.
//!
//! Reading order: [`envelope`] (the common header), [`leaf`] (datoms as columns, using `packed`, `texts`, `stream` and
//! `key_index`), [`inner`] (directories), [`tree`] (an open tree) and [`port`] (the source of segments).
//! `read_ahead` and `attempt` overlap the fetches of a read.

pub(crate) mod attempt;
pub mod base;
pub(crate) mod boundary;
mod decimals;
pub(crate) mod directories;
mod encoded;
pub mod envelope;
pub mod hash;
pub mod inner;
pub(crate) mod key_index;
pub mod leaf;
pub(crate) mod leaf_writer;
pub mod log_leaf;
pub mod log_tree;
pub(crate) mod packed;
pub mod port;
pub(crate) mod read_ahead;
pub mod root;
pub mod schema_segment;
pub(crate) mod selection;
pub mod sep;
pub(crate) mod simulated;
pub(crate) mod sketch;
pub mod stats;
pub(crate) mod stream;
pub(crate) mod succession;
pub(crate) mod symbols;
#[cfg(test)]
pub(crate) mod testing;
pub(crate) mod texts;
pub mod tree;
pub(crate) mod word_tree;
pub(crate) mod zone;

use std::sync::Arc;

pub use base::{Base, Level};
pub use directories::Directories;
pub use envelope::{Build, FORMAT_VERSION, Kind};
pub use hash::Hash;
pub use inner::{Entry, Inner, Span};
pub use leaf::{Leaf, MAX_LEAF_ROWS};
pub use log_leaf::LogLeaf;
pub use log_tree::LogTree;
pub(crate) use port::CountingPort;
pub use port::{Fetch, FetchHint, MemoryPort, Reads, SegmentPort};
pub(crate) use read_ahead::ReadAhead;
pub use root::{LevelRef, Root};
pub use schema_segment::SchemaSegment;
pub use sep::Edge;
pub use stats::{AttrStats, Stats};
pub use tree::{Leaves, Tree, TreeRef};

use crate::Result;
use crate::datoms::codec::damaged;

/// A segment in memory.
#[derive(Debug)]
pub enum Segment {
    /// datoms of one index
    Leaf(Arc<Leaf>),
    /// directory of a tree
    Inner(Inner),
    /// transactions
    LogLeaf(Arc<LogLeaf>),
    /// attributes and idents
    Schema(SchemaSegment),
    /// statistics per attribute
    Stats(Arc<Stats>),
    /// refers to all other segments
    Root(Build, Root),
}

impl Segment {
    /// Verifies `stored` against `hash`, and decodes it.
    ///
    /// # Errors
    /// `DATA_LOSS` if the hash does not match or the bytes are malformed; `FORMAT_UNSUPPORTED` for another format
    /// version.
    pub fn decode(hash: &Hash, stored: &[u8]) -> Result<Segment> {
        let opened = envelope::open(hash, stored)?;
        let segment = match opened.kind {
            Kind::Leaf => Leaf::read(&opened.payload).map(|leaf| Segment::Leaf(Arc::new(leaf))),
            Kind::Inner => Inner::read(&opened.payload).map(Segment::Inner),
            Kind::LogLeaf => {
                LogLeaf::read(opened.payload.into()).map(|leaf| Segment::LogLeaf(Arc::new(leaf)))
            }
            Kind::Schema => SchemaSegment::read(&opened.payload).map(Segment::Schema),
            Kind::Stats => Stats::read(&opened.payload).map(|stats| Segment::Stats(Arc::new(stats))),
            Kind::Root => Root::read(&opened.payload).map(|root| {
                let symbols_as_keywords = opened.version >= envelope::SYMBOLS_VERSION;
                Segment::Root(opened.build, Root { symbols_as_keywords, ..root })
            }),
        };
        segment.map_err(|error| error.with("segment", hash))
    }

    /// The approximate size in memory, in bytes, for use as a cache weight.
    #[must_use]
    pub fn weight(&self) -> usize {
        match self {
            Segment::Leaf(leaf) => leaf.weight(),
            Segment::Inner(inner) => inner.weight(),
            Segment::LogLeaf(leaf) => leaf.weight(),
            Segment::Schema(schema) => schema.weight(),
            Segment::Stats(stats) => stats.weight(),
            Segment::Root(_, root) => size_of::<Root>() + root.levels.len() * size_of::<LevelRef>(),
        }
    }

    /// The segments that this one refers to, each with its height above the leaves. A segment of height 0 has no
    /// children. Copying and verification traverse a database this way. `height` is the height of this segment; it is
    /// ignored for a root, whose trees have different heights.
    #[must_use]
    pub fn names(&self, height: u8) -> Vec<(Hash, u8)> {
        match self {
            Segment::Inner(inner) => {
                let below = height.saturating_sub(1);
                inner.entries.iter().map(|entry| (entry.hash, below)).collect()
            }
            Segment::Root(_, root) => root.names(),
            _ => Vec::new(),
        }
    }

    /// Re-encodes this root for another database, which starts from the same trees at the same t and then diverges.
    /// Returns the hash and stored bytes of the new root segment, or `None` if this segment is not a root.
    #[must_use]
    pub fn as_root_of(&self, build: Build) -> Option<(Hash, Vec<u8>)> {
        let Segment::Root(_, root) = self else { return None };
        let root = Root { previous: None, ..root.clone() };
        Some(root.seal(build))
    }

    pub(crate) fn as_inner(&self) -> Result<&Inner> {
        match self {
            Segment::Inner(inner) => Ok(inner),
            _ => Err(damaged("tree refers to a segment of the wrong kind")),
        }
    }
}
