//! The order of the rows that tie in a window. It depends on the names of the variables, and not on their numbers, which
//! follow the order of the clauses.

use annals_db::CompactSort;

use super::links::Links;
use super::{Catalog, inputs};
use crate::syntax::ast::{Binding, Clause, Query, Term, VarId, visit_clauses, visit_vars};
use crate::syntax::check::Departure;
use crate::values::variable::VarSet;

/// `rows` in the order in which they break the ties of a window after `clauses`: inputs, entities, other values, and
/// results of functions.
pub(crate) fn tie_order(query: &Query, clauses: &[Clause], rows: &VarSet) -> Vec<VarId> {
    let mut entities = VarSet::default();
    let mut computed = VarSet::default();
    visit_clauses(clauses, &mut |clause| match clause {
        Clause::Pattern(pattern) if let Term::Var(entity) = pattern.e() => entities.extend([entity]),
        Clause::Function(_, Binding::Scalar(result)) => computed.extend([*result]),
        _ => {}
    });
    let inputs = inputs(query);
    let mut others = Vec::from_iter(rows.without(&inputs).iter());
    others.compact().sort_by_key(|var| (!entities.has(*var), computed.has(*var), query.name(*var).as_str()));
    rows.within(&inputs).iter().chain(others).collect()
}

/// The first window whose ties 0.3.0 broke in another order, that of the numbers of the variables.
pub(super) fn departure(catalog: Catalog<'_>) -> Option<Departure> {
    let clauses = &catalog.query.clauses;
    let mut rows = VarSet::default();
    for (at, clause) in clauses.iter().enumerate() {
        if let Clause::Window(over) = clause
            && over.window.function.breaks_ties()
        {
            let links = Links::of(catalog, &clauses[..at]);
            let order = over.window.order.iter().map(|key| VarId(key.column as u32));
            let keys = links.determined_by(&order.chain(over.window.partition.iter().copied()).collect());
            let deciding = |order: Vec<VarId>| {
                let mut known = keys.clone();
                let mut decides = |var: &VarId| {
                    let is_open = !known.has(*var);
                    links.determine(&mut known, *var);
                    is_open
                };
                Vec::from_iter(order.into_iter().filter(&mut decides))
            };
            if deciding(tie_order(catalog.query, &clauses[..at], &rows)) != deciding(rows.iter().collect()) {
                let message = "rows that tie in the window can be in another order than in 0.3.0".to_owned();
                return Some(Departure { message, span: clause.span() });
            }
        }
        visit_vars(clause, &mut |var| rows.extend([var]));
    }
    None
}
