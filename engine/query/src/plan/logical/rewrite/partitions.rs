//! Copies the filters that keep or drop whole partitions of a window in front of it. With `:partition-by ?shop`, a later
//! `[(= ?shop 7)]` then selects the rows of one shop before they are sorted, possibly from an index.
//!
//! A filter that can fail is not copied. An error in a partition that a copied filter drops is not reported.

use annals_db::Cardinality;
use annals_edn::Node as Form;

use super::{Rewriter, variables};
use crate::functions::Function;
use crate::plan::logical::extremum::is_plain;
use crate::plan::logical::{Call, CallArg, Conjunction, DataPattern, InputPattern, MAX_ANALYZED_NODES, Node};
use crate::syntax::ast::Binding;
use crate::values::variable::{VarId, VarSet};

impl Rewriter<'_> {
    /// Starts with the last window, so that a filter can pass several.
    pub(super) fn filter_partitions(&mut self) {
        if self.logic.stages.is_empty() || self.logic.nodes().count() > MAX_ANALYZED_NODES {
            return;
        }
        for at in (0..self.logic.stages.len()).rev() {
            let filters = self.partition_filters(at);
            match at.checked_sub(1) {
                Some(before) => self.logic.stages[before].nodes.extend(filters),
                None => self.logic.main.extend(filters),
            }
        }
    }

    /// The nodes of stage `at` that test a value of the partition, and the patterns that look such values up.
    fn partition_filters(&self, at: usize) -> Conjunction {
        let stage = &self.logic.stages[at];
        let earlier =
            self.logic.main.iter().chain(self.logic.stages[..at].iter().flat_map(|stage| &stage.nodes));
        let mut shared = VarSet::from_iter(stage.window.partition.iter().copied());
        shared.join(&self.fixed);
        self.add_lookups(&Vec::from_iter(earlier), &mut shared, &VarSet::default());
        let mut rows = stage.rows.clone();
        rows.add(stage.result);
        let mut shared = shared.within(&rows);
        shared.join(&self.fixed);
        // Each stage joins a local input on its own.
        rows.extend(self.logic.local_inputs.iter().flat_map(InputPattern::vars));
        let lookups = self.add_lookups(&Vec::from_iter(&stage.nodes), &mut shared, &rows);
        let is_filter = |node: &&Node| {
            let vars = node.vars();
            let is_lookup =
                matches!(node, Node::Data(pattern) if lookups.iter().any(|it| std::ptr::eq(*it, pattern)));
            shared.covers(&vars) && !self.fixed.covers(&vars) && !is_lookup && self.never_fails(node)
        };
        let mut filters = Vec::from_iter(stage.nodes.iter().filter(is_filter).cloned());
        let mut needed = variables(&filters);
        for lookup in lookups.into_iter().rev() {
            if lookup.v.is_some_and(|value| needed.has(value)) {
                needed.extend(lookup.e);
                filters.push(Node::Data(lookup.clone()));
            }
        }
        filters
    }

    /// Adds to `shared` the values that `nodes` look up from it, except `excluded` ones. Returns those patterns in order.
    fn add_lookups<'n>(
        &self,
        nodes: &[&'n Node],
        shared: &mut VarSet,
        excluded: &VarSet,
    ) -> Vec<&'n DataPattern> {
        let mut lookups = Vec::new();
        let mut count = usize::MAX;
        while lookups.len() != count {
            count = lookups.len();
            for node in nodes {
                if let Node::Data(pattern) = node
                    && let Some((entity, value)) = self.single_value(pattern)
                    && shared.has(entity)
                    && !excluded.has(value)
                    && shared.add(value)
                {
                    lookups.push(pattern);
                }
            }
        }
        lookups
    }

    /// The entity and the value of `pattern`, if the first determines the second.
    fn single_value(&self, pattern: &DataPattern) -> Option<(VarId, VarId)> {
        let of = self.constrained_attribute(pattern)?;
        pattern.e.zip(pattern.v).filter(|_| of.attribute.cardinality == Cardinality::One)
    }

    /// A window fails for any failed row, although a later clause might have dropped that row.
    fn never_fails(&self, node: &Node) -> bool {
        match node {
            Node::Filter(call) if matches!(call.function.name(), "nil?" | "some?") => true,
            Node::Filter(call) if call.function.name() == "contains?" => {
                matches!(self.literal_argument(call), Some(Form::Set(_)))
            }
            Node::Bind(call, Binding::Collection(_)) if call.function == Function::Ground => {
                matches!(self.literal_argument(call), Some(Form::Set(_) | Form::Vector(_)))
            }
            Node::Not(not) => not.body.iter().all(|node| self.never_fails(node)),
            Node::Or(or) => or.branches.iter().flatten().all(|node| self.never_fails(node)),
            _ => is_plain(node),
        }
    }

    fn literal_argument(&self, call: &Call) -> Option<&Form> {
        if let Some(CallArg::Var(var)) = call.args.first() { self.literal(*var) } else { None }
    }
}
