//! Reads the text of a search's match with a pattern of its own, if the entity determines it. The planner can then put that
//! lookup after the filters and the limit, which usually leave few of the matches.

use annals_db::{Cardinality, Db, ValueType};
use annals_edn::Node as Form;

use super::Rewriter;
use crate::functions::search::{ENTITY, TEXT};
use crate::plan::logical::{AttributeTerm, DataPattern, Node};
use crate::syntax::ast::Binding;
use crate::values::variable::VarId;

impl Rewriter<'_> {
    /// Rewrites the searches of the main conjunction.
    pub(super) fn separate_texts(&mut self, databases: &[Option<&Db>]) {
        for at in 0..self.logic.main.len() {
            let Some(mut pattern) = self.text_pattern(at, databases) else { continue };
            pattern.e = pattern.e.or_else(|| Some(self.fresh()));
            if let Node::Bind(_, Binding::Relation(slots)) = &mut self.logic.main[at] {
                (slots[ENTITY], slots[TEXT]) = (pattern.e, None);
            }
            self.logic.main.push(Node::Data(pattern));
        }
    }

    /// The pattern for the text of node `at`, if that is a search which alone binds it, and something uses it.
    fn text_pattern(&self, at: usize, databases: &[Option<&Db>]) -> Option<DataPattern> {
        let Node::Bind(call, binding @ Binding::Relation(slots)) = &self.logic.main[at] else { return None };
        let ((source, a, _), e, text) = (call.search()?, *slots.get(ENTITY)?, (*slots.get(TEXT)?)?);
        let Form::Keyword(ident) = self.literal(a)? else { return None };
        let attribute = databases.get(usize::from(source.0))?.as_ref()?.schema().attribute_of(ident)?.clone();
        let is_single =
            attribute.cardinality == Cardinality::One && attribute.value_type == Some(ValueType::String);
        let others =
            || self.logic.main.iter().enumerate().filter(|(other, _)| *other != at).map(|(_, node)| node);
        let is_free = |var: VarId| {
            !self.fixed.has(var) && call.vars().chain(binding.vars()).filter(|it| *it == var).count() == 1
        };
        let is_bound_here =
            is_free(text) && others().all(|node| node.needs().has(text) || !node.vars().has(text));
        let is_used = self.query.basis().contains(&text) || others().any(|node| node.vars().has(text));
        let (a, at, origin) = (AttributeTerm::Known(attribute), call.at, call.origin);
        let pattern = DataPattern { source, e, a, v: Some(text), tx: None, op: None, at, origin };
        (is_single
            && is_bound_here
            && is_used
            && e.is_none_or(is_free)
            && self.constrained_attribute(&pattern).is_some())
        .then_some(pattern)
    }
}
