//! Traversal from roots to their leaves, for verification and garbage collection.

use std::collections::HashSet;

use annals_db::segment::{Hash, Segment};

/// Segments that are looked at in one go.
pub(crate) const AT_A_TIME: usize = 64;

/// All that lies below some roots, each segment once, as far as whoever walks goes on.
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

    /// The next segments, `most` of them unless it is the end, each with its height: a leaf has 0, a root the greatest.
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

    /// Goes on to what `segment` names.
    pub fn descend(&mut self, segment: &Segment, height: u8) {
        self.waiting.extend(segment.names(height));
    }
}
