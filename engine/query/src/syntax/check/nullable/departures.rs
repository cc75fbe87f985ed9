//! Finds the calls that receive the nil of an optional value, and that 0.3.0 skipped for it.

use annals_edn::Span;

use super::{Analysis, NIL_AS_EMPTY, stages};
use crate::syntax::ast::Clause;
use crate::syntax::check::Departure;
use crate::values::variable::VarSet;

impl Analysis<'_> {
    /// The first such call in the query, its rules or its subqueries.
    pub(super) fn departure(&self) -> Option<Departure> {
        let in_rules = || {
            self.query.rules.iter().enumerate().find_map(|(number, rule)| {
                let mut branches = rule.branches.iter();
                branches.find_map(|branch| self.call_on_nil(&branch.clauses, self.received(number, branch)))
            })
        };
        let span = self.call_on_nil(&self.query.clauses, self.guards.clone()).or_else(in_rules)?;
        let message =
            "str, boolean or blank? receives the nil of an optional value, for which 0.3.0 did not call it";
        Some(Departure { message: message.to_owned(), span })
    }

    fn call_on_nil(&self, clauses: &[Clause], mut nullable: VarSet) -> Option<Span> {
        stages(clauses).find_map(|stage| {
            nullable = self.nullable_in_stage(stage, nullable.clone());
            stage.iter().find_map(|clause| self.call_on_nil_in(clause, &nullable))
        })
    }

    fn call_on_nil_in(&self, clause: &Clause, nullable: &VarSet) -> Option<Span> {
        let present: VarSet = match clause {
            // It removes the row, as it did.
            Clause::Predicate(call) if call.function.name() == "boolean" => return None,
            Clause::Predicate(call) | Clause::Function(call, _) => {
                let is_own =
                    NIL_AS_EMPTY.contains(&call.function.name()) && call.vars().any(|var| nullable.has(var));
                let is_nested =
                    self.subqueries.get(&call.number).is_some_and(|subquery| subquery.has_departure);
                return (is_own || is_nested).then_some(call.at.0);
            }
            Clause::Optional(optional) => optional.outputs.iter().copied().collect(),
            Clause::Given(given) => VarSet::from_iter([given.guard]),
            _ => VarSet::default(),
        };
        clause.bodies().iter().find_map(|body| self.call_on_nil(body, nullable.without(&present)))
    }
}
