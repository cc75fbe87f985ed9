//! Decides which inputs accept nil: the guards of `given`, and the optional sort keys that a page continues from.

use rustc_hash::FxHashMap;

use super::Analysis;
use crate::functions::Function;
use crate::syntax::ast::{Arg, Binding, Clause, Input, VarId, visit_clauses, visit_vars};
use crate::values::variable::VarSet;

impl Analysis<'_> {
    /// The indexes of the inputs that accept nil. `nullable` has the variables that `:find` can name.
    pub(super) fn inputs_with_nil(&self, nullable: &VarSet) -> Vec<usize> {
        let page_keys = self.page_keys(nullable);
        let accepts = |input: &Input| match input {
            Input::Binding(Binding::Scalar(var), _) => self.guards.has(*var) || page_keys.has(*var),
            Input::Binding(binding, _) => self.is_turned_off_by_nil(&binding.vars().collect()),
            _ => false,
        };
        (0..self.query.inputs.len()).filter(|at| accepts(&self.query.inputs[*at])).collect()
    }

    /// True if one of `vars` is a guard, and the others are used only where such a guard applies.
    fn is_turned_off_by_nil(&self, vars: &VarSet) -> bool {
        let others = vars.without(&self.guards);
        vars.meets(&self.guards)
            && !self.query.basis().iter().any(|var| others.has(*var))
            && !uses_unguarded(&self.query.clauses, &others, vars)
    }

    /// The variables that are used only in tuples, one of which is compared with a tuple that may have nil in their place.
    fn page_keys(&self, nullable: &VarSet) -> VarSet {
        let mut tuples: FxHashMap<VarId, &[Arg]> = FxHashMap::default();
        let mut compared = Vec::new();
        let mut used_otherwise = VarSet::from_iter(self.query.basis());
        visit_clauses(&self.query.clauses, &mut |clause| match clause {
            Clause::Function(call, Binding::Scalar(tuple))
                if matches!(call.function.name(), "tuple" | "vector") =>
            {
                tuples.insert(*tuple, &call.args);
            }
            _ if clause.bodies().is_empty() => {
                visit_vars(clause, &mut |var| used_otherwise.extend([var]));
                if let Clause::Predicate(call) = clause
                    && let (Function::Compare(_), &[Arg::Var(x), Arg::Var(y)]) =
                        (call.function, &call.args[..])
                {
                    compared.extend([(x, y), (y, x)]);
                }
            }
            _ => {}
        });
        let mut keys = VarSet::default();
        for (last, own) in compared.iter().filter_map(|(x, y)| tuples.get(x).zip(tuples.get(y))) {
            for slots in last.iter().zip(*own) {
                if let (Arg::Var(key), Arg::Var(value)) = slots
                    && nullable.has(*value)
                {
                    keys.add(*key);
                }
            }
        }
        keys.without(&used_otherwise)
    }
}

/// True if `clauses` use one of `vars` outside the `given` clauses of `guards`.
fn uses_unguarded(clauses: &[Clause], vars: &VarSet, guards: &VarSet) -> bool {
    clauses.iter().any(|clause| match clause {
        Clause::Given(given) if guards.has(given.guard) => false,
        _ if clause.bodies().is_empty() => {
            let mut is_used = false;
            visit_vars(clause, &mut |var| is_used |= vars.has(var));
            is_used
        }
        _ => clause.bodies().iter().any(|body| uses_unguarded(body, vars, guards)),
    })
}
