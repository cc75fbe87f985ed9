//! Plans joins on computed keys and on ranges.
//!
//! An order of nodes can express such a join only by multiplying rows and then filtering them. The nodes of the multiplied
//! side are therefore taken out of the order and evaluated once. The filters between both sides select the candidates of
//! each row, and still run afterwards, so they alone decide what matches.
//!
//! A cross product is always replaced, because its estimates are often guesses. A lookup by another key is replaced
//! only if that is estimated to halve the time, and never in a subscription, which would watch all rows.

use std::sync::Arc;

use annals_edn::Error;

use super::PipelineDraft;
use crate::functions::{Comparison, Function};
use crate::optimizations::Optimization;
use crate::plan::logical::{Call, CallArg, ClauseId, DataPattern, Node};
use crate::plan::search::cost::{AccessMethod, BUILD_ROW, PROBE_ROW, PricedPath, RangeBounds, SORT_ROW};
use crate::plan::search::{Search, Seeds};
use crate::plan::steps::{Condition, ConditionStep, Conditions, HashStep, StepKind};
use crate::syntax::ast::Binding;
use crate::values::variable::{VarId, VarSet};

/// A node with a lower fan-out is joined as it is.
const MIN_FAN_OUT: f64 = 4.0;
/// A node that reads only the matches of each row is replaced if that saves this factor, and this many nanoseconds.
const GAIN: f64 = 2.0;
const MIN_SAVING: f64 = 500_000.0;

/// The number of picks that are searched for conditions, which keeps planning linear.
const MAX_PICKS: usize = 64;

/// Consecutive picks, divided into those that are evaluated once and the others.
#[derive(Clone, Default)]
struct Division {
    /// the number of picks
    length: usize,
    /// the nodes that are evaluated once
    build: Vec<Node>,
    /// the variables that they bind
    inner: VarSet,
    /// the variables of the rows that they compute again, each with the variable of that result
    recomputed: Vec<Condition>,
    /// the picks that follow the join
    rest: Vec<PricedPath>,
    /// the variables that those bind
    late: VarSet,
    conditions: Conditions,
    /// the number of picks in `rest` that are `conditions`
    rest_conditions: usize,
}

impl Search<'_, '_> {
    /// Adds the steps for a join that the first of `picks` begin, and returns their number; `None` if they do not.
    /// `needed` has the variables that are needed at each.
    pub(super) fn join_by_conditions(
        &mut self,
        at: &mut PipelineDraft<'_>,
        picks: &[PricedPath],
        bounds: &RangeBounds,
        needed: &[VarSet],
    ) -> Result<Option<usize>, Error> {
        if !self.multiplies_rows(at, &picks[0]) || !Optimization::ConditionJoin.is_enabled() {
            return Ok(None);
        }
        let Some(division) = self.divide(at, picks) else { return Ok(None) };
        let (picks, needed) = (&picks[..division.length], &needed[division.length]);
        let Some((step, cost)) = self.condition_step(at, picks, &division, needed)? else { return Ok(None) };
        Optimization::ConditionJoin.count();
        at.saved += picks.iter().map(|pick| pick.cost).sum::<f64>() - cost;
        let nodes = at.nodes;
        for pick in picks.iter().filter(|pick| division.rest.iter().all(|later| later.node != pick.node)) {
            self.add_dependencies(&mut at.distinct, &nodes[pick.node]);
            at.done.push(&nodes[pick.node]);
            at.bound.join(&nodes[pick.node].vars().without(&self.fixed));
        }
        at.rows = picks[picks.len() - 1].rows.min(super::MOST_ROWS);
        let later = super::needed(nodes, &division.rest, needed);
        let mut keep = later[0].clone();
        keep.extend(division.recomputed.iter().flat_map(|pair| [pair.inner, pair.outer]));
        self.push(
            at,
            StepKind::Conditions(Arc::new(step)),
            keep.clone(),
            cost,
            nodes[picks[0].node].origin(),
        );
        for (number, pair) in division.recomputed.iter().enumerate() {
            let keep = if number + 1 == division.recomputed.len() { &later[0] } else { &keep };
            self.push(at, StepKind::Same(pair.inner, pair.outer), keep.clone(), 0.0, ClauseId::NONE);
        }
        for (pick, needed) in division.rest.iter().zip(&later[1..]) {
            self.join(at, &[PricedPath { rows: at.rows, cost: 0.0, ..*pick }], bounds, needed)?;
        }
        Ok(Some(division.length))
    }

    /// True if `pick` may pair each row with many rows that it could also produce on its own.
    fn multiplies_rows(&self, at: &PipelineDraft<'_>, pick: &PricedPath) -> bool {
        let has_many = pick.rows >= at.rows * MIN_FAN_OUT || self.dice.is_some();
        !at.bound.is_empty()
            && !pick.choice.is_scan()
            && match &at.nodes[pick.node] {
                Node::Data(_) | Node::Tuple(_) | Node::Rows(_) => has_many,
                Node::Bind(call, Binding::Collection(_) | Binding::Relation(_)) => {
                    let is_constant = call.search().is_none() && call.vars().all(|var| self.fixed.has(var));
                    is_constant && (has_many || call.function == Function::Query)
                }
                _ => false,
            }
    }

    /// Divides the picks up to the last condition; `None` if there is none.
    fn divide(&mut self, at: &PipelineDraft<'_>, picks: &[PricedPath]) -> Option<Division> {
        let mut division = Division::default();
        let mut complete: Option<Division> = None;
        for joined in picks.chunk_by(|_, next| next.choice == AccessMethod::Side).take(MAX_PICKS) {
            let [pick @ PricedPath { page_rows: None, .. }] = joined else { break };
            let node = &at.nodes[pick.node];
            let before = division.conditions.count();
            if self.is_independent(node, &division, &at.bound) {
                self.add_to_build(node, &mut division, &at.bound);
            } else if matches!(
                node,
                Node::Filter(_) | Node::Same(..) | Node::Bind(..) | Node::Not(_) | Node::Or(_)
            ) {
                division.add_to_rest(node, *pick, &at.bound, &self.fixed);
            } else {
                break;
            }
            division.length += 1;
            if division.conditions.count() > before {
                complete = Some(division.clone());
            }
        }
        complete
    }

    /// Whether `node` continues the nodes that are evaluated once, and needs none of the variables of the `rows`.
    fn is_independent(&self, node: &Node, division: &Division, rows: &VarSet) -> bool {
        let vars = node.vars().without(&self.fixed);
        let others = vars.without(&division.inner);
        let has_inputs = division.inner.covers(&node.needs().without(&self.fixed));
        let is_connected = vars.meets(&division.inner) && !vars.meets(&division.late) && has_inputs;
        match node {
            _ if division.length == 0 => true,
            // These would run for rows that no other row matches.
            Node::Filter(call) | Node::Bind(call, _)
                if matches!(call.function, Function::Query | Function::Fulltext) =>
            {
                false
            }
            Node::Data(_) | Node::Tuple(_) | Node::Rows(_) | Node::Filter(_) | Node::Bind(..) => is_connected,
            Node::Same(..) | Node::Not(_) | Node::Or(_) => is_connected && !others.meets(rows),
            Node::Rule(_) | Node::Table(_) => false,
        }
    }

    fn add_to_build(&mut self, node: &Node, division: &mut Division, rows: &VarSet) {
        let mut node = node.clone();
        if let Node::Bind(_, binding) = &mut node
            && division.length > 0
        {
            // A failed call matches every row, so its result cannot be an ordinary key.
            for var in variables_of(binding).filter(|var| rows.has(**var) && !division.inner.has(**var)) {
                let pair = Condition { inner: self.fresh(), outer: *var };
                *var = pair.inner;
                division.recomputed.push(pair);
                division.conditions.equal.push(pair);
            }
        }
        division.inner.join(&node.vars().without(&self.fixed));
        division.build.push(node);
    }

    /// The step for `division` of `picks` and its cost, unless they are faster as they are.
    fn condition_step(
        &mut self,
        at: &PipelineDraft<'_>,
        picks: &[PricedPath],
        division: &Division,
        needed: &VarSet,
    ) -> Result<Option<(ConditionStep, f64)>, Error> {
        let first = &at.nodes[picks[0].node];
        let is_cross_product = picks[0].choice != AccessMethod::Range && !first.vars().meets(&at.bound);
        let replaced = self.batches * picks.iter().map(|pick| pick.cost).sum::<f64>();
        // A subscription would depend on all rows of the other side.
        let may_read_all = replaced > MIN_SAVING && self.statistics.anchors.is_none();
        let is_allowed = match &mut self.dice {
            Some(dice) => dice.roll(4) > 0,
            None => is_cross_product || (may_read_all && division.conditions.is_narrower_than(first)),
        };
        if !is_allowed {
            return Ok(None);
        }
        let mut read = needed.clone();
        division.rest.iter().for_each(|pick| read.join(&at.nodes[pick.node].vars()));
        read.extend(division.recomputed.iter().map(|pair| pair.inner));
        let keys = Vec::from_iter(division.inner.within(&at.bound).iter());
        let outs = Vec::from_iter(division.inner.without(&at.bound).within(&read).iter());
        let batches = std::mem::replace(&mut self.batches, 1.0);
        let build =
            self.pipeline(&division.build, Seeds::unit(), &keys.iter().chain(&outs).copied().collect())?;
        self.batches = batches;
        let cost =
            (build.cost + build.rows * (BUILD_ROW + SORT_ROW)) / batches + at.rows * (PROBE_ROW + SORT_ROW);
        let is_test =
            division.rest.len() == division.rest_conditions && !outs.iter().any(|var| needed.has(*var));
        let step = ConditionStep {
            join: HashStep { build, keys, outs },
            conditions: division.conditions.clone(),
            is_test,
        };
        let is_faster = is_cross_product || self.dice.is_some() || cost * batches * GAIN < replaced;
        Ok(is_faster.then_some((step, cost)))
    }
}

impl Division {
    fn add_to_rest(&mut self, node: &Node, pick: PricedPath, rows: &VarSet, fixed: &VarSet) {
        self.rest.push(pick);
        self.late.join(&node.vars().without(&self.inner).without(rows).without(fixed));
        let (function, x, y) = match node {
            Node::Same(x, y) => (Function::Equal, *x, *y),
            Node::Filter(Call { function, args, .. })
                if let [CallArg::Var(x), CallArg::Var(y)] = args[..] =>
            {
                (*function, x, y)
            }
            _ => return,
        };
        let is_by_value = function.is_by_value();
        let function = if is_by_value { function.plain() } else { function };
        let is_added = match (self.inner.has(x) && rows.has(y), self.inner.has(y) && rows.has(x), function) {
            (true, ..) => self.conditions.add(function, Condition { inner: x, outer: y }),
            (_, true, Function::Compare(comparison)) => {
                self.conditions.add(Function::Compare(comparison.flipped()), Condition { inner: y, outer: x })
            }
            (_, true, _) => self.conditions.add(function, Condition { inner: y, outer: x }),
            _ => false,
        };
        self.conditions.is_by_value |= is_added && is_by_value && function == Function::Equal;
        self.rest_conditions += usize::from(is_added);
    }
}

impl Conditions {
    /// Adds the predicate `(function inner outer)`; false if it cannot select candidates.
    fn add(&mut self, function: Function, pair: Condition) -> bool {
        use Comparison::{Greater, GreaterOrEqual, Less, LessOrEqual};
        match (function, self.at_most, self.at_least) {
            (Function::Equal, ..) => self.equal.push(pair),
            (Function::Compare(Less | LessOrEqual), None, _) => self.at_most = Some(pair),
            (Function::Compare(Greater | GreaterOrEqual), _, None) => self.at_least = Some(pair),
            (Function::SameNumber, None, None) => {
                (self.at_most, self.at_least) = (Some(pair), Some(pair));
                self.needs_numbers = true;
            }
            _ => return false,
        }
        true
    }

    fn count(&self) -> usize {
        self.iter().count()
    }

    /// Whether they select far fewer rows than `first`, which has a key or an index of its own.
    fn is_narrower_than(&self, first: &Node) -> bool {
        let is_indexed = |at_most: Condition, at_least: Condition| matches!(first, Node::Data(DataPattern { v, .. }) if [at_most, at_least].iter().all(|it| *v == Some(it.inner)));
        !self.equal.is_empty() || self.at_most.zip(self.at_least).is_some_and(|(x, y)| !is_indexed(x, y))
    }
}

fn variables_of(binding: &mut Binding) -> impl Iterator<Item = &mut VarId> {
    let (one, many): (Option<&mut VarId>, &mut [Option<VarId>]) = match binding {
        Binding::Blank => (None, &mut []),
        Binding::Scalar(var) => (Some(var), &mut []),
        Binding::Collection(var) => (var.as_mut(), &mut []),
        Binding::Tuple(slots) | Binding::Relation(slots) => (None, slots),
    };
    one.into_iter().chain(many.iter_mut().flatten())
}
