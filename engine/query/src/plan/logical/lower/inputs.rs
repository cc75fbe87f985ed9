//! Lowers the inputs, and the `given` clauses that depend on them.
//!
//! Whether an optional input is nil is known here, so its `given` is dropped or inlined before anything is planned.

use annals_edn::{Code, Error};

use super::{Lowering, Scope, local_inputs};
use crate::functions::Function;
use crate::plan::logical::{Call, CallArg, Conjunction, Fixed, InputPattern, Node};
use crate::syntax::ast::{Binding, Clause, GivenClause, Input, Or};
use crate::syntax::constructs::{implied_call, is_present, with_inner_joins};
use crate::values::variable::VarId;

impl Lowering<'_> {
    /// Single values become fixed variables, and the rest become nodes. The `optional` inputs accept nil.
    pub(super) fn inputs(&mut self, optional: &[usize], is_nil: &dyn Fn(usize) -> bool) -> Conjunction {
        let mut nodes = Conjunction::new();
        for (input, form) in self.query.inputs.iter().enumerate() {
            let Input::Binding(binding, _) = form else { continue };
            let is_optional = optional.contains(&input);
            // A slot of a tuple can be nil although its input is not.
            let is_known = is_nil(input) || matches!(binding, Binding::Scalar(_) | Binding::Collection(_));
            if is_optional && is_known {
                self.guards.extend(binding.vars().map(|var| (var, !is_nil(input))));
            }
            match binding {
                _ if is_optional && is_nil(input) => {
                    let vars = binding.vars().chain(self.query.multiplicity.position(input));
                    vars.for_each(|var| self.fix(var, Fixed::Absent(input), &mut nodes));
                }
                Binding::Blank => {}
                Binding::Scalar(var) => self.fix(*var, Fixed::Input(input, None), &mut nodes),
                Binding::Tuple(slots) => self.tuple_input(input, slots, &mut nodes),
                Binding::Collection(var) => nodes.push(self.rows_input(input, vec![*var], true)),
                Binding::Relation(slots) => {
                    let slots = self.distinct_terms(slots.clone(), &mut nodes);
                    nodes.push(self.rows_input(input, slots, false));
                }
            }
        }
        nodes
    }

    /// Moves the inputs at the indexes `local` out of `nodes`, unless the result needs them.
    pub(super) fn take_local_inputs(&mut self, nodes: &mut Conjunction, local: &[usize]) {
        for input in local {
            let is_it = |node: &Node| matches!(node, Node::Rows(rows) if rows.input == *input);
            let Some(at) = nodes.iter().position(is_it) else { continue };
            let is_returned = self.query.basis().iter().any(|var| nodes[at].vars().has(*var));
            if !is_returned && let Node::Rows(rows) = nodes.remove(at) {
                self.local_inputs.push(rows);
            }
        }
    }

    fn tuple_input(&mut self, input: usize, slots: &[Option<VarId>], nodes: &mut Conjunction) {
        let slots = self.distinct_terms(slots.to_vec(), nodes);
        for (slot, var) in slots.into_iter().enumerate() {
            if let Some(var) = var {
                self.fix(var, Fixed::Input(input, Some(slot)), nodes);
            }
        }
    }

    /// Registers `var` and its resolved forms as fixed variables.
    fn fix(&mut self, var: VarId, value: Fixed, nodes: &mut Conjunction) {
        if self.fixed.iter().any(|(known, _)| *known == var) {
            let twin = self.fresh();
            nodes.push(Node::Same(var, twin));
            return self.fixed.push((twin, value));
        }
        self.fixed.push((var, value));
        self.bigints.add(var);
        let given = self.given.iter().enumerate().filter(|(_, given)| given.given == var);
        let resolved = |at| if let Fixed::Absent(_) = value { value } else { Fixed::Given(at) };
        self.fixed.extend(given.map(|(i, given)| (given.resolved, resolved(i))));
    }

    /// The result of a call that adapts a fixed operand of a comparison. It is fixed too, even inside a `not` or an `or`,
    /// so that the comparison can still use an index or a kernel.
    pub(super) fn fixed_comparand(&self, call: &Call, binding: &Binding) -> Option<(VarId, Fixed)> {
        let (of, fixed) = match (call.function, &call.args[..]) {
            (Function::Resolve, &[CallArg::Source(source), CallArg::Var(of)]) => {
                (of, Fixed::Resolved(of, source))
            }
            (Function::Members, &[CallArg::Var(of)]) => (of, Fixed::Members(of)),
            _ => return None,
        };
        let is_present = |(var, from): &(VarId, Fixed)| *var == of && !matches!(from, Fixed::Absent(_));
        self.fixed.iter().any(is_present).then_some((binding.vars().next()?, fixed))
    }

    fn rows_input(&mut self, input: usize, mut slots: Vec<Option<VarId>>, collection: bool) -> Node {
        self.bigints.extend(slots.iter().flatten().copied());
        slots.extend(self.query.multiplicity.position(input).map(Some));
        let mut resolved = Vec::new();
        for (slot, var) in slots.iter().enumerate() {
            let given = self.given.iter().enumerate().filter(|(_, given)| Some(given.given) == *var);
            resolved.extend(given.map(|(i, given)| (slot, i, given.resolved)));
        }
        Node::Rows(InputPattern { input, slots, collection, resolved })
    }

    pub(super) fn given(
        &mut self,
        given: &GivenClause,
        scope: &mut Scope,
        out: &mut Conjunction,
    ) -> Result<(), Error> {
        let is_absent = vec![Clause::Predicate(implied_call(Function::IS_ABSENT, [given.guard], given.at))];
        let guard = self.var(given.guard, &mut scope.names, scope.open);
        if self.local_inputs.iter().any(|input| input.vars().any(|var| var == guard)) {
            let is_present = self.call(&implied_call(Function::IS_PRESENT, [given.guard], given.at), scope);
            out.push(local_inputs::marker(is_present));
        }
        let clauses = match self.guards.get(&self.plain(guard)) {
            Some(true) => &given.clauses,
            Some(false) => &is_absent,
            // Such a rule receives nil for an identifier that matches nothing.
            None if self.component.is_some() => {
                return Err(Error::new(Code::InvalidRule, "given is not allowed in a recursive rule")
                    .at(given.at.0)
                    .hint("apply the filter to the result of the rule"));
            }
            // Each row decides for itself.
            None => {
                let body = [&[is_present(given.guard, given.at)], &given.clauses[..]].concat();
                let join = Vec::from_iter(given.join());
                let or = Or { required: join.len(), join, branches: vec![is_absent, body], at: given.at };
                return self.or(&or, scope, out);
            }
        };
        with_inner_joins(clauses).iter().try_for_each(|clause| self.clause_in(clause, scope, out))
    }
}

/// Removes what remains of each `given` whose input is absent. One stays if there is no other node.
pub(super) fn drop_absent_filters(nodes: &mut Conjunction) {
    let is_absent = |node: &Node| matches!(node, Node::Filter(call) if call.function == Function::IS_ABSENT);
    match nodes.iter().all(is_absent) {
        true => nodes.truncate(1),
        false => nodes.retain(|node| !is_absent(node)),
    }
}
