//! The transactions of a bulk load of a file, which a later run must recognize whichever path it takes.

use std::ops::Range;

use super::file::ImportFile;

/// The size of the text from which a transaction of a load takes no further record.
const BATCH_BYTES: usize = 1 << 20;

/// What a bulk load of a file has done.
pub struct Loaded {
    /// The records that it has left for transactions, in order.
    pub left: Vec<usize>,
    /// The number of its datoms; `None` if an earlier run has loaded them.
    pub datoms: Option<u64>,
}

/// The records of each transaction of a bulk load.
pub fn batches_of_load(file: &ImportFile, batch: usize) -> Vec<Range<usize>> {
    let (mut ranges, mut start, mut bytes) = (Vec::new(), 0, 0);
    for end in 1..=file.len() {
        bytes += file.source.piece(end - 1).len();
        if end - start == batch || bytes >= BATCH_BYTES || end == file.len() {
            ranges.push(start..end);
            (start, bytes) = (end, 0);
        }
    }
    ranges
}
