//! Cuts the visible rows of a scan into batches whose sizes depend neither on hidden rows nor on its sources.
//!
//! A scan cuts its batches before a policy hides rows. The batch boundaries decide which of several errors a query
//! reports, and how many rows precede it, so they would reveal how many hidden values lie between two visible ones.

use annals_db::range::BATCH_ROWS;
use annals_edn::Error;

use crate::batches::frame::DataFrame;

/// The size of the first batch. It is small, so that a query with a limit reads little more than it needs.
const FIRST_ROWS: usize = 16;
const GROWTH: usize = 4;

/// The rows that have been read and not yet passed on.
pub(super) struct Regrouping {
    /// the last batch that was read, and the number of its rows that have been used
    current: (DataFrame, usize),
    /// the size of the next batch
    rows: usize,
    /// each batch is this many times as large as the previous one
    growth: usize,
}

impl Regrouping {
    pub(super) fn new() -> Regrouping {
        Regrouping { current: (DataFrame::empty(0), 0), rows: FIRST_ROWS, growth: GROWTH }
    }

    /// For rows that are expensive in later steps, such as transactions: the first batch has `rows`, and later ones double.
    pub(super) fn doubling(rows: usize) -> Regrouping {
        Regrouping { rows: rows.clamp(1, BATCH_ROWS), growth: 2, ..Regrouping::new() }
    }

    /// The next batch of the rows that `read` returns. `read` must keep returning `None` after its end.
    pub(super) fn next(
        &mut self,
        mut read: impl FnMut() -> Result<Option<DataFrame>, Error>,
    ) -> Result<Option<DataFrame>, Error> {
        let mut batch = DataFrame::empty(0);
        while batch.rows < self.rows {
            let (current, used) = &mut self.current;
            let count = (self.rows - batch.rows).min(current.rows - *used);
            if count == 0 {
                let Some(frame) = read()? else { break };
                self.current = (frame, 0);
            } else if count == current.rows {
                batch.append(std::mem::replace(current, DataFrame::empty(0)));
            } else {
                batch.append(current.slice(*used..*used + count));
                *used += count;
            }
        }
        self.rows = (self.rows * self.growth).min(BATCH_ROWS);
        Ok(Some(batch).filter(|batch| batch.rows > 0))
    }
}
