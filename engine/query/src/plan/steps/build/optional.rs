//! Plans an `optional`. Its body starts from its keys alone, because whether it matches must not depend on the plan.

use std::sync::Arc;

use annals_db::Index;
use annals_edn::Error;

use super::PipelineDraft;
use crate::optimizations::Optimization;
use crate::plan::logical::{DataPattern, Node, NotNode, OrNode};
use crate::plan::search::{Search, Seeds};
use crate::plan::steps::distinctness::Distinctness;
use crate::plan::steps::{Pipeline, ScanPattern, StepKind, UnionStep};
use crate::values::variable::{VarId, VarSet};

impl Search<'_, '_> {
    /// The step for `or`, which has this body and these outputs.
    pub(super) fn optional(
        &mut self,
        or: &OrNode,
        (body, outputs): (&[Node], VarSet),
        at: &PipelineDraft<'_>,
        needed: &VarSet,
    ) -> Result<StepKind, Error> {
        if self.must_match(or, &outputs) {
            return self.or(&OrNode { branches: vec![body.to_vec()], ..or.clone() }, at, needed);
        }
        let keys: Vec<VarId> = or.join.iter().copied().filter(|var| !outputs.has(*var)).collect();
        let bound = self.bound_of(&keys, at, false);
        let outs = Vec::from_iter(outputs.iter().filter(|var| needed.has(*var) || at.bound.has(*var)));
        let (seed, out) = (self.fresh(), outs.iter().copied().collect::<VarSet>());
        let nil_keys = Vec::from_iter(
            or.branches.last().into_iter().flatten().flat_map(|it| Vec::from_iter(it.needs().iter())),
        );
        let is_distinct = self
            .solutions(body, &keys.iter().copied().collect())
            .proven(&keys.iter().chain(&outs).copied().collect());
        let body = match bound.is_empty() {
            _ if outs.is_empty() && nil_keys.is_empty() => Pipeline::default(),
            true => {
                let seeds = Seeds { bound: [seed].into_iter().collect(), ..Seeds::unit() };
                self.pipeline(body, seeds, &out.iter().chain([seed]).collect())?
            }
            false if self.follows_scan(body, &bound, at) => {
                let (keys, out) = (bound.iter().copied().chain([seed]), out.iter().chain([seed]).collect());
                self.body_from_keys(body, keys.collect(), (at.rows * self.batches).max(1.0), &out)?.0
            }
            false => self.seeded(&body.to_vec(), &bound, seed, &out, at)?,
        };
        Ok(StepKind::Optional(
            Arc::new(UnionStep { bound, outs, seed, branches: vec![body], is_distinct }),
            nil_keys.into(),
        ))
    }

    /// Adds a `not` of its body if `node` is an `optional` whose matches are all dropped. Returns the step that then binds
    /// its outputs to nil.
    pub(super) fn add_anti_join(
        &mut self,
        node: &Node,
        at: &mut PipelineDraft<'_>,
        needed: &VarSet,
    ) -> Result<Option<StepKind>, Error> {
        let Node::Or(or) = node else { return Ok(None) };
        let Some((body, outputs)) = or.as_optional() else { return Ok(None) };
        let is_free = !outputs.meets(&at.bound) && !self.must_match(or, &outputs);
        if !Optimization::NilTests.applies(is_free && or.is_tested_for_nil(at.nodes)) {
            return Ok(None);
        }
        let join = or.join.iter().copied().filter(|var| !outputs.has(*var)).collect();
        // The test for nil would drop a match with a failed call like any other.
        let not = self.not(&NotNode { join, body: body.to_vec(), origin: or.origin }, at, true)?;
        self.push(at, not, needed.clone(), 0.0, or.origin);
        at.distinct.rule([], outputs.iter());
        let outs = outputs.within(needed).iter().collect();
        let nils = UnionStep {
            bound: Vec::new(),
            outs,
            seed: self.fresh(),
            branches: Vec::new(),
            is_distinct: true,
        };
        Ok(Some(StepKind::Optional(Arc::new(nils), Arc::default())))
    }

    /// True if `body` only reads values of the entities that the pipeline scans in order. Its lookups then merge.
    fn follows_scan(&self, body: &[Node], keys: &[VarId], at: &PipelineDraft<'_>) -> bool {
        let ([key], Some(StepKind::Scan(scan))) = (keys, at.steps.first().map(|step| &step.kind)) else {
            return false;
        };
        let is_of_key = |pattern: &DataPattern| pattern.e == Some(*key);
        let is_lookup = |node: &Node| match node {
            Node::Data(pattern) => is_of_key(pattern) && pattern.v.is_none_or(|var| !self.fixed.has(var)),
            _ => true,
        };
        matches!(&scan.pattern, ScanPattern::Data(pattern) if is_of_key(pattern))
            && scan.index == Index::Aevt
            && body.iter().all(is_lookup)
    }

    /// True if the caller of a rule passes a value for an output, which nil cannot equal.
    fn must_match(&self, or: &OrNode, outputs: &VarSet) -> bool {
        outputs.meets(&self.fixed) || outputs.meets(&or.required)
    }

    /// Adds `node` to `rows`. The keys of an `optional` determine its outputs if they do so in its body.
    pub(super) fn add_dependencies(&self, rows: &mut Distinctness, node: &Node) {
        rows.add(node, self.facts(node));
        let Node::Or(or) = node else { return };
        let Some((body, outputs)) = or.as_optional() else { return };
        let keys = node.vars().without(&outputs);
        if self.solutions(body, &keys).proven(&keys) {
            rows.rule(keys.iter(), outputs.iter());
        }
    }

    /// What tells the solutions of `body` for distinct `keys` apart.
    fn solutions(&self, body: &[Node], keys: &VarSet) -> Distinctness {
        let mut solutions = Distinctness::new(&self.fixed, keys, self.width);
        body.iter().for_each(|node| self.add_dependencies(&mut solutions, node));
        solutions
    }
}
