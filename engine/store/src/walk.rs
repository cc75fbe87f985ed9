//! Traversal from roots to their leaves, for verification and garbage collection.

use std::collections::HashSet;

use annals_db::segment::{Hash, Segment};

/// The number of segments visited per batch.
pub(crate) const AT_A_TIME: usize = 64;

/// Visits each segment reachable from a set of roots once. The caller decides where to descend.
#[derive(Debug)]
pub struct Walk {
    waiting: Vec<(Hash, u8)>,
    seen: HashSet<Hash>,
}

impl Walk {
    /// Begins at `roots`.
    #[must_use]
    pub fn new(roots: impl IntoIterator<Item = Hash>) -> Walk {
        Walk { waiting: roots.into_iter().map(|root| (root, u8::MAX)).collect(), seen: HashSet::new() }
    }

    /// Returns up to `most` segments, and fewer only at the end. Each has its height: 0 for a leaf, the maximum for a
    /// root.
    pub fn step(&mut self, most: usize) -> Vec<(Hash, u8)> {
        let mut next = Vec::new();
        while next.len() < most
            && let Some((hash, height)) = self.waiting.pop()
        {
            if self.seen.insert(hash) {
                next.push((hash, height));
            }
        }
        next
    }

    /// Adds the children of `segment` to the traversal.
    pub fn descend(&mut self, segment: &Segment, height: u8) {
        self.waiting.extend(segment.names(height));
    }
}
