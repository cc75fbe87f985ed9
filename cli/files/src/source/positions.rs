//! The positions of the records in a file. For short records they are as large as the file, so they are spooled too.

use std::ops::Range;

use annals_edn::Error;

use crate::spool::{Content, Spool};

const OFFSET_BYTES: usize = size_of::<usize>();

/// Collects positions.
#[derive(Default)]
pub struct PositionWriter(Spool);

/// A list of byte ranges.
pub struct Positions {
    /// The start and the end of each.
    offsets: Content,
    /// The number of leading ranges that have been removed.
    removed: usize,
}

impl PositionWriter {
    pub fn push(&mut self, position: Range<usize>) {
        self.0.push([position.start, position.end].map(usize::to_ne_bytes).as_flattened());
    }

    pub fn finish(self) -> Result<Positions, Error> {
        Ok(Positions { offsets: self.0.finish()?, removed: 0 })
    }
}

impl Positions {
    pub fn of(positions: impl IntoIterator<Item = Range<usize>>) -> Result<Positions, Error> {
        let mut writer = PositionWriter::default();
        positions.into_iter().for_each(|position| writer.push(position));
        writer.finish()
    }

    pub fn len(&self) -> usize {
        self.offsets.len() / (2 * OFFSET_BYTES) - self.removed
    }

    /// Panics unless `at` is below the length.
    pub fn get(&self, at: usize) -> Range<usize> {
        let (offsets, start) = (self.offsets.as_chunks::<OFFSET_BYTES>().0, 2 * (self.removed + at));
        usize::from_ne_bytes(offsets[start])..usize::from_ne_bytes(offsets[start + 1])
    }

    pub fn iter(&self) -> impl Iterator<Item = Range<usize>> {
        (0..self.len()).map(|at| self.get(at))
    }

    /// Removes the first position, if there is one.
    pub fn remove_first(&mut self) {
        self.removed += self.len().min(1);
    }
}
