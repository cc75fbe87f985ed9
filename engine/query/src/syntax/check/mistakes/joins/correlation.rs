//! Rejects a subquery that names a variable of its caller without receiving it, which would correlate it in SQL.

use annals_db::Schema;
use annals_edn::Error;

use super::{Occurrences, unjoined};
use crate::syntax::ast::{Clause, Pattern, Query, Term, visit_clauses};

/// `is_outer` tells the names of the caller's variables.
///
/// A variable is rejected if it occurs once, where a pattern could join on it: as a value, or as the entity that holds a
/// reference. A total over all entities can therefore repeat its caller's `[?order :order/total ?total]`.
///
/// # Errors
/// `UNJOINED_VARIABLE`.
pub(crate) fn check_correlation(
    subquery: &Query,
    schema: &Schema,
    is_outer: impl Fn(&str) -> bool,
) -> Result<(), Error> {
    let occurrences = Occurrences::of(subquery);
    let mut patterns = Vec::new();
    visit_clauses(&subquery.clauses, &mut |clause| {
        if let Clause::Pattern(pattern) = clause {
            patterns.push(pattern);
        }
    });
    for pattern in patterns {
        let holder = is_reference(subquery, schema, pattern).then(|| pattern.e());
        let singles = holder.into_iter().chain([pattern.v()]).filter_map(|term| occurrences.single(term));
        let mut names = singles.map(|var| subquery.name(var).as_str());
        if let Some(name) = names.find(|name| is_outer(name)) {
            let message =
                format!("{name} is not passed to the subquery, so it differs from the {name} outside");
            let hint = format!(
                "to join on it, add {name} to :in of the subquery and to the arguments of q; to match anything, write _"
            );
            return Err(unjoined(message, hint).at(pattern.at.0));
        }
    }
    Ok(())
}

fn is_reference(query: &Query, schema: &Schema, pattern: &Pattern) -> bool {
    let Term::Const(id) = pattern.a() else { return false };
    let attribute = query.constant(id).as_keyword().and_then(|name| schema.attribute_of(name));
    attribute.is_some_and(|attribute| attribute.is_ref())
}
