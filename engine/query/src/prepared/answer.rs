//! Runs a query and returns its complete result.

use annals_edn::{Edn, Error};

use crate::prepared::Prepared;
use crate::pull::run::PullBatches;
use crate::result::rows::complete::{next_rows, with_all_rows};
pub use crate::result::shaper::Shaper;
use crate::run::budget::QueryCtx;
use crate::values::argument::Argument;

/// Runs a query to completion and returns its result in the shape that `:find` specifies.
///
/// # Errors
/// Errors from execution and pulls.
pub fn answer<'a>(prepared: &'a Prepared, args: &'a [Argument], ctx: QueryCtx<'a>) -> Result<Edn, Error> {
    let mut shaper = Shaper::new(prepared.checked(), args)?.within(&ctx);
    let mut rows = with_all_rows(prepared.run(args, ctx)?);
    let mut found = Vec::new();
    while let Some(batch) = next_rows(&mut rows, shaper.batch_rows(), |_, _| {})? {
        let mut shaped = shaper.rows(&batch)?;
        if found.is_empty() {
            found = shaped;
        } else {
            found.append(&mut shaped);
        }
    }
    Ok(shaper.shape(found))
}
