//! Database values filtered by a predicate on datoms ([`super::predicate`]).
//!
//! `$` is the unfiltered database value in the same view, without `since`. The definition of the predicate is taken
//! from the basis of the value.

use std::sync::Arc;

use annals_db::{Batch, Db, Filter};
use annals_edn::{Edn, Error};

use super::predicate::{DatomPredicate, OnFailure, Purpose, States};

/// Returns a database value that contains only the datoms that satisfy `predicate`. A datom must satisfy all filters,
/// regardless of the order in which filters and views are applied.
///
/// # Errors
/// `INVALID_VIEW` if `predicate` is not a datom predicate, `UNKNOWN_FUNCTION`, `NOT_A_DATA_FUNCTION`, `ARGS_MISMATCH`,
/// or an error in the function body. If the predicate fails during a read, the read fails.
pub fn filter(db: &Db, predicate: &Edn) -> Result<Db, Error> {
    let compiled = Arc::new(DatomPredicate::compile(&db.present(), predicate, Purpose::Filter)?);
    Ok(db.filtered(Arc::new(PredicateFilter(compiled))))
}

struct PredicateFilter(Arc<DatomPredicate>);

impl Filter for PredicateFilter {
    fn keep(&self, db: &Db, rows: &Batch) -> Result<Vec<bool>, Error> {
        // Views can be applied after the filter, so identifiers are resolved in each call.
        let states = States::of(db);
        self.0.clone().bind(states, None)?.keep(states, rows, OnFailure::Report)
    }

    fn name(&self) -> &str {
        self.0.name()
    }
}
