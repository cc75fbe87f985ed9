//! Reads the text of a search's match with a pattern of its own, if the entity determines it. The planner can then put that
//! lookup after the filters and the limit, which usually leave few of the matches.

use annals_db::{Cardinality, Db, Value, ValueType};
use annals_edn::{Node as Form, Symbol};

use super::{Rewriter, added_call};
use crate::functions::Function;
use crate::functions::search::{ENTITY, TEXT};
use crate::plan::logical::computed::Computed;
use crate::plan::logical::{AttributeTerm, CallArg, ClauseId, DataPattern, Node};
use crate::syntax::ast::Binding;
use crate::values::variable::VarId;

impl Rewriter<'_> {
    /// Rewrites the searches of the main conjunction.
    pub(super) fn separate_texts(&mut self, databases: &[Option<&Db>]) {
        for at in 0..if self.optimistic { self.logic.main.len() } else { 0 } {
            let Some((mut pattern, search)) = self.text_pattern(at, databases) else { continue };
            self.assume_valid(search, pattern.origin);
            pattern.e = pattern.e.or_else(|| Some(self.fresh()));
            if let Node::Bind(_, Binding::Relation(slots)) = &mut self.logic.main[at] {
                (slots[ENTITY], slots[TEXT]) = (pattern.e, None);
            }
            self.logic.main.push(Node::Data(pattern));
        }
    }

    /// Makes a run with an invalid `search` use the query as it is written. With a pattern for the text, a filter on it could
    /// remove the row that reports the error.
    fn assume_valid(&mut self, search: VarId, origin: ClauseId) {
        let function = Function::resolve(&Symbol::new("fulltext-positions"), 2).expect("it is built in");
        let text = self.computed(Computed::Literal(Value::String("".into())));
        self.computed(Computed::Call(added_call(
            function,
            vec![CallArg::Var(text), CallArg::Var(search)],
            origin,
        )));
    }

    /// The pattern for the text of node `at`, and its fixed search, if that node alone binds the text and something uses it.
    fn text_pattern(&self, at: usize, databases: &[Option<&Db>]) -> Option<(DataPattern, VarId)> {
        let Node::Bind(call, binding @ Binding::Relation(slots)) = &self.logic.main[at] else { return None };
        let ((source, a, search), e, text) = (call.search()?, *slots.get(ENTITY)?, (*slots.get(TEXT)?)?);
        let Form::Keyword(ident) = self.literal(a).filter(|_| self.fixed.has(search))? else { return None };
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
        .then_some((pattern, search))
    }
}
