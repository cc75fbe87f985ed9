//! Reads the text of a search's match in a call of its own. The planner can then put that call after the filters and the
//! limit, which usually leave few of the matches.

use super::Rewriter;
use crate::functions::search::{ENTITY, TEXT};
use crate::plan::logical::{Call, CallArg, Node};
use crate::syntax::ast::Binding;
use crate::values::variable::VarId;

impl Rewriter<'_> {
    /// Rewrites the searches of the main conjunction.
    pub(super) fn defer_texts(&mut self) {
        for at in 0..self.logic.main.len() {
            let Some((entity, text)) = self.deferrable_text(at) else { continue };
            let (entity, key) = (entity.unwrap_or_else(|| self.fresh()), self.fresh());
            let Node::Bind(search, Binding::Relation(slots)) = &mut self.logic.main[at] else { continue };
            let args = search.args[..2].iter().cloned().chain([entity, key].map(CallArg::Var)).collect();
            let read = Call { args, ..search.clone() };
            (slots[ENTITY], slots[TEXT], search.defers_text) = (Some(entity), Some(key), true);
            self.logic.main.push(Node::Bind(read, Binding::Scalar(text)));
        }
    }

    /// The entity and the text of node `at`, if that is a search that alone binds the text, and something uses it.
    fn deferrable_text(&self, at: usize) -> Option<(Option<VarId>, VarId)> {
        let Node::Bind(call, binding @ Binding::Relation(slots)) = &self.logic.main[at] else { return None };
        let (_, entity, text) = (call.search()?, *slots.get(ENTITY)?, (*slots.get(TEXT)?)?);
        let others =
            || self.logic.main.iter().enumerate().filter(|(other, _)| *other != at).map(|(_, node)| node);
        let is_bound_here = !self.fixed.has(text)
            && call.vars().chain(binding.vars()).filter(|it| *it == text).count() == 1
            && others().all(|node| node.needs().has(text) || !node.vars().has(text));
        let is_used =
            self.logic.outputs(self.query).contains(&text) || others().any(|node| node.vars().has(text));
        (is_bound_here && is_used).then_some((entity, text))
    }
}
