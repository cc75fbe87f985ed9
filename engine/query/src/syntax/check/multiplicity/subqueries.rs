//! Reads the subqueries of a query, for what they return. Each is checked and rewritten when it is prepared itself.

use annals_edn::Edn;

use super::model::{Catalog, RowModel};
use super::tables::{self, Table};
use crate::functions::Function;
use crate::syntax::ast::{Arg, Call, Clause, Input, Query, SourceId, visit_clauses};
use crate::syntax::check::{calls, components, scopes};
use crate::syntax::parse::{parse, parse_inputs};
use crate::values::datum::Datum;

/// Deeper subqueries cannot run.
const MAX_NESTED: usize = 16;

/// Adds the tables of the subqueries to `catalog`, whose query is nested in `depth` others.
pub(super) fn add_tables(catalog: &mut Catalog<'_>, depth: usize) {
    for call in calls_of(catalog.query) {
        if depth < MAX_NESTED
            && let Some(&Arg::Const(id)) = call.args.first()
            && let Some(table) = table(catalog, call, depth + 1)
        {
            catalog.subqueries.insert(id, table);
        }
    }
}

/// The calls of `query` whose subquery or rules are known only when they run.
pub(super) fn unknown(query: &Query) -> impl Iterator<Item = &Call> {
    let is_literal = |call: &Call| {
        let Some(Arg::Const(form)) = call.args.first() else { return false };
        // An invalid subquery is rejected when it is checked itself.
        let inputs = parse_inputs(query.constant(*form)).map(|subquery| subquery.inputs).unwrap_or_default();
        let is_computed =
            |(input, arg): (&Input, &Arg)| matches!((input, arg), (Input::Rules(_), Arg::Var(_)));
        !inputs.iter().zip(&call.args[1..]).any(is_computed)
    };
    calls_of(query).into_iter().filter(move |call| !is_literal(call))
}

/// For each column of the subquery `form`, whether it is nil in the row that a count returns if nothing matches. `None`
/// if there is no such row, or if it has no nil.
pub(in crate::syntax::check) fn nil_columns(form: &Edn) -> Option<Vec<bool>> {
    let row = parse(form).ok()?.row_of_no_matches()?;
    let columns = Vec::from_iter(row.iter().map(|value| *value == Datum::Nil));
    columns.contains(&true).then_some(columns)
}

fn table(outer: &Catalog<'_>, call: &Call, depth: usize) -> Option<Table> {
    let query = read(outer.query, call)?;
    let database = |input: usize| match call.args.get(input + 1) {
        Some(Arg::Source(source)) => outer.database(outer.source(*source)),
        _ => None,
    };
    let mut catalog = Catalog::new(&query, query.sources.iter().map(|it| database(it.input)).collect());
    add_tables(&mut catalog, depth);
    tables::add_rules(&mut catalog);
    let mut model = RowModel::new(&catalog, SourceId::CALLER);
    model.add_inputs();
    for stage in query.clauses.split_inclusive(Clause::is_window) {
        model.add_conjunction(stage);
        if let Some(Clause::Window(over)) = stage.last() {
            model.add_window(over);
        }
    }
    Table::of_subquery(&model)
}

/// The subquery of `call` with its rules. `None` if these are not literals, or if it is invalid.
fn read(outer: &Query, call: &Call) -> Option<Query> {
    let literal = |at: usize| match call.args.get(at)? {
        Arg::Const(id) => Some(outer.constant(*id)),
        _ => None,
    };
    let mut query = parse(literal(0)?).ok()?;
    let rules = match query.inputs.iter().position(|input| matches!(input, Input::Rules(_))) {
        Some(input) => Some(literal(input + 1)?),
        None => None,
    };
    let names = calls::add_rules(&mut query, rules).ok()?;
    calls::limit(&query).and_then(|()| calls::resolve(&mut query, &names)).ok()?;
    components::find(&mut query).and_then(|()| scopes::resolve(&mut query, &mut Vec::new())).ok()?;
    Some(query)
}

fn calls_of(query: &Query) -> Vec<&Call> {
    let mut calls = Vec::new();
    let bodies = query.rules.iter().flat_map(|rule| &rule.branches).map(|branch| &branch.clauses);
    for clauses in bodies.chain([&query.clauses]) {
        visit_clauses(clauses, &mut |clause| match clause {
            Clause::Predicate(call) | Clause::Function(call, _) if call.function == Function::Query => {
                calls.push(call);
            }
            _ => {}
        });
    }
    calls
}
