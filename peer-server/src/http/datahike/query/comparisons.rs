//! Rewrites the comparisons of an attribute variable with keywords in rules, `or`, `not` and subqueries.
//!
//! There, the variable is an entity id in Annals and a keyword in Datahike, so its ident is compared instead.

use annals_edn::{Edn, Node};

use super::patterns::{is_open, section, symbol, where_mut};
use crate::http::datahike::pointers::is_database;

const COMPARISONS: [&str; 4] = ["=", "not=", "!=", "contains?"];
/// The variable for the ident, which is local to each rewritten comparison.
const IDENT: &str = "?_ident";

/// Rewrites `query`, and the rules among its `inputs`. Returns whether `query` has changed.
pub(super) fn compare_idents(query: &mut Edn, inputs: &mut [Edn]) -> bool {
    let position = |name: &str| match section(query, "in") {
        Some(declared) => declared.iter().position(|input| symbol(input) == Some(name)),
        None => (name == "$").then_some(0),
    };
    if !position("$").and_then(|at| inputs.get(at)).is_some_and(is_database) {
        return false;
    }
    let rules = position("%").and_then(|at| inputs.get_mut(at)).and_then(elements_mut);
    for rule in rules.into_iter().flatten().filter_map(elements_mut) {
        if let [_head, body @ ..] = rule {
            rewrite_scope(body, 0);
        }
    }
    // The patterns at the top level already bind keywords.
    where_mut(query).is_some_and(|(items, clauses)| rewrite_scope(&mut items[clauses], 1))
}

/// Rewrites the comparisons of the attribute variables of the patterns that are nested at least `min_depth` deep.
fn rewrite_scope(clauses: &mut [Edn], min_depth: usize) -> bool {
    let mut attributes = Vec::new();
    visit_clauses(clauses, 0, &mut |clause, depth| {
        if let Some([entity, attribute, ..]) = clause.as_vector()
            && entity.as_list().is_none()
            && !symbol(entity).is_some_and(|name| name.starts_with('$'))
            && is_open(attribute)
            && depth >= min_depth
        {
            attributes.push(attribute.clone());
        }
    });
    let mut has_changed = false;
    visit_clauses(clauses, 0, &mut |clause, _| {
        if let Some((items, inner)) = subquery(clause).and_then(where_mut) {
            has_changed |= rewrite_scope(&mut items[inner], 0);
        } else if let Some(rewritten) = of_ident(clause, &attributes) {
            *clause = rewritten;
            has_changed = true;
        }
    });
    has_changed
}

/// Calls `visit` with each clause that has no others in it. The readers limit the depth.
fn visit_clauses(clauses: &mut [Edn], depth: usize, visit: &mut impl FnMut(&mut Edn, usize)) {
    for clause in clauses {
        let body = match clause.as_seq().and_then(<[_]>::first).and_then(symbol) {
            Some("or" | "and" | "not") => 1,
            Some("or-join" | "not-join") => 2,
            _ => {
                visit(clause, depth);
                continue;
            }
        };
        let inner = elements_mut(clause).and_then(|parts| parts.get_mut(body..));
        visit_clauses(inner.unwrap_or_default(), depth + 1, visit);
    }
}

/// The literal query of `[(q query …) binding]`.
fn subquery(clause: &mut Edn) -> Option<&mut Edn> {
    match elements_mut(elements_mut(clause)?.first_mut()?)? {
        [function, query, ..] if symbol(function) == Some("q") => Some(query),
        _ => None,
    }
}

/// Converts `[(= ?a :c/name)]` to `(or-join [?a] (and [(ident $ ?a) ?_ident] [(= ?_ident :c/name)]))`.
fn of_ident(clause: &Edn, attributes: &[Edn]) -> Option<Edn> {
    let [call] = clause.as_vector()? else { return None };
    let [function, left, right] = call.as_seq()? else { return None };
    let is_keywords = |form: &Edn| {
        form.as_set().unwrap_or(std::slice::from_ref(form)).iter().all(|item| item.as_keyword().is_some())
    };
    let (variable, operands) = match (left, right) {
        _ if !COMPARISONS.contains(&symbol(function)?) => return None,
        _ if attributes.contains(left) && is_keywords(right) => (left, [Edn::symbol(IDENT), right.clone()]),
        _ if attributes.contains(right) && is_keywords(left) => (right, [left.clone(), Edn::symbol(IDENT)]),
        _ => return None,
    };
    let ident = Edn::list(vec![Edn::symbol("ident"), Edn::symbol("$"), variable.clone()]);
    let comparison = Edn::list(std::iter::once(function.clone()).chain(operands).collect());
    let steps =
        vec![Edn::symbol("and"), Edn::vector(vec![ident, Edn::symbol(IDENT)]), Edn::vector(vec![comparison])];
    Some(Edn::list(vec![Edn::symbol("or-join"), Edn::vector(vec![variable.clone()]), Edn::list(steps)]))
}

fn elements_mut(form: &mut Edn) -> Option<&mut [Edn]> {
    match &mut form.node {
        Node::Vector(items) | Node::List(items) => Some(items),
        _ => None,
    }
}
