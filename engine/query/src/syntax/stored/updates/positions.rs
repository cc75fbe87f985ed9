//! Numbers the elements of a list that a clause binds, as in `[(get ?order :lines) [[?item ?count]]]`. Equal elements would
//! otherwise be one row.

use annals_edn::{Edn, Node, Symbol};

use super::{is_call, is_list_binding, is_source, is_symbol};
use crate::syntax::parse::variable;
use crate::syntax::stored::link::calls_unknown;

/// The variable for the position of an element, if `clause`, which has the given `index`, binds a list that it computes
/// from variables. What a query returns has no equal rows.
pub(super) fn position_variable(index: usize, clause: &Edn) -> Option<Symbol> {
    let [call, binding] = clause.as_seq()? else { return None };
    let (name, args) = call.as_seq()?.split_first()?;
    let is_query = is_symbol(name, "q") || args.iter().any(is_source) || calls_unknown(clause);
    let has_variable = args.iter().any(|arg| variable(arg).is_some());
    let is_list = is_call(call) && is_list_binding(binding) && has_variable && !is_query;
    is_list.then(|| Symbol::new(format!("?annals/position-in-{index}")))
}

/// `clauses`, which also bind the positions that are among `columns`.
pub(in crate::syntax::stored) fn with_positions(clauses: &[Edn], columns: &[Symbol]) -> Edn {
    let mut all = Vec::new();
    for (index, clause) in clauses.iter().enumerate() {
        match (position_variable(index, clause), clause.as_seq()) {
            (Some(position), Some([call, binding])) if columns.contains(&position) => {
                all.extend(numbered(call, binding, position));
            }
            _ => all.push(clause.clone()),
        }
    }
    Edn::vector(all)
}

/// The clauses that replace `[call binding]`.
fn numbered(call: &Edn, binding: &Edn, position: Symbol) -> [Edn; 6] {
    let [list, count, range, rows, is_string] = ["list", "count", "range", "rows", "is-string"]
        .map(|role| Edn::new(Node::Symbol(Symbol::new(format!("{position}-{role}")))));
    let element = &binding.as_seq().expect("only a list binding has a position")[0];
    let (prepend, parts) = match element.as_seq() {
        Some(parts) => (Edn::symbol("cons"), parts),
        None => (Edn::symbol("vector"), std::slice::from_ref(element)),
    };
    let row = Edn::vector([&[Edn::new(Node::Symbol(position))], parts].concat());
    let clause = |name: &'static str, args: &[&Edn], result: &Edn| {
        let call = std::iter::once(Edn::symbol(name)).chain(args.iter().copied().cloned());
        Edn::vector(vec![Edn::list(call.collect()), result.clone()])
    };
    [
        Edn::vector(vec![call.clone(), list.clone()]),
        clause("count", &[&list], &count),
        clause("range", &[&count], &range),
        clause("map", &[&prepend, &range, &list], &rows),
        // `map` accepts a string, which the binding must still reject.
        clause("string?", &[&list], &is_string),
        clause("if", &[&is_string, &list, &rows], &Edn::vector(vec![row])),
    ]
}
