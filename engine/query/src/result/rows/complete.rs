//! Results that are read to their end, for which segments can be fetched far ahead.

use annals_edn::Error;

use super::{Position, RowBatch, Rows};
use crate::batches::frame::{FrameColumn, append_col};
use crate::run::pipeline::RunningPipeline;

/// Hints that the caller reads all of `rows`. This has no effect if the query has a limit.
#[must_use]
pub fn with_all_rows(mut rows: Rows<'_>) -> Rows<'_> {
    if !has_limit(&rows) {
        rows.pipe.iter_mut().for_each(RunningPipeline::expect_to_finish);
    }
    rows
}

/// Ends `rows` after `limit` rows, so that a function that fails on a later row does not fail the result.
#[must_use]
pub fn with_limit(mut rows: Rows<'_>, limit: u64) -> Rows<'_> {
    rows.left = rows.left.min(limit);
    rows
}

/// As [`Rows::next`], but concatenates batches until they have `least` rows. After each, `passed` receives the rows so far
/// and their position, so that a caller can still resume within the whole.
///
/// # Errors
/// As [`Rows::next`].
pub fn next_rows(
    rows: &mut Rows<'_>,
    least: usize,
    mut passed: impl FnMut(usize, &Position),
) -> Result<Option<RowBatch>, Error> {
    let first = rows.next()?;
    let Some(RowBatch { rows: mut count, columns }) = first else { return Ok(None) };
    passed(count, rows.position());
    if count >= least {
        return Ok(Some(RowBatch { rows: count, columns }));
    }
    let mut columns: Vec<FrameColumn> = columns.into_iter().map(FrameColumn::Data).collect();
    while count < least
        && let Some(batch) = rows.next()?
    {
        for (all, more) in columns.iter_mut().zip(batch.columns) {
            append_col(all, count, FrameColumn::Data(more), batch.rows);
        }
        count += batch.rows;
        passed(count, rows.position());
    }
    Ok(Some(RowBatch { rows: count, columns: columns.into_iter().map(|all| all.into_data(count)).collect() }))
}

fn has_limit(rows: &Rows<'_>) -> bool {
    rows.left.saturating_add(rows.position.rows) < u64::MAX
}
