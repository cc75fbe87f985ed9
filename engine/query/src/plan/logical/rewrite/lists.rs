//! Prepares the literals of `ground` for use as filters. `[(ground [:air :sea]) [?m ...]] [?l :mode ?m]` can start with
//! the list, or test each mode against it.
//!
//! A list gets its number of rows. A list of idents is resolved when the arguments are bound, so that it can test
//! entity ids. A literal that only predicates use is passed to them directly.

use annals_edn::{Edn, Node as Form};
use rustc_hash::FxHashSet;

use super::disjunctions::rename;
use super::{Rewriter, variables};
use crate::functions::Function;
use crate::plan::logical::computed::Computed;
use crate::plan::logical::{Call, CallArg, Conjunction, MAX_ANALYZED_NODES, Node};
use crate::syntax::ast::Binding;
use crate::values::datum::Datum;
use crate::values::identify::Role;
use crate::values::variable::VarId;

impl Rewriter<'_> {
    /// Rewrites each `ground` of a literal, also inside `not` and `or`.
    pub(super) fn analyze_lists(&mut self) {
        let mut main = std::mem::take(&mut self.logic.main);
        self.lists_in(&mut main, &self.logic.outputs(self.query));
        self.logic.main = main;
    }

    /// `shared` holds the variables that are used outside `nodes`.
    fn lists_in(&mut self, nodes: &mut Conjunction, shared: &[VarId]) {
        for node in nodes.iter_mut() {
            match node {
                Node::Bind(call, binding) => {
                    call.listed_rows = self.grounded(call).and_then(|(_, form)| distinct_rows(form, binding))
                }
                Node::Not(not) => self.lists_in(&mut not.body, &not.join),
                Node::Or(or) => or.branches.iter_mut().for_each(|branch| self.lists_in(branch, &or.join)),
                _ => {}
            }
        }
        let mut at = 0;
        while at < nodes.len() && nodes.len() <= MAX_ANALYZED_NODES {
            match self.inline_literal(nodes, at, shared).or_else(|| self.resolve_idents(nodes, at, shared)) {
                Some(()) => drop(nodes.remove(at)),
                None => at += 1,
            }
        }
    }

    /// The variable and the form of the literal that `call` grounds.
    fn grounded(&self, call: &Call) -> Option<(VarId, &Form)> {
        let var = call.vars().next().filter(|_| call.function == Function::Ground)?;
        Some((var, self.literal(var)?))
    }

    /// Makes node `at` redundant, if it names a literal for predicates.
    fn inline_literal(&self, nodes: &mut Conjunction, at: usize, shared: &[VarId]) -> Option<()> {
        let Node::Bind(call, Binding::Scalar(var)) = &nodes[at] else { return None };
        let (var, (literal, _)) = (*var, self.grounded(call).filter(|(_, form)| !matches!(form, Form::Nil))?);
        let users: Vec<usize> =
            (0..nodes.len()).filter(|user| *user != at && nodes[*user].vars().has(var)).collect();
        let is_local = !shared.contains(&var) && !self.fixed.has(var) && !users.is_empty();
        (is_local && users.iter().all(|user| matches!(nodes[*user], Node::Filter(_))))
            .then(|| rename(nodes, var, literal))
    }

    /// Makes node `at` redundant, if it resolves the idents of a list. The list then binds their entities.
    fn resolve_idents(&mut self, nodes: &mut Conjunction, at: usize, shared: &[VarId]) -> Option<()> {
        let Node::Bind(
            Call { function: Function::Identify(Role::Entity), args, .. },
            Binding::Scalar(entity),
        ) = &nodes[at]
        else {
            return None;
        };
        let (&[CallArg::Source(source), CallArg::Var(ident)], entity) = (args.as_slice(), *entity) else {
            return None;
        };
        let list = nodes.iter().position(|node| node.listed() == Some(ident)).filter(|_| self.optimistic)?;
        let others = (0..nodes.len()).filter(|other| ![at, list].contains(other)).map(|other| &nodes[other]);
        let paired = shared.contains(&ident) || self.fixed.has(ident) || variables(others).has(ident);
        let Node::Bind(call, binding) = &mut nodes[list] else { return None };
        let (idents, form) = self.grounded(call)?;
        elements(form)?.iter().all(|item| item.as_keyword().is_some()).then(|| {
            call.args = vec![CallArg::Var(self.computed(Computed::Entities { source, idents, paired }))];
            *binding = match paired {
                true => Binding::Relation(vec![Some(ident), Some(entity)]),
                false => Binding::Collection(Some(entity)),
            };
        })
    }
}

fn elements(form: &Form) -> Option<&[Edn]> {
    match form {
        Form::Vector(items) | Form::List(items) | Form::Set(items) => Some(items),
        _ => None,
    }
}

/// The number of rows that `binding` takes from `form`, if that cannot fail and no two are identical.
fn distinct_rows(form: &Form, binding: &Binding) -> Option<u32> {
    let row = |item: &Edn| match binding {
        Binding::Collection(Some(_)) => Some(vec![Datum::from_edn(item).ok()?]),
        Binding::Relation(slots) => {
            let values = Datum::from_edn(item).ok()?.items().filter(|values| values.len() >= slots.len())?;
            Some(slots.iter().zip(values).filter_map(|(slot, value)| slot.and(Some(value))).collect())
        }
        _ => None,
    };
    let items = elements(form).filter(|items| !items.is_empty())?;
    let rows: FxHashSet<Vec<Datum>> = items.iter().map(row).collect::<Option<_>>()?;
    (rows.len() == items.len()).then_some(rows.len() as u32)
}
