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
    self, AccessMethod, AccessPath, CARRY_ROW, DISTINCT_ROW, MOST_ROWS, ORDER_ROW, PathContext, PricedPath,
    Pricing, SORT_ROW,
};
use super::pages::PageMethod;
use super::{JoinOrder, SearchInput};
use crate::functions::Function;
use crate::plan::logical::{AttributeTerm, DataPattern, Node};
use crate::syntax::ast::{Binding, SourceId};
use crate::values::bit_set::BitSet;
use crate::values::variable::{VarId, VarSet};

/// The cost per row of a free node, that is, one with negligible cost.
const FREE_ROW: f64 = 10.0;
/// Rows are deduplicated before the next node only above `SOME` rows and `REPEATS` copies per distinct row.
const SOME: f64 = 64.0;
pub(crate) const REPEATS: f64 = 2.0;
/// With fewer rows, lookups hit the CPU caches in any order.
const LONG_RUN: f64 = 16_384.0;
/// With more nodes than this, the search does not consider deduplication.
const MANY: usize = 24;
/// The lower bound on cardinality estimates, since an estimate of zero may be wrong.
const FEWEST: f64 = 1e-3;

/// The running totals of a partial order.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OrderProgress {
    /// the number of nodes remaining
    pub left: usize,
    /// nanoseconds so far
    pub cost: f64,
    /// rows so far
    pub rows: f64,
    /// identifies the set of nodes taken: the XOR of their hashes
    pub taken: u64,
    /// rows are sorted by the variable that the result is sorted by
    pub sorted: bool,
    /// the variable that rows are sorted by, if there are enough rows for that to affect lookups
    pub run: Option<VarId>,
    /// a node with an access method other than `Plain` has been taken
    begun: bool,
}

/// The effect of taking a node on the set of nodes taken.
#[derive(Clone, Copy)]
struct NodeWeight {
    /// the number of nodes that it represents
    nodes: usize,
    /// the XOR of their hashes
    hash: u64,
}

impl OrderProgress {
    /// The totals after adding `pick`. `lead` is the result's sort variable.
    fn add(self, pick: &PricedPath, weight: NodeWeight, lead: Option<VarId>) -> OrderProgress {
        let begins = !self.begun && pick.choice != AccessMethod::Plain;
        OrderProgress {
            left: self.left - weight.nodes,
            cost: self.cost + pick.cost,
            rows: pick.rows.clamp(FEWEST, MOST_ROWS),
            taken: self.taken ^ weight.hash,
            sorted: self.sorted || (begins && lead.is_some() && pick.lead == lead),
            run: pick.sorts.or(self.run).or(pick.lead.filter(|_| begins && pick.rows > LONG_RUN)),
            begun: self.begun || begins,
        }
    }

    /// The totals after an order step that passes `rows` rows.
    fn ordered(self, rows: f64) -> OrderProgress {
        OrderProgress { cost: self.cost + self.rows * ORDER_ROW, rows, sorted: true, run: None, ..self }
    }

    /// The cost so far plus the final sort.
    pub(crate) fn total(&self) -> f64 {
        self.cost + if self.sorted { 0.0 } else { self.rows * SORT_ROW }
    }

    /// The ranking in the beam: the total so far plus the cost of carrying the rows through later steps.
    pub(crate) fn promise(&self) -> f64 {
        self.total() + self.rows * CARRY_ROW * self.left.min(1) as f64
    }
}

/// A partial order.
#[derive(Clone, Debug)]
pub(crate) struct PartialOrder {
    /// its running totals
    pub tally: OrderProgress,
    /// the indexes of the nodes taken
    taken: BitSet,
    /// the bound variables, including fixed ones
    bound: VarSet,
    /// the input is still the single row of constants
    unit: bool,
    /// the index of its last node in the trail
    last: Option<usize>,
}

/// Nodes that can run as one semi-join. The group is appended to the node list as a node of its own.
pub(crate) struct SemiJoinGroup {
    /// their indexes
    pub members: Vec<usize>,
    /// its access paths, once its inputs are bound
    pub ways: Vec<AccessPath>,
}

/// The free nodes that become runnable when an order is extended.
type FreedNodes = SmallVec<usize, 8>;
/// The ways to run one node next.
type Picks = SmallVec<PricedPath, 4>;
type NodeVariables = SmallVec<VarId, 4>;

/// The search state for the nodes of one pipeline.
pub(crate) struct OrderSearch<'n> {
    input: SearchInput<'n>,
    /// variables that are constant for the whole run
    fixed: &'n VarSet,
    /// the variables of each node, excluding fixed ones
    vars: Vec<NodeVariables>,
    /// by node: the variables that its value is compared with, excluding fixed ones
    limits: Vec<NodeVariables>,
    /// every way is offered, whatever it costs, for tests
    is_random: bool,
    /// the variables that each free node requires, excluding fixed ones
    needs: Vec<Option<NodeVariables>>,
    /// the estimated selectivity of each free node
    passing: Vec<f64>,
    /// by node: the previous and the next pattern with the same attribute and value variable
    twins: FxHashMap<usize, SmallVec<usize, 2>>,
    /// by variable: the free nodes that use it
    free: FxHashMap<VarId, SmallVec<usize, 4>>,
    scratch: Scratch,
    /// by node: cached access paths for each set of bound variables
    known: Vec<SmallVec<PricedPaths, 2>>,
    /// the nodes taken, each with the index of its predecessor
    trail: Vec<(PricedPath, Option<usize>)>,
}

/// Scratch space for finding runnable free nodes; empty between uses.
#[derive(Default)]
struct Scratch {
    /// variables bound by the nodes visited
    bound: VarSet,
    /// nodes that have been queued
    met: BitSet,
    /// ordered by round, then by node index
    queue: BinaryHeap<Reverse<(usize, usize)>>,
}

/// The access paths of a node for one set of bound variables. `bound` is a bit mask, or `None` above 64 variables.
struct PricedPaths {
    bound: Option<u64>,
    unit: bool,
    skewed: bool,
    ways: Vec<AccessPath>,
}

impl<'n> OrderSearch<'n> {
    /// Creates the search state for `input`.
    pub(crate) fn new(input: SearchInput<'n>, fixed: &'n VarSet, is_random: bool) -> OrderSearch<'n> {
        let SearchInput { nodes, bounds, .. } = input;
        let mut free: FxHashMap<VarId, SmallVec<usize, 4>> = FxHashMap::default();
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
        let limits = nodes.iter().map(|node| match node {
            Node::Data(DataPattern { v: Some(v), .. }) => {
                open(cost::comparisons(nodes, *v).map(|(_, other)| other).collect())
            }
            _ => NodeVariables::new(),
        });
        let limits = limits.collect();
        OrderSearch {
            input,
            fixed,
            vars,
            limits,
            is_random,
            needs,
            passing,
            twins,
            free,
            scratch,
            known,
            trail,
        }
    }

    /// The group that `node` represents, if any.
    fn group(&self, node: usize) -> Option<&'n SemiJoinGroup> {
        node.checked_sub(self.input.single()).map(|number| &self.input.groups[number])
    }

    /// True if `node`, or any member of its group, has been taken.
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
        let scanned = self.input.page.filter(|page| page.method == PageMethod::Scan);
        tally.add(pick, self.weight(pick.node), self.input.lead.or(scanned.map(|page| page.order.lead)))
    }

    /// The initial order, which contains only the free nodes whose inputs are already bound.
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

    /// Calls `each` with every possible next node and access path, and the resulting totals.
    pub(crate) fn open(
        &mut self,
        pricing: &mut Pricing<'_, '_>,
        partial: &PartialOrder,
        mut each: impl FnMut(PricedPath, OrderProgress),
    ) -> Result<(), Error> {
        let mut picks = Picks::new();
        for node in 0..self.input.nodes.len() {
            if self.is_taken(partial, node) {
                continue;
            }
            let at = self.price(pricing, partial, node)?;
            if self.known[node][at].ways.is_empty() {
                continue;
            }
            let freed = self.freed(partial, node);
            picks.clear();
            self.known[node][at]
                .ways
                .iter()
                .for_each(|way| self.add_picks(&mut picks, way, node, &partial.tally));
            for pick in &picks {
                let mut tally = self.added(partial.tally, pick);
                for node in &freed {
                    tally = self.added(tally, &self.free_pick(*node, &tally));
                }
                each(*pick, tally);
                if let Some(rows) = self.ordered_rows(partial, node, &freed, &tally) {
                    each(PricedPath { page_rows: Some(rows), ..*pick }, tally.ordered(rows));
                }
            }
        }
        Ok(())
    }

    /// Adds the ways to follow `way`: directly, and after sorting the rows by its key.
    fn add_picks(&self, picks: &mut Picks, way: &AccessPath, node: usize, tally: &OrderProgress) {
        let pick = way.after(tally.rows, node, tally.run);
        if let Some(page) = self.input.page.filter(|page| page.method == PageMethod::Scan && !tally.begun) {
            let pick = match (page.start, way.choice) {
                (None, _) => pick,
                (Some((start, rows)), AccessMethod::Scan(_)) if start == node => {
                    cost::composite_scan(rows, page.order.lead).after(tally.rows, node, None)
                }
                (Some(_), _) => return,
            };
            let rows = page.needed(pick.rows);
            let cost = cost::SEEK + (pick.cost - cost::SEEK) * rows / pick.rows.max(FEWEST);
            let scan = PricedPath { rows, cost, page_rows: Some(rows), ..pick };
            return picks.extend((pick.lead == Some(page.order.lead)).then_some(scan));
        }
        // Of the picks with the same outcome, only the cheapest matters.
        let outcome = |pick: &PricedPath| (pick.rows, pick.lead, pick.sorts);
        let mut add = |pick: PricedPath| match picks.iter_mut().find(|known| outcome(known) == outcome(&pick))
        {
            Some(known) if !self.is_random => *known = if pick.cost < known.cost { pick } else { *known },
            _ => picks.push(pick),
        };
        add(pick);
        // A sort would destroy the result order. Nested pipelines see too few rows at a time.
        if !tally.sorted && self.input.seeds.unit && way.lead != tally.run {
            way.after_sort(tally.rows, node, self.is_random).into_iter().for_each(add);
        }
    }

    /// The rows that an order step would pass on, if one can follow `node` and the nodes that it has `freed`.
    fn ordered_rows(
        &self,
        partial: &PartialOrder,
        node: usize,
        freed: &[usize],
        tally: &OrderProgress,
    ) -> Option<f64> {
        let page = self
            .input
            .page
            .filter(|page| page.method == PageMethod::Order && !tally.sorted && tally.left > 0)?;
        // A scan could still follow, and only a single row passes the steps before it.
        if partial.unit && matches!(self.input.nodes[node], Node::Not(_) | Node::Filter(_) | Node::Same(..)) {
            return None;
        }
        // The versions of one entity may all be old, and a page scan already bets that they are not.
        let has_later_versions = self.input.nodes.iter().enumerate().any(|(other, pattern)| {
            matches!(pattern, Node::Data(DataPattern { e: Some(e), tx, .. })
                if *tx == Some(page.order.lead) && self.fixed.has(*e) && other != node && !partial.taken.has(other))
        });
        if has_later_versions {
            return None;
        }
        let binds = |node: &usize| self.vars[*node].contains(&page.order.lead);
        let is_bound = partial.bound.has(page.order.lead) || binds(&node) || freed.iter().any(binds);
        is_bound.then(|| page.needed(tally.rows))
    }

    /// Extends `partial` with one node and the free nodes that it enables. Duplicates are removed before the next node
    /// if that pays off.
    ///
    /// # Errors
    /// Store errors.
    pub(crate) fn follow(
        &mut self,
        pricing: &mut Pricing<'_, '_>,
        partial: &PartialOrder,
        pick: PricedPath,
    ) -> Result<PartialOrder, Error> {
        let freed = self.freed(partial, pick.node);
        let mut longer = partial.clone();
        let is_ordering = self.input.page.is_some_and(|page| page.method == PageMethod::Order);
        let ordered = pick.page_rows.filter(|_| is_ordering);
        self.take(&mut longer, if is_ordering { PricedPath { page_rows: None, ..pick } } else { pick });
        for node in freed {
            let pick = self.free_pick(node, &longer.tally);
            self.take(&mut longer, pick);
        }
        if let Some((last, rows)) = longer.last.zip(ordered) {
            longer.tally = longer.tally.ordered(rows);
            self.trail[last].0.page_rows = ordered;
        } else if let Some(last) = longer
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

    /// An upper bound on the rows of `partial` that are distinct on the variables still needed.
    fn distinct(&self, pricing: &mut Pricing<'_, '_>, partial: &PartialOrder) -> Result<f64, Error> {
        let single = 0..self.input.single();
        let mut needed = self.input.out.clone();
        for node in single.clone().filter(|node| !self.is_taken(partial, *node)) {
            needed.extend(self.vars[node].iter().copied());
        }
        // The seed variables are distinct as a tuple, so they count once.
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
        let OrderProgress { cost, rows, sorted, .. } = partial.tally;
        JoinOrder { picks, cost, total: partial.tally.total(), rows, sorted, page: None }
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
        // There is still one row, but a scan cannot use a computed value as a constant.
        partial.unit = partial.unit
            && match node {
                Node::Filter(_) | Node::Not(_) => true,
                Node::Same(x, y) => self.fixed.has(*x) || self.fixed.has(*y),
                _ => false,
            };
        self.trail.push((pick, partial.last));
        partial.last = Some(self.trail.len() - 1);
    }

    /// The index in `known` of the access paths of `node` after `partial`, which are computed on first use.
    fn price(
        &mut self,
        pricing: &mut Pricing<'_, '_>,
        partial: &PartialOrder,
        node: usize,
    ) -> Result<usize, Error> {
        let (vars, limits) = (&self.vars[node], &self.limits[node]);
        let bit = |(i, var): (usize, &VarId)| u64::from(partial.bound.has(*var)) << i;
        let bound = (vars.len() + limits.len() <= 64)
            .then(|| vars.iter().chain(limits).enumerate().map(bit).fold(0, |all, bit| all | bit));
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

    /// Costs a free node for the rows in `tally`.
    fn free_pick(&self, node: usize, tally: &OrderProgress) -> PricedPath {
        let (rows, cost) = (tally.rows * self.passing[node], tally.rows * FREE_ROW);
        PricedPath::new(node, AccessMethod::Plain, rows, cost)
    }

    /// The free nodes that become runnable when `node` is added to `partial`.
    fn freed(&mut self, partial: &PartialOrder, node: usize) -> FreedNodes {
        if self.free.is_empty() || !self.vars[node].iter().any(|var| self.free.contains_key(var)) {
            return FreedNodes::new();
        }
        self.bind(partial, node, |_| 0);
        self.cascade(partial)
    }

    /// Drains the queue, including nodes woken along the way. Nodes are taken in repeated passes in index order.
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

    /// Records the variables that `node` binds, and wakes the nodes that wait for them, each in its `round`.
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

    /// Queues `node` if it is free and its inputs are bound.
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

/// True for a node with negligible cost that never adds rows.
fn is_free(node: &Node) -> bool {
    match node {
        Node::Filter(call) | Node::Bind(call, _) if call.function == Function::Query => false,
        Node::Bind(call, _) if call.reads_text() => false,
        Node::Filter(_) | Node::Same(..) => true,
        Node::Bind(_, binding) => {
            matches!(binding, Binding::Scalar(_) | Binding::Tuple(_) | Binding::Blank)
        }
        _ => false,
    }
}

/// Links the patterns that have the same attribute and value variable.
fn twins(nodes: &[Node], fixed: &VarSet) -> FxHashMap<usize, SmallVec<usize, 2>> {
    let mut last: FxHashMap<(SourceId, AttrId, VarId), usize> = FxHashMap::default();
    let mut twins: FxHashMap<usize, SmallVec<usize, 2>> = FxHashMap::default();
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
