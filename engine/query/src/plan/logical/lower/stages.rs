//! Lowers `:where`, which its windows split into stages.

use annals_edn::Error;
use rustc_hash::FxHashMap;

use super::inputs::drop_absent_filters;
use super::names::OuterNames;
use super::{Lowering, Scope, local_inputs};
use crate::functions::Function;
use crate::plan::logical::{Conjunction, InputPattern, Node, Stage};
use crate::syntax::ast::{Binding, Clause, SourceId, visit_vars};
use crate::syntax::check::tie_order;
use crate::syntax::constructs::{implied_call, with_inner_joins};
use crate::values::variable::VarSet;

impl Lowering<'_> {
    /// The nodes before the first window, and the later stages. Each of `inputs` joins the first stage that uses it, so
    /// that it does not multiply the rows of an earlier window.
    pub(super) fn stages(&mut self, mut inputs: Conjunction) -> Result<(Conjunction, Vec<Stage>), Error> {
        let mut scope = Scope { names: FxHashMap::default(), caller: SourceId::CALLER, open: true };
        let (mut main, mut stages) = (Conjunction::new(), Vec::<Stage>::new());
        let (mut rows, mut outer) = (VarSet::default(), OuterNames::default());
        let mut left = self.query.clauses.as_slice();
        let local = VarSet::from_iter(self.local_inputs.iter().flat_map(InputPattern::vars));
        loop {
            let end = left.iter().position(Clause::is_window);
            let (clauses, rest) = left.split_at(end.unwrap_or(left.len()));
            let window = if let Some(Clause::Window(over)) = rest.first() { Some(over) } else { None };
            clauses.iter().for_each(|clause| visit_vars(clause, &mut |var| rows.extend([var])));
            rows.extend(window.into_iter().flat_map(|over| over.window.vars()));
            rows = rows.without(&local);
            let mut nodes = take_inputs(&mut inputs, &mut rows, window.is_none());
            with_inner_joins(clauses)
                .iter()
                .try_for_each(|clause| self.clause_in(clause, &mut scope, &mut nodes))?;
            self.local_inputs.iter().for_each(|input| local_inputs::place(&mut nodes, input));
            drop_absent_filters(&mut nodes);
            self.resolve_names(&mut nodes, &outer);
            let earlier = stages.last_mut().map_or(&mut main, |stage| &mut stage.nodes);
            *earlier = nodes;
            let Some(over) = window else { return Ok((main, stages)) };
            self.enter(&rest[0])?;
            let result = over.result;
            let call = implied_call(Function::WINDOW, over.window.vars(), over.at);
            let node = Node::Bind(self.call(&call, &mut scope), Binding::Scalar(result));
            let window = over.window.clone().renamed(|var| self.plain(var));
            let own = rows.without(&self.fixed.iter().map(|(var, _)| *var).collect());
            let before = &self.query.clauses[..self.query.clauses.len() - rest.len()];
            let tie_order = tie_order(self.query, before, &own);
            rows.add(result);
            outer = self.names_after(&[earlier.as_slice(), &[node]].concat(), &outer, rows.clone());
            stages.push(Stage {
                rows: own,
                tie_order,
                window,
                result,
                origin: self.origin,
                nodes: Conjunction::new(),
            });
            left = &rest[1..];
        }
    }
}

/// Removes the `inputs` that share a variable with `used`, and adds their variables to that.
fn take_inputs(inputs: &mut Conjunction, used: &mut VarSet, takes_all: bool) -> Conjunction {
    if takes_all {
        return std::mem::take(inputs);
    }
    let mut taken = Conjunction::new();
    while let Some(at) = inputs.iter().position(|node| node.vars().meets(used)) {
        used.join(&inputs[at].vars());
        taken.push(inputs.remove(at));
    }
    taken
}
