//! The result of a subscription at one basis. It is immutable, and shares its unchanged slices with its predecessor.

mod difference;
mod edit;
mod groups;

use std::ops::RangeInclusive;
use std::sync::Arc;

use annals_edn::Error;

use crate::rows::Slice;
pub use difference::{Difference, Splice};

/// All entity ids.
pub(crate) const ALL: RangeInclusive<u64> = 0..=u64::MAX;

/// The rows of a query or a pull, the datoms of a scope, or an error. The default is the empty result.
#[derive(Debug, Default)]
pub struct Answer {
    shape: Shape,
    /// by ascending window; together they cover all ids
    pub(crate) parts: Vec<Part>,
    digest: u128,
    rows: usize,
    bytes: usize,
    error: Option<Error>,
}

/// What the groups of an answer are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Shape {
    /// consecutive rows of a list
    #[default]
    List,
    /// the entities of a scope, each in one slice
    Entities,
    /// the entities of a scope with a pattern, which several slices can reach
    SharedEntities,
}

/// A slice, and the figures of its evaluation.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    /// the first id of its window, which ends where the next begins
    pub(crate) start: u64,
    pub(crate) slice: Arc<Slice>,
    /// the rows of the slice
    pub(crate) rows: usize,
    /// the rows of the query, which for a scope are fewer
    pub(crate) found: usize,
    /// the keys and regions of its read set
    pub(crate) reads: usize,
    /// the memory of the slice, its read set and its index entries
    pub(crate) bytes: usize,
    /// if splitting it did not pay, the rows of the query up to which that is not tried again
    pub(crate) whole_up_to: usize,
}

impl Answer {
    /// The answer that consists of `parts`, some of which may be those of `previous`.
    pub(crate) fn new(shape: Shape, parts: Vec<Part>, previous: &Answer) -> Answer {
        let (rows, bytes) = parts.iter().fold((0, 0), |sum, part| (sum.0 + part.rows, sum.1 + part.bytes));
        let mut answer = Answer { shape, parts, digest: 0, rows, bytes, error: None };
        let mut digest = previous.digest;
        groups::each_change(previous, &answer, |change| {
            let [old, new] = [change.old, change.new].map(|group| group.map_or(0, |group| group.hash()));
            digest = digest.wrapping_sub(old).wrapping_add(new);
        });
        answer.digest = digest;
        answer
    }

    /// The answer of a failed evaluation, which keeps `bytes` for its read set.
    pub(crate) fn failed(error: Error, bytes: usize) -> Answer {
        Answer { error: Some(error), bytes, ..Answer::default() }
    }

    /// The answer that is only `error`.
    #[must_use]
    pub fn of_error(error: Error) -> Answer {
        Answer::failed(error, 0)
    }

    /// The error, if the evaluation failed.
    #[must_use]
    pub fn error(&self) -> Option<&Error> {
        self.error.as_ref()
    }

    /// A hash of the rows and their order. Equal results have equal digests, wherever and however they were computed.
    #[must_use]
    pub fn digest(&self) -> u128 {
        self.digest
    }

    /// The number of rows or datoms. An entity that several slices reach counts once for each.
    #[must_use]
    pub fn rows(&self) -> usize {
        self.rows
    }

    /// Whether it is the answer to a scope.
    #[must_use]
    pub fn is_scope(&self) -> bool {
        self.shape != Shape::List
    }

    /// The number of slices.
    #[must_use]
    pub fn slices(&self) -> usize {
        self.parts.len()
    }

    /// The approximate memory of the rows, their read sets and the index entries for those.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// What turns `old`, an answer to the same subject, into this one. A failed answer counts as empty. O(slices +
    /// rows of the slices that they do not share).
    #[must_use]
    pub fn difference(&self, old: &Answer) -> Difference {
        difference::between(old, self)
    }
}
