//! A compact copy of one attribute, by entity or by value, for thousands of scattered keys such as the product of each
//! order line.
//!
//! An index lookup needs sorted keys and a descent to each leaf. After one scan, this table finds a key with two or
//! three memory accesses. It takes 1 to 5 bytes per row for most attributes, and a quarter of a byte per id if only
//! the existence of a match matters.

mod key_index;
mod values;

use annals_db::{Attribute, Db, Index, ValueType};
use annals_edn::Error;

use super::matches::Matches;
use super::request::LookupRequest;
use crate::batches::frame::DataFrame;
use crate::run::budget::Budget;
use crate::sources::{Source, V};
use crate::values::variable::{VarId, VarSet};
use key_index::KeyIndex;
use values::{MAX_CODES, TableValues};

/// The matches of every key.
pub(super) struct LookupTable {
    keys: KeyIndex,
    /// the position opposite the key, if the step binds it
    values: TableValues,
}

/// The likely size of a row of the table for `request`.
pub(super) fn row_bytes(db: &Db, attribute: &Attribute, request: &LookupRequest) -> usize {
    let is_few = || db.distinct_values(attribute.id).is_some_and(|values| values <= MAX_CODES as u64);
    match attribute.value_type {
        Some(ValueType::Ref) if request.by == V => 6,
        _ if request.by == V => 32,
        _ if request.outs.is_empty() => 1,
        Some(ValueType::Boolean) => 2,
        Some(ValueType::Keyword | ValueType::String) if is_few() => 2,
        Some(ValueType::Ref | ValueType::Long | ValueType::BigDec) => 5,
        Some(ValueType::Instant | ValueType::Double) => 9,
        _ => 32,
    }
}

impl LookupTable {
    /// Loads the matches of `request` for all keys, about `rows` rows; `None` if they do not fit in memory.
    pub(super) fn load(
        budget: &Budget<'_>,
        source: &dyn Source<'_>,
        request: &LookupRequest,
        rows: usize,
    ) -> Result<Option<LookupTable>, Error> {
        let mut scan = request.scan.clone();
        scan.wanted[request.by] = true;
        scan.index = if request.by == V { Index::Avet } else { Index::Aevt };
        scan.reading = crate::sources::Reading::InOrder;
        let mut cursor = source.scan(&scan)?;
        let mut keys = KeyIndex::new(rows, budget.share());
        let mut values = TableValues::new(rows, budget.share());
        while let Some(mut fields) = cursor.next()? {
            budget.moved(fields.rows)?;
            if fields.rows == 0 {
                continue;
            }
            keys.append(budget, &fields.take(request.by)?, fields.rows)?;
            if let Some((position, _)) = request.outs.first() {
                values.append(fields.take(*position)?, fields.rows);
            }
            if !budget.may_keep(keys.bytes() + values.bytes()) {
                return Ok(None);
            }
        }
        keys.finish();
        values.finish();
        Ok(Some(LookupTable { keys, values }))
    }

    /// Joins the rows of `frame` with the matches of `key`, and binds them to `out`. Without `out`, each row passes at
    /// most once.
    pub(super) fn join(
        &self,
        budget: &Budget<'_>,
        frame: DataFrame,
        key: VarId,
        out: Option<VarId>,
        keep: &VarSet,
    ) -> Result<DataFrame, Error> {
        let numbers = self.keys.find(frame.bound(key)?, frame.rows);
        let matches = match self.keys.starts().filter(|_| out.is_some()) {
            Some(starts) => Matches::grouped(budget, &numbers, starts)?,
            None => Matches::single(numbers),
        };
        budget.read(matches.found().len());
        budget.check_bytes(matches.found().len() * 16)?;
        let mut joined = matches.input_rows(budget, frame, keep)?;
        if let Some(out) = out {
            joined.set(out, self.values.gather(budget, matches.found())?);
        }
        Ok(joined)
    }
}
