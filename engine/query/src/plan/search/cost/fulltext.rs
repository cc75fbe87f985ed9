//! Estimates a full-text search: once for the whole run, or by reading the strings of entities that are already bound.

use annals_edn::Error;

use super::{AccessMethod, AccessPath, Pricing};
use crate::functions::search::{ENTITY, SCORE};
use crate::plan::logical::Call;
use crate::plan::statistics::{NO_LIMIT, SearchCount};
use crate::plan::steps::LookupBy;
use crate::syntax::ast::Binding;
use crate::values::variable::VarSet;

/// Finding the words of a search.
const SEARCH: f64 = 20_000.0;
/// Finding and scoring one match.
const MATCH: f64 = 100.0;
/// Looking up one text, and splitting it into words.
pub(super) const TEXT: f64 = 2_000.0;
/// The assumed number of matches of a search that differs from row to row.
const SOME_MATCHES: f64 = 100.0;

impl Pricing<'_, '_> {
    /// The ways to run a call of `fulltext`.
    pub(super) fn fulltext(
        &mut self,
        call: &Call,
        binding: &Binding,
        bound: &VarSet,
    ) -> Result<Vec<AccessPath>, Error> {
        let is_fixed = call.vars().all(|var| self.fixed.has(var));
        let (Some(search), Binding::Relation(slots), true) = (call.search(), binding, is_fixed) else {
            return Ok(vec![AccessPath::each(
                AccessMethod::Plain,
                SOME_MATCHES,
                0.0,
                SEARCH + SOME_MATCHES * TEXT,
            )]);
        };
        let matches = self.statistics.search(search, SearchCount::Matches)?.max(1.0);
        let limit = self.statistics.search(search, SearchCount::Limit)?.max(1.0);
        let var = |column: usize| slots.get(column).copied().flatten();
        let entity = var(ENTITY).filter(|var| bound.has(*var));
        let joined = self.join_rows(matches.min(limit), [entity].into_iter())?;
        let whole = AccessPath { once: joined.once + SEARCH + matches * MATCH, ..joined };
        // Scores and limits depend on all matches.
        let is_test =
            entity.is_some() && limit > NO_LIMIT / 16.0 && var(SCORE).is_none_or(|var| self.private.has(var));
        let by_entity = AccessPath::each(AccessMethod::Lookup(LookupBy::Entity), joined.ratio, 0.0, TEXT);
        Ok([whole].into_iter().chain(is_test.then_some(by_entity)).collect())
    }
}
