//! Finds the *local* inputs: collections and relations that only `given` and `optional` clauses use.
//!
//! Such an input is a list of alternatives for those clauses, like `= ANY($1)` in SQL. It does not multiply the rows around
//! them, and it does not remove them if it is empty.

use rustc_hash::FxHashMap;

use super::Departure;
use crate::syntax::ast::{Binding, Clause, Input, Query, RuleCall, Term, visit_vars};
use crate::values::variable::VarSet;

/// How clauses use the variables of an input. The greatest use of several counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Use {
    Unused,
    /// in a `given` that always applies, and to all rows
    Filter,
    /// in another `given`, or in an `optional`
    Nested,
    /// outside both
    Direct,
}

struct UseFinder<'q> {
    query: &'q Query,
    inputs: VarSet,
    /// by rule and position
    params: FxHashMap<(usize, usize), Use>,
}

/// The indexes of the local inputs.
pub(super) fn find(query: &Query) -> Vec<usize> {
    uses(query).into_iter().map(|(input, _)| input).collect()
}

/// The first local input whose rows had an effect outside its clauses in 0.3.0.
pub(super) fn departure(query: &Query) -> Option<Departure> {
    let (input, _) = uses(query).into_iter().find(|(_, used)| *used == Use::Nested || query.has_windows())?;
    let Input::Binding(_, at) = &query.inputs[input] else { unreachable!("only a binding is local") };
    let message = "only given and optional clauses use the collection, which 0.3.0 joined to every row";
    Some(Departure { message: message.to_owned(), span: at.0 })
}

/// The local inputs, each with its use.
fn uses(query: &Query) -> Vec<(usize, Use)> {
    let is_list =
        |input: &Input| matches!(input, Input::Binding(Binding::Collection(_) | Binding::Relation(_), _));
    if !query.inputs.iter().any(is_list) || !query.has_constructs() {
        return Vec::new();
    }
    let mut finder = UseFinder { query, inputs: VarSet::default(), params: FxHashMap::default() };
    let mut needed = VarSet::from_iter(query.basis());
    for input in &query.inputs {
        if let Input::Binding(binding, _) = input {
            needed.extend(binding.vars().filter(|var| !finder.inputs.add(*var)));
        }
    }
    let mut local = Vec::new();
    for (at, input) in query.inputs.iter().enumerate() {
        if let Input::Binding(binding @ (Binding::Collection(_) | Binding::Relation(_)), _) = input
            && let vars = VarSet::from_iter(binding.vars())
            && !vars.meets(&needed)
            && let used @ (Use::Filter | Use::Nested) = finder.in_clauses(&query.clauses, &vars)
        {
            local.push((at, used));
        }
    }
    local
}

impl UseFinder<'_> {
    fn in_clauses(&mut self, clauses: &[Clause], vars: &VarSet) -> Use {
        clauses.iter().map(|clause| self.in_clause(clause, vars)).max().unwrap_or(Use::Unused)
    }

    fn in_clause(&mut self, clause: &Clause, vars: &VarSet) -> Use {
        let mut is_mentioned = false;
        visit_vars(clause, &mut |var| is_mentioned |= vars.has(var));
        match clause {
            _ if !is_mentioned => Use::Unused,
            Clause::Given(given) if vars.has(given.guard) => match self.in_clauses(&given.clauses, vars) {
                Use::Nested => Use::Nested,
                _ => Use::Filter,
            },
            Clause::Given(_) => Use::Nested,
            // Without another key, the input is the left side of the join.
            Clause::Optional(optional) if optional.keys.iter().any(|key| !self.inputs.has(*key)) => {
                Use::Nested
            }
            Clause::Optional(_) | Clause::Not(_) | Clause::Or(_) => {
                let uses = clause.bodies().iter().map(|body| self.in_clauses(body, vars));
                uses.max().unwrap_or(Use::Direct).max(Use::Nested)
            }
            Clause::Rule(call) => self.in_call(call, vars),
            _ => Use::Direct,
        }
    }

    fn in_call(&mut self, call: &RuleCall, vars: &VarSet) -> Use {
        let is_passed = |at: &usize| matches!(call.args[*at], Term::Var(var) if vars.has(var));
        let uses = (0..call.args.len()).filter(is_passed).map(|at| self.in_param(call.rule, at));
        uses.max().unwrap_or(Use::Unused)
    }

    fn in_param(&mut self, number: usize, at: usize) -> Use {
        if let Some(known) = self.params.get(&(number, at)) {
            return *known;
        }
        let query = self.query;
        let Some(rule) = query.rules.get(number).filter(|rule| !rule.recursive) else { return Use::Direct };
        // The recursive rules of a subquery are not marked yet.
        self.params.insert((number, at), Use::Direct);
        let mut used = if rule.branches.len() > 1 { Use::Nested } else { Use::Unused };
        for branch in &rule.branches {
            let param = branch.head[at];
            let is_repeated = branch.head.iter().filter(|var| **var == param).count() > 1;
            let in_body = self.in_clauses(&branch.clauses, &VarSet::from_iter([param]));
            used = used.max(if is_repeated { Use::Direct } else { in_body });
        }
        self.params.insert((number, at), used);
        used
    }
}
