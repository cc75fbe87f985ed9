//! Plans the bodies of `not` and `or`, which run on the distinct values of their bound variables.
//!
//! A body normally starts from those values. If there are many and the body is selective, it is cheaper to evaluate its
//! patterns once, independently, and to join the values with that result.

use std::sync::Arc;

use annals_db::range::BATCH_ROWS;
use annals_edn::Error;

use super::{HashStep, Pipeline, Step, StepKind};
use crate::optimizations::Optimization;
use crate::plan::logical::extremum::is_plain;
use crate::plan::logical::{ClauseId, Node};
use crate::plan::search::cost::{BUILD_ROW, PROBE_ROW};
use crate::plan::search::{Search, Seeds};
use crate::values::variable::VarSet;

/// A body that takes fewer nanoseconds in total is not planned a second time.
const NEGLIGIBLE: f64 = 500_000.0;
/// Independent evaluation needs memory and delays the first rows, so it must save this factor.
const GAIN: f64 = 1.5;

impl Search<'_, '_> {
    /// Plans `nodes` for `keys` distinct values of the `bound` variables, which arrive in batches.
    pub(super) fn body(
        &mut self,
        nodes: &[Node],
        bound: VarSet,
        keys: f64,
        out: &VarSet,
    ) -> Result<Pipeline, Error> {
        let (from_keys, seeds) = self.body_from_keys(nodes, bound, keys, out)?;
        let cost = from_keys.cost * keys / seeds.rows;
        let most = match &mut self.dice {
            Some(dice) => [0.0, f64::INFINITY][dice.roll(2)],
            None => cost / GAIN - keys * PROBE_ROW,
        };
        // Nested bodies would be planned twice at every level.
        let is_flat = nodes.iter().all(|node| !matches!(node, Node::Not(_) | Node::Or(_) | Node::Rule(_)));
        // Such a join evaluates its patterns once already, and has more than their keys.
        let has_conditions = from_keys.steps.iter().any(|step| matches!(step.kind, StepKind::Conditions(_)));
        if most < NEGLIGIBLE || !is_flat || has_conditions {
            return Ok(from_keys);
        }
        let independent = self.independent(nodes, seeds, out, most)?;
        Ok(Optimization::IndependentBodies.attempt(|| independent).unwrap_or(from_keys))
    }

    /// As [`Search::body`], but always starts from the keys. Also returns the seeds of one batch.
    pub(super) fn body_from_keys(
        &mut self,
        nodes: &[Node],
        bound: VarSet,
        keys: f64,
        out: &VarSet,
    ) -> Result<(Pipeline, Seeds), Error> {
        let seeds = Seeds::rows(bound, keys.min(BATCH_ROWS as f64));
        let outer = std::mem::replace(&mut self.batches, keys / seeds.rows);
        let from_keys = self.pipeline(nodes, seeds.clone(), out)?;
        self.batches = outer;
        Ok((from_keys, seeds))
    }

    /// A hash join with the patterns of `nodes`, followed by the other nodes; `None` if its build side takes more than
    /// `most` nanoseconds.
    fn independent(
        &mut self,
        nodes: &[Node],
        mut seeds: Seeds,
        out: &VarSet,
        most: f64,
    ) -> Result<Option<Pipeline>, Error> {
        let mut known = self.fixed.clone();
        nodes.iter().filter(|node| matches!(node, Node::Data(_))).for_each(|node| known.join(&node.vars()));
        let (build, rest): (Vec<Node>, Vec<Node>) =
            nodes.iter().cloned().partition(|node| is_plain(node) && known.covers(&node.vars()));
        let mut needed = out.clone();
        rest.iter().for_each(|node| needed.join(&node.vars()));
        let own = known.without(&self.fixed);
        let (keys, outs): (Vec<_>, Vec<_>) = own
            .iter()
            .filter(|var| seeds.bound.has(*var) || needed.has(*var))
            .partition(|var| seeds.bound.has(*var));
        // The join order already considers a hash join with a single pattern.
        if build.len() < 2 || keys.is_empty() {
            return Ok(None);
        }
        let build = self.pipeline(&build, Seeds::unit(), &keys.iter().chain(&outs).copied().collect())?;
        let cost = build.cost + build.rows * BUILD_ROW;
        // A table is built under the lock that all join tables share.
        if cost > most
            || build.steps.iter().any(|step| {
                use StepKind::{Conditions, Exists, Extremum, Hash};
                matches!(step.kind, Hash(_) | Conditions(_) | Exists(_) | Extremum(_))
            })
        {
            return Ok(None);
        }
        seeds.bound.extend(outs.iter().copied());
        let (id, rows) = (self.step(), seeds.rows);
        let kind = StepKind::Hash(Arc::new(HashStep { build, keys, outs }));
        let mut pipeline = self.pipeline(&rest, seeds, out)?;
        pipeline
            .steps
            .insert(0, Arc::new(Step { id, kind, keep: needed, rows, cost, origin: ClauseId::NONE }));
        pipeline.cost += cost;
        Ok(Some(pipeline))
    }
}
