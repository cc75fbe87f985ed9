//! Appends the stages of a query to the pipeline of its first clauses: each window, and then the clauses after it.

use std::sync::Arc;

use annals_edn::Error;

use super::BuiltPipeline;
use crate::functions::{Comparison, Function};
use crate::optimizations::Optimization;
use crate::plan::logical::{Node, Stage};
use crate::plan::search::cost::{SORT_ROW, comparisons};
use crate::plan::search::{Search, Seeds};
use crate::plan::steps::{Step, StepKind, WindowStep};
use crate::values::variable::{VarId, VarSet};

impl Search<'_, '_> {
    /// A fixed variable that `nodes` require `var` not to exceed.
    fn upper_bound(&self, nodes: &[Node], var: VarId) -> Option<VarId> {
        let equal = nodes.iter().filter_map(|node| match node {
            Node::Filter(call) if call.function == Function::Equal && call.vars().any(|it| it == var) => {
                call.vars().find(|other| *other != var)
            }
            _ => None,
        });
        let greater = comparisons(nodes, var)
            .filter(|(comparison, _)| matches!(comparison, Comparison::Less | Comparison::LessOrEqual));
        greater.map(|(_, other)| other).chain(equal).find(|other| self.fixed.has(*other))
    }

    /// Continues `built` with `stages`. `out` holds the output variables of the last.
    pub(crate) fn add_stages(
        &mut self,
        built: &mut BuiltPipeline,
        stages: &[Stage],
        out: &VarSet,
    ) -> Result<(), Error> {
        let BuiltPipeline { pipeline, rows: distinct } = built;
        for (at, Stage { rows, tie_order, window, result, origin, nodes }) in stages.iter().enumerate() {
            let (rows, result) = (rows.without(&self.fixed), *result);
            let out = stages.get(at + 1).map_or(out, |next| &next.rows);
            let mut keep = out.clone();
            nodes.iter().for_each(|node| keep.join(&node.vars()));
            let is_distinct = distinct.proven(&rows);
            let last_rank = self.upper_bound(nodes, result).filter(|_| window.function.is_rank());
            let last_rank = Optimization::GroupLimit.attempt(|| last_rank);
            let step = WindowStep {
                window: window.clone(),
                result,
                rows: tie_order.iter().copied().filter(|var| rows.has(*var)).collect(),
                is_distinct,
                last_rank,
            };
            let (kind, cost) = (StepKind::Window(Arc::new(step)), pipeline.rows * SORT_ROW);
            let mut bound = rows.within(&keep);
            bound.add(result);
            keep.add(result);
            let step = Step { id: self.step(), kind, keep, rows: pipeline.rows, cost, origin: *origin };
            pipeline.steps.push(Arc::new(step));
            distinct.reset(&rows, false);
            distinct.rule(rows.iter(), [result]);
            let after = self.pipeline(nodes, Seeds::rows(bound, pipeline.rows), out)?;
            nodes.iter().for_each(|node| self.add_dependencies(distinct, node));
            pipeline.steps.extend(after.steps);
            (pipeline.rows, pipeline.cost) = (after.rows, pipeline.cost + cost + after.cost);
        }
        Ok(())
    }
}
