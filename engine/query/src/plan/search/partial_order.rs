//! Partial orders of nodes, and the information about nodes that does not depend on the order.
//!
//! A partial order consists of a few numbers and two bit sets. Its nodes are recovered by following a trail that all
//! orders share. Evaluating another node copies nothing, and an order is copied only if it is kept. Nodes with
//! negligible cost are added automatically as soon as their inputs are bound.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use annals_db::AttrId;
use annals_db::split_mix;
use annals_edn::Error;
use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use super::cost::{
    self, AccessMethod, AccessPath, CARRY_ROW, DISTINCT_ROW, MOST_ROWS, PathContext, PricedPath, Pricing,
    SORT_ROW,
};
use super::{JoinOrder, SearchInput};
use crate::functions::Function;
use crate::plan::logical::{AttributeTerm, DataPattern, Node};
use crate::syntax::ast::{Binding, SourceId};
use crate::values::bit_set::BitSet;
use crate::values::variable::{VarId, VarSet};

/// What a node that costs next to nothing costs for each row.
const FREE_ROW: f64 = 10.0;
/// Fewer rows are not looked through for repeats before the next node, and more only if there are so many of each.
const SOME: f64 = 64.0;
pub(crate) const REPEATS: f64 = 2.0;
/// Fewer rows find what they look up in the caches of the processor, whatever their order.
const LONG_RUN: f64 = 16_384.0;
/// Among more nodes nobody looks what is still needed.
const MANY: usize = 24;
/// Fewer rows are not expected: something may come after all.
const FEWEST: f64 = 1e-3;

/// How far a partial order has come, in numbers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OrderProgress {
    /// nodes to go
    pub left: usize,
    /// nanoseconds so far
    pub cost: f64,
    /// rows so far
    pub rows: f64,
    /// stands for the set of nodes taken: a hash each, together by exclusive or
    pub taken: u64,
    /// rows are sorted by the variable that the result is sorted by
    pub sorted: bool,
    /// what they are sorted by, where there are so many that look-ups feel it
    pub run: Option<VarId>,
    /// something other than nodes that run in one way only was taken
    begun: bool,
}

/// What taking a node changes.
#[derive(Clone, Copy)]
struct NodeWeight {
    /// how many it stands for
    nodes: usize,
    /// of these, together by exclusive or
    hash: u64,
}

impl OrderProgress {
    /// With one more node of this weight; `lead` is what the result is sorted by.
    fn add(self, pick: &PricedPath, weight: NodeWeight, lead: Option<VarId>) -> OrderProgress {
        let begins = !self.begun && pick.choice != AccessMethod::Plain;
        OrderProgress {
            left: self.left - weight.nodes,
            cost: self.cost + pick.cost,
            rows: pick.rows.clamp(FEWEST, MOST_ROWS),
            taken: self.taken ^ weight.hash,
            sorted: self.sorted || (begins && lead.is_some() && pick.lead == lead),
            run: self.run.or(pick.lead.filter(|_| begins && pick.rows > LONG_RUN)),
            begun: self.begun || begins,
        }
    }

    /// What it costs if nothing is left to do but sort.
    pub(crate) fn total(&self) -> f64 {
        self.cost + if self.sorted { 0.0 } else { self.rows * SORT_ROW }
    }

    /// What it costs so far, and what its rows cost whatever comes next.
    pub(crate) fn promise(&self) -> f64 {
        self.total() + self.rows * CARRY_ROW * self.left.min(1) as f64
    }
}

/// A partial order.
#[derive(Clone, Debug)]
pub(crate) struct PartialOrder {
    /// its numbers
    pub tally: OrderProgress,
    /// numbers of nodes, as a set
    taken: BitSet,
    /// what is bound, fixed variables included
    bound: VarSet,
    /// nothing but one row of constants so far
    unit: bool,
    /// place of its last node on the trail
    last: Option<usize>,
}

/// Some nodes that can run as one, which is a node of its own behind all others.
pub(crate) struct SemiJoinGroup {
    /// their numbers
    pub members: Vec<usize>,
    /// the ways to run it, once all that it needs is bound
    pub ways: Vec<AccessPath>,
}

/// Nodes that may run by themselves once the order goes on in one way.
type FreedNodes = SmallVec<[usize; 8]>;
type NodeVariables = SmallVec<[VarId; 4]>;

/// The nodes of one pipeline.
pub(crate) struct OrderSearch<'n> {
    input: SearchInput<'n>,
    /// variables with one value for the whole run
    fixed: &'n VarSet,
    /// variables of each node, those aside that are fixed
    vars: Vec<NodeVariables>,
    /// what the nodes that cost next to nothing need, of what is not fixed
    needs: Vec<Option<NodeVariables>>,
    /// the part of the rows that those are thought to leave
    passing: Vec<f64>,
    /// by node: others that find entities by the same value of the same attribute, the one before and the one after it
    twins: FxHashMap<usize, SmallVec<[usize; 2]>>,
    /// by variable: the nodes that cost next to nothing and use it
    free: FxHashMap<VarId, SmallVec<[usize; 4]>>,
    scratch: Scratch,
    /// for each node, what it costs by what was bound
    known: Vec<SmallVec<[PricedPaths; 2]>>,
    /// nodes as they were taken, each with the place of the one before it
    trail: Vec<(PricedPath, Option<usize>)>,
}

/// What is looked at to find which nodes run by themselves; empty between two looks.
#[derive(Default)]
struct Scratch {
    /// bound by the nodes looked at
    bound: VarSet,
    /// nodes that were put into the queue
    met: BitSet,
    /// by round and number
    queue: BinaryHeap<Reverse<(usize, usize)>>,
}

/// The ways to run a node where these of its variables are bound, by place; `None` for more than a word can tell.
struct PricedPaths {
    bound: Option<u64>,
    unit: bool,
    skewed: bool,
    ways: Vec<AccessPath>,
}

impl<'n> OrderSearch<'n> {
    /// Of the nodes of `input`.
    pub(crate) fn new(input: SearchInput<'n>, fixed: &'n VarSet) -> OrderSearch<'n> {
        let SearchInput { nodes, bounds, .. } = input;
        let mut free: FxHashMap<VarId, SmallVec<[usize; 4]>> = FxHashMap::default();
        let open = |vars: VarSet| -> NodeVariables { vars.iter().filter(|var| !fixed.has(*var)).collect() };
        let vars: Vec<NodeVariables> = nodes.iter().map(|node| open(node.vars())).collect();
        let needs = nodes.iter().map(|node| is_free(node).then(|| open(node.needs()))).collect();
        for (number, _) in nodes.iter().enumerate().filter(|(_, node)| is_free(node)) {
            vars[number].iter().for_each(|var| free.entry(*var).or_default().push(number));
        }
        let known = nodes.iter().map(|_| SmallVec::new()).collect();
        let passing = nodes.iter().map(|node| match node {
            Node::Filter(call) => cost::passing(call, fixed, bounds),
            _ => 1.0,
        });
        let (passing, twins) = (passing.collect(), twins(nodes, fixed));
        let (scratch, trail) = (Scratch::default(), Vec::with_capacity(nodes.len()));
        OrderSearch { input, fixed, vars, needs, passing, twins, free, scratch, known, trail }
    }

    /// The nodes that are taken with `node`, if it stands for several.
    fn group(&self, node: usize) -> Option<&'n SemiJoinGroup> {
        node.checked_sub(self.input.single()).map(|number| &self.input.groups[number])
    }

    /// True when `node`, or a part of it, was taken.
    fn is_taken(&self, partial: &PartialOrder, node: usize) -> bool {
        let has = |node: usize| partial.taken.has(node);
        self.group(node).map_or_else(|| has(node), |group| group.members.iter().copied().any(has))
    }

    fn weight(&self, node: usize) -> NodeWeight {
        let hash = |node: usize| split_mix::nth(node as u64);
        match self.group(node) {
            None => NodeWeight { nodes: 1, hash: hash(node) },
            Some(SemiJoinGroup { members, .. }) => {
                let hash = members.iter().fold(0, |all, one| all ^ hash(*one));
                NodeWeight { nodes: members.len(), hash }
            }
        }
    }

    /// `tally` with one more node.
    fn added(&self, tally: OrderProgress, pick: &PricedPath) -> OrderProgress {
        tally.add(pick, self.weight(pick.node), self.input.lead)
    }

    /// The order of no nodes but those that need nothing.
    pub(crate) fn start(&mut self) -> PartialOrder {
        let mut bound = self.input.seeds.bound.clone();
        bound.join(self.fixed);
        let (left, rows) = (self.input.single(), self.input.seeds.rows);
        let tally = OrderProgress { left, cost: 0.0, rows, taken: 0, sorted: false, run: None, begun: false };
        let mut partial =
            PartialOrder { tally, taken: BitSet::default(), bound, unit: self.input.seeds.unit, last: None };
        (0..self.input.nodes.len()).for_each(|node| self.wake(&partial, node, 0));
        for node in self.cascade(&partial) {
            let pick = self.free_pick(node, &partial.tally);
            self.take(&mut partial, pick);
        }
        partial
    }

    /// Calls `each` with every way to run one more node and the numbers that it leads to.
    pub(crate) fn open(
        &mut self,
        pricing: &mut Pricing<'_, '_>,
        partial: &PartialOrder,
        mut each: impl FnMut(PricedPath, OrderProgress),
    ) -> Result<(), Error> {
        for node in 0..self.input.nodes.len() {
            if self.is_taken(partial, node) {
                continue;
            }
            let at = self.price(pricing, partial, node)?;
            if self.known[node][at].ways.is_empty() {
                continue;
            }
            let freed = self.freed(partial, node);
            for way in &self.known[node][at].ways {
                let pick = way.after(partial.tally.rows, node, partial.tally.run);
                let mut tally = self.added(partial.tally, &pick);
                for node in &freed {
                    tally = self.added(tally, &self.free_pick(*node, &tally));
                }
                each(pick, tally);
            }
        }
        Ok(())
    }

    /// `partial` with one more node, and those that it sets free. Repeats that it leaves are dropped before the next.
    ///
    /// # Errors
    /// Of the store.
    pub(crate) fn follow(
        &mut self,
        pricing: &mut Pricing<'_, '_>,
        partial: &PartialOrder,
        pick: PricedPath,
    ) -> Result<PartialOrder, Error> {
        let freed = self.freed(partial, pick.node);
        let mut longer = partial.clone();
        self.take(&mut longer, pick);
        for node in freed {
            let pick = self.free_pick(node, &longer.tally);
            self.take(&mut longer, pick);
        }
        if let Some(last) = longer
            .last
            .filter(|_| longer.tally.left > 0 && longer.tally.rows > SOME && self.input.single() <= MANY)
        {
            let distinct = self.distinct(pricing, &longer)?;
            if distinct * REPEATS < longer.tally.rows {
                longer.tally.cost += longer.tally.rows * DISTINCT_ROW;
                longer.tally.rows = distinct;
                self.trail[last].0.distinct = distinct;
            }
        }
        Ok(longer)
    }

    /// How many rows after `partial` differ in what other nodes and the result need, at most.
    fn distinct(&self, pricing: &mut Pricing<'_, '_>, partial: &PartialOrder) -> Result<f64, Error> {
        let single = 0..self.input.single();
        let mut needed = self.input.out.clone();
        for node in single.clone().filter(|node| !self.is_taken(partial, *node)) {
            needed.extend(self.vars[node].iter().copied());
        }
        // Seeds are distinct together.
        let (mut seeds, mut rows) = (f64::INFINITY, 1.0);
        for var in needed.iter().filter(|var| partial.bound.has(*var) && !self.fixed.has(*var)) {
            if self.input.seeds.bound.has(var) {
                seeds = self.input.seeds.rows;
                continue;
            }
            let mut values = f64::INFINITY;
            for node in
                single.clone().filter(|node| self.is_taken(partial, *node) && self.vars[*node].contains(&var))
            {
                values = values.min(pricing.statistics.values_of(&self.input.nodes[node], var)?);
            }
            rows *= values;
            if rows > partial.tally.rows {
                break;
            }
        }
        Ok(if seeds.is_finite() { seeds * rows } else { rows })
    }

    /// The nodes of `partial`, first to last.
    pub(crate) fn order(&self, partial: &PartialOrder) -> JoinOrder {
        let steps = std::iter::successors(partial.last, |at| self.trail[*at].1);
        let mut picks: Vec<PricedPath> = steps.map(|at| self.trail[at].0).collect();
        picks.reverse();
        JoinOrder { picks, cost: partial.tally.cost, total: partial.tally.total(), rows: partial.tally.rows }
    }

    fn take(&mut self, partial: &mut PartialOrder, pick: PricedPath) {
        let node = &self.input.nodes[pick.node];
        partial.tally = self.added(partial.tally, &pick);
        match self.group(pick.node) {
            None => drop(partial.taken.add(pick.node)),
            Some(group) => {
                for member in &group.members {
                    partial.taken.add(*member);
                }
            }
        }
        partial.bound.extend(self.vars[pick.node].iter().copied());
        // One row stays one row, but what it computes is no constant to a scan.
        partial.unit = partial.unit
            && match node {
                Node::Filter(_) | Node::Not(_) => true,
                Node::Same(x, y) => self.fixed.has(*x) || self.fixed.has(*y),
                _ => false,
            };
        self.trail.push((pick, partial.last));
        partial.last = Some(self.trail.len() - 1);
    }

    /// The place in `known` of what `node` costs after `partial`.
    fn price(
        &mut self,
        pricing: &mut Pricing<'_, '_>,
        partial: &PartialOrder,
        node: usize,
    ) -> Result<usize, Error> {
        let vars = &self.vars[node];
        let bit = |(i, var): (usize, &VarId)| u64::from(partial.bound.has(*var)) << i;
        let bound =
            (vars.len() <= 64).then(|| vars.iter().enumerate().map(bit).fold(0, |all, bit| all | bit));
        let skewed =
            self.twins.get(&node).is_some_and(|twins| twins.iter().any(|twin| self.is_taken(partial, *twin)));
        let is_it = |known: &PricedPaths| {
            bound.is_some() && (known.bound, known.unit, known.skewed) == (bound, partial.unit, skewed)
        };
        if let Some(at) = self.known[node].iter().position(is_it) {
            return Ok(at);
        }
        let ways = match self.group(node) {
            None => pricing.ways(
                &self.input.nodes[node],
                PathContext { bound: &partial.bound, unit: partial.unit, skewed },
            )?,
            Some(group) if partial.bound.covers(&self.input.nodes[node].needs()) => group.ways.clone(),
            Some(_) => Vec::new(),
        };
        let known = &mut self.known[node];
        known.retain(|known| known.bound.is_some());
        known.push(PricedPaths { bound, unit: partial.unit, skewed, ways });
        Ok(known.len() - 1)
    }

    /// A node that costs next to nothing, after so many rows.
    fn free_pick(&self, node: usize, tally: &OrderProgress) -> PricedPath {
        let (rows, cost) = (tally.rows * self.passing[node], tally.rows * FREE_ROW);
        PricedPath { node, choice: AccessMethod::Plain, rows, distinct: f64::INFINITY, cost, lead: None }
    }

    /// The nodes that run by themselves once `node` has run after `partial`.
    fn freed(&mut self, partial: &PartialOrder, node: usize) -> FreedNodes {
        if self.free.is_empty() || !self.vars[node].iter().any(|var| self.free.contains_key(var)) {
            return FreedNodes::new();
        }
        self.bind(partial, node, |_| 0);
        self.cascade(partial)
    }

    /// What was woken, and what that wakes in turn, in the order in which they are taken: by number, again and again
    /// until none is left.
    fn cascade(&mut self, partial: &PartialOrder) -> FreedNodes {
        let mut freed = FreedNodes::new();
        while let Some(Reverse((round, node))) = self.scratch.queue.pop() {
            freed.push(node);
            self.bind(partial, node, |user| round + usize::from(user < node));
        }
        self.scratch.bound.clear();
        self.scratch.met.clear();
        freed
    }

    /// Notes what `node` binds, and wakes the nodes that waited for it, each in its round.
    fn bind(&mut self, partial: &PartialOrder, node: usize, round: impl Fn(usize) -> usize) {
        let bound = &mut self.scratch.bound;
        let new = |var: &&VarId| !partial.bound.has(**var) && bound.add(**var);
        let new: NodeVariables = self.vars[node].iter().filter(new).copied().collect();
        for var in new {
            for at in 0..self.free.get(&var).map_or(0, SmallVec::len) {
                let user = self.free[&var][at];
                self.wake(partial, user, round(user));
            }
        }
    }

    /// Puts `node` into the queue if it costs next to nothing and has all that it needs.
    fn wake(&mut self, partial: &PartialOrder, node: usize, round: usize) {
        let Some(needs) = &self.needs[node] else { return };
        let bound = |var: &VarId| partial.bound.has(*var) || self.scratch.bound.has(*var);
        let ready = match self.input.nodes[node] {
            Node::Same(x, y) => bound(&x) || bound(&y),
            _ => needs.iter().all(bound),
        };
        if ready && !self.is_taken(partial, node) && self.scratch.met.add(node) {
            self.scratch.queue.push(Reverse((round, node)));
        }
    }
}

/// True for what costs next to nothing and can only help.
fn is_free(node: &Node) -> bool {
    match node {
        Node::Filter(call) | Node::Bind(call, _) if call.function == Function::Query => false,
        Node::Filter(_) | Node::Same(..) => true,
        Node::Bind(_, binding) => {
            matches!(binding, Binding::Scalar(_) | Binding::Tuple(_) | Binding::Blank)
        }
        _ => false,
    }
}

/// Patterns that find entities by the same value of one attribute.
fn twins(nodes: &[Node], fixed: &VarSet) -> FxHashMap<usize, SmallVec<[usize; 2]>> {
    let mut last: FxHashMap<(SourceId, AttrId, VarId), usize> = FxHashMap::default();
    let mut twins: FxHashMap<usize, SmallVec<[usize; 2]>> = FxHashMap::default();
    for (number, node) in nodes.iter().enumerate() {
        if let Node::Data(DataPattern { source, a: AttributeTerm::Known(a), v: Some(v), .. }) = node
            && !fixed.has(*v)
            && let Some(other) = last.insert((*source, a.id, *v), number)
        {
            twins.entry(other).or_default().push(number);
            twins.entry(number).or_default().push(other);
        }
    }
    twins
}
