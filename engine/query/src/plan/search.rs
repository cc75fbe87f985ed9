//! Searches for the order of nodes with the lowest estimated cost.
//!
//! Partial orders are extended one node at a time ([`partial_order`]). The search keeps only the cheapest order for
//! each set of nodes, and only the most promising orders of each length. This is exact dynamic programming for up to
//! about eight patterns, a beam search for more, and a greedy search beyond 64 nodes. The written order of the clauses
//! only breaks ties. A scan that produces the result order avoids a sort, and its cost reflects that. Given a seed, the
//! search chooses randomly among all valid plans. Tests run such plans and expect identical output. [`pages`]
//! searches again for a query with a limit.

pub(crate) mod cost;
mod pages;
mod partial_order;
mod semi_joins;

use std::borrow::Cow;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use annals_db::CompactSort;
use annals_db::bootstrap::attr;
use annals_edn::{Code, Error};
use rustc_hash::FxHashMap;

use super::logical::{AttributeTerm, DataPattern, Fixed, LogicalPlan, Node};
use super::result_order::{WantedOrder, has_no_ties};
use super::statistics::Statistics;
use super::steps::{BuiltPipeline, Page, Pipeline, Plan};
use annals_db::split_mix;

use crate::optimizations::Optimization;
use crate::values::variable::{VarId, VarSet};
use cost::{AccessMethod, PricedPath, PricedTest, Pricing, RangeBounds};
pub(crate) use pages::PageMethod;
use pages::PageSearch;
use partial_order::{OrderProgress, OrderSearch, PartialOrder, SemiJoinGroup};
use semi_joins::SemiJoinCandidate;

/// The beam width, as (maximum number of nodes, partial orders kept per length).
const BEAMS: [(usize, usize); 2] = [(24, 24), (64, 4)];
/// The maximum beam width for a nested pipeline.
const INNER_BEAM: usize = 6;
/// The approximate time of a second search with semi-join groups, in nanoseconds per pair of nodes. Cheaper orders are
/// not worth that search.
const WORTH_IT: f64 = 1_000.0;
/// The numbers of distinct keys for which a semi-join is costed.
const FEW_VALUES: f64 = 16.0;
const MANY_VALUES: f64 = 2048.0;
/// Under a policy, a page scan may pass at most this many hidden rows per row of the complete plan.
const HIDDEN_PER_ROW: f64 = 128.0;

/// The state of a plan search.
pub(crate) struct Search<'s, 'a> {
    /// cardinality estimates
    pub statistics: &'s mut Statistics<'a>,
    /// variables that are constant for the whole run
    pub fixed: VarSet,
    /// maps a prefix to the end of its range of strings
    pub ends: FxHashMap<VarId, VarId>,
    /// the number of variables allocated
    pub width: u32,
    /// the number of steps allocated
    pub steps: usize,
    /// the number of batches for which the pipeline that is being planned runs
    pub batches: f64,
    /// picks at random, for tests
    pub dice: Option<SeededChoices>,
}

/// A stream of choices from a seed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SeededChoices(pub u64);

impl SeededChoices {
    /// A number below `below`.
    pub(crate) fn roll(&mut self, below: usize) -> usize {
        (split_mix::next(&mut self.0) % below as u64) as usize
    }
}

/// The input rows of a pipeline.
#[derive(Clone, Debug)]
pub(crate) struct Seeds {
    /// the variables bound per row
    pub bound: VarSet,
    /// the estimated row count
    pub rows: f64,
    /// one row of constants
    pub unit: bool,
}

impl Seeds {
    /// One row of constants.
    pub(crate) fn unit() -> Seeds {
        Seeds { bound: VarSet::default(), rows: 1.0, unit: true }
    }

    /// `rows` rows that bind `bound`.
    pub(crate) fn rows(bound: VarSet, rows: f64) -> Seeds {
        Seeds { bound, rows, unit: false }
    }
}

/// The nodes of one pipeline, and the requirements on their order.
#[derive(Clone, Copy)]
pub(crate) struct SearchInput<'n> {
    /// the trailing nodes represent `groups`
    pub nodes: &'n [Node],
    /// sets of nodes that can run as one semi-join
    pub groups: &'n [SemiJoinGroup],
    /// bounds from predicates
    pub bounds: &'n RangeBounds,
    /// the input rows
    pub seeds: &'n Seeds,
    /// the output variables
    pub out: &'n VarSet,
    /// the variable that the result is sorted by
    pub lead: Option<VarId>,
    /// set if only the first rows are needed
    pub page: Option<PageSearch>,
}

impl SearchInput<'_> {
    /// The number of nodes to order, excluding groups.
    pub(crate) fn single(&self) -> usize {
        self.nodes.len() - self.groups.len()
    }
}

/// An order of nodes, each with its access path.
#[derive(Clone, Debug)]
pub(crate) struct JoinOrder {
    /// first to last
    pub picks: Vec<PricedPath>,
    /// nanoseconds
    pub cost: f64,
    /// nanoseconds, including the final sort
    pub total: f64,
    /// the output cardinality
    pub rows: f64,
    /// the rows are in result order
    pub sorted: bool,
    /// set for a page plan
    pub page: Option<(PageMethod, Page)>,
}

/// Plans a whole query. `out` holds the output variables.
///
/// # Errors
/// Store errors, and `INSUFFICIENT_BINDING` if no order binds every variable.
pub(crate) fn plan(
    logic: &LogicalPlan,
    statistics: &mut Statistics<'_>,
    out: &VarSet,
    wanted: Option<WantedOrder>,
    dice: Option<SeededChoices>,
) -> Result<Plan, Error> {
    let fixed = logic.fixed.iter().map(|(var, _)| *var).collect();
    let ends = logic.fixed.iter().filter_map(|(end, from)| match from {
        Fixed::After(prefix) => Some((*prefix, *end)),
        _ => None,
    });
    let ends = ends.collect();
    statistics.anchors =
        Optimization::NarrowReads.applies(statistics.are_recorded()).then(|| cost::anchors(logic, wanted));
    let mut search =
        Search { statistics, fixed, ends, width: logic.width as u32, steps: 0, batches: 1.0, dice };
    let bounds = cost::bounds(&logic.main, &search.fixed, &search.ends);
    let (seeds, lead) = (Seeds::unit(), wanted.filter(|order| !order.compared).map(|order| order.lead));
    let first_out = logic.stages.first().map_or(out, |stage| &stage.rows);
    let input = SearchInput {
        nodes: &logic.main,
        groups: &[],
        bounds: &bounds,
        seeds: &seeds,
        out: first_out,
        lead,
        page: None,
    };
    let (nodes, complete) = search.order(input, true)?;
    let mut orders = match wanted {
        Some(wanted) => search.pages(logic, &bounds, out, wanted, &complete)?,
        None => Vec::new(),
    };
    if let Some(page) = orders.first()
        && search.may_skip_too_many(&nodes, page, &complete)?
    {
        orders.remove(0);
    }
    orders.push(complete);
    let mut built = Vec::with_capacity(orders.len());
    if let Some(wanted) = wanted
        && let Some((nodes, bounds, page)) = search.present_page(logic, out, wanted)?
    {
        built.push((search.emit(&nodes, &bounds, &page, &seeds, out)?, page.sorted, true));
    }
    for order in &orders {
        let mut pipeline = search.emit(&nodes, &bounds, order, &seeds, first_out)?;
        search.add_stages(&mut pipeline, &logic.stages, out)?;
        built.push((pipeline, order.sorted, false));
    }
    let mut plan = None;
    for (built, is_sorted, is_partial) in built.into_iter().rev() {
        let sorted = wanted.filter(|_| is_sorted);
        plan = Some(Plan { is_partial, fallback: plan.map(Arc::new), ..search.finish(built, sorted, out) });
    }
    plan.ok_or_else(stuck)
}

impl Search<'_, '_> {
    /// The plan of `built`, without a fallback. `sorted` is set if its rows are in result order.
    fn finish(&self, built: BuiltPipeline, sorted: Option<WantedOrder>, out: &VarSet) -> Plan {
        let lead = sorted.map(|order| order.lead);
        let scan = lead.and_then(|lead| built.ordering_scan(lead));
        let is_exact = scan.is_some_and(|ty| has_no_ties(ty) || sorted.is_some_and(|order| !order.compared));
        Plan {
            lead,
            resumable: is_exact && sorted.is_some_and(|order| order.resumable),
            distinct: built.rows.proven(out),
            single: is_exact && built.rows.proven(&lead.into_iter().collect()),
            root: built.pipeline,
            fixed: self.fixed.clone(),
            width: self.width as usize,
            steps: self.steps,
            fallback: None,
            is_partial: false,
        }
    }

    /// Allocates a variable.
    pub(crate) fn fresh(&mut self) -> VarId {
        self.width += 1;
        VarId(self.width - 1)
    }

    /// Allocates a step number.
    pub(crate) fn step(&mut self) -> usize {
        self.steps += 1;
        self.steps - 1
    }

    /// Searches for the best order of the `nodes` of a nested pipeline, and converts it to steps.
    pub(crate) fn pipeline(&mut self, nodes: &[Node], seeds: Seeds, out: &VarSet) -> Result<Pipeline, Error> {
        let bounds = cost::bounds(nodes, &self.fixed, &self.ends);
        let input =
            SearchInput { nodes, groups: &[], bounds: &bounds, seeds: &seeds, out, lead: None, page: None };
        // With seed rows, including those of groups, a second search would multiply the work at each level.
        let (nodes, order) = self.order(input, seeds.unit)?;
        Ok(self.emit(&nodes, &bounds, &order, &seeds, out)?.pipeline)
    }

    /// True if `page` scans a restricted attribute that is far larger than what `complete` reads. Hidden rows must not
    /// count towards the fallback, so the scan could pass all of them.
    fn may_skip_too_many(
        &mut self,
        nodes: &[Node],
        page: &JoinOrder,
        complete: &JoinOrder,
    ) -> Result<bool, Error> {
        let scan = page.picks.iter().find(|pick| pick.page_rows.is_some());
        // A scan of the log is limited by its transactions, whose instants are public.
        let scan = scan.filter(|pick| pick.choice != AccessMethod::LogScan).map(|pick| &nodes[pick.node]);
        let (Some((PageMethod::Scan, _)), Some(Node::Data(pattern))) = (page.page, scan) else {
            return Ok(false);
        };
        let DataPattern { source, a: AttributeTerm::Known(a), .. } = pattern else { return Ok(false) };
        if a.id == attr::TX_INSTANT
            || pattern.vars().any(|var| self.fixed.has(var))
            || !self.statistics.is_restricted(*source)
        {
            return Ok(false);
        }
        let rows = complete.picks.iter().map(|pick| pick.rows).fold(1.0, f64::max);
        Ok(self.statistics.attribute(*source, a)? > rows * HIDDEN_PER_ROW)
    }

    /// The best order, and the nodes that it refers to. With `may_group`, these can include semi-join groups.
    fn order<'n>(
        &mut self,
        input: SearchInput<'n>,
        may_group: bool,
    ) -> Result<(Cow<'n, [Node]>, JoinOrder), Error> {
        let SearchInput { nodes, bounds, seeds, out, .. } = input;
        let order = self.best(input, f64::INFINITY)?.ok_or_else(stuck)?;
        let worth_it = match &mut self.dice {
            None => order.total > WORTH_IT * (nodes.len() * nodes.len()) as f64,
            Some(dice) => dice.roll(2) == 0,
        };
        if !worth_it || !may_group || !Optimization::SemiJoinGroups.is_enabled() {
            return Ok((nodes.into(), order));
        }
        let mut asked = out.clone();
        asked.join(&seeds.bound);
        let candidates = semi_joins::groups(nodes, &asked, &self.fixed);
        if candidates.is_empty() {
            return Ok((nodes.into(), order));
        }
        let mut all = nodes.to_vec();
        all.extend(candidates.iter().map(|group| group.node(nodes)));
        let groups = candidates.into_iter().map(|group| self.priced(nodes, bounds, group));
        let groups = groups.collect::<Result<Vec<SemiJoinGroup>, Error>>()?;
        let found = self.best(SearchInput { nodes: &all, groups: &groups, ..input }, order.total)?;
        Ok((all.into(), Optimization::SemiJoinGroups.attempt(|| found).unwrap_or(order)))
    }

    /// The access paths for running a group of `nodes` as one semi-join.
    fn priced(
        &mut self,
        nodes: &[Node],
        bounds: &RangeBounds,
        group: SemiJoinCandidate,
    ) -> Result<SemiJoinGroup, Error> {
        let mut values = f64::INFINITY;
        for (_, node) in nodes.iter().enumerate().filter(|(number, _)| !group.members.contains(number)) {
            values = values.min(self.statistics.values_of(node, group.key)?);
        }
        let body: Vec<Node> = group.members.iter().map(|member| nodes[*member].clone()).collect();
        let dice = self.dice.take();
        let key: VarSet = [group.key].into_iter().collect();
        let mut asked = |values: f64| -> Result<PricedTest, Error> {
            let seeds = Seeds::rows(key.clone(), values);
            let input = SearchInput {
                nodes: &body,
                groups: &[],
                bounds,
                seeds: &seeds,
                out: &key,
                lead: None,
                page: None,
            };
            let order = self.best(input, f64::INFINITY)?.ok_or_else(stuck)?;
            Ok(PricedTest { values, order })
        };
        let (few, many) = (asked(values.min(FEW_VALUES))?, asked(values.min(MANY_VALUES))?);
        let ways = cost::semi_join_paths(&few, &many, values);
        self.dice = dice;
        Ok(SemiJoinGroup { members: group.members.to_vec(), ways })
    }

    /// The best order found that costs less than `limit`.
    fn best(&mut self, input: SearchInput<'_>, limit: f64) -> Result<Option<JoinOrder>, Error> {
        let (single, fixed, bounds) = (input.single(), &self.fixed, input.bounds);
        let nodes = &input.nodes[..single];
        let private = &private(nodes, input.out);
        let compared = input.page.is_some_and(|page| page.order.compared);
        let mut pricing = Pricing { statistics: self.statistics, fixed, bounds, private, nodes, compared };
        let mut orders = OrderSearch::new(input, fixed, self.dice.is_some());
        let start = orders.start();
        let is_wanted = |partial: &PartialOrder| partial.tally.sorted || input.page.is_none();
        if let Some(dice) = &mut self.dice {
            let found = random(dice, &mut pricing, &mut orders, start)?;
            return Ok(found.filter(is_wanted).map(|partial| orders.order(&partial)));
        }
        let width = BEAMS.iter().find(|(most, _)| single <= *most).map_or(1, |(_, width)| *width);
        let width = if input.seeds.unit { width } else { width.min(INNER_BEAM) };
        let mut best: Option<PartialOrder> = None;
        let (mut front, mut next) = (vec![start], Frontier { width, ..Frontier::default() });
        while !front.is_empty() {
            next.alone = front.len() == 1;
            for (from, partial) in front.iter().enumerate() {
                let limit = best.as_ref().map_or(limit, |best| best.tally.total());
                if partial.tally.left == 0 {
                    if partial.tally.total() < limit && is_wanted(partial) {
                        best = Some(partial.clone());
                    }
                    continue;
                }
                orders.open(&mut pricing, partial, |pick, tally| {
                    if partial.tally.cost + pick.cost < limit {
                        next.add(Extension { from, pick, tally, promise: tally.promise() });
                    }
                })?;
            }
            let best = next.best();
            let longer = best.iter().map(|reach| orders.follow(&mut pricing, &front[reach.from], reach.pick));
            front = longer.collect::<Result<_, Error>>()?;
        }
        Ok(best.map(|partial| orders.order(&partial)))
    }
}

/// The variables that occur in only one node and are not in `out`.
fn private(nodes: &[Node], out: &VarSet) -> VarSet {
    let (mut seen, mut shared) = (VarSet::default(), out.clone());
    for var in nodes.iter().flat_map(|node| node.vars().iter().collect::<Vec<_>>()) {
        if !seen.add(var) {
            shared.add(var);
        }
    }
    seen.without(&shared)
}

/// Completes an order by choosing each node at random; `None` if no node can follow.
fn random(
    dice: &mut SeededChoices,
    pricing: &mut Pricing<'_, '_>,
    orders: &mut OrderSearch<'_>,
    mut partial: PartialOrder,
) -> Result<Option<PartialOrder>, Error> {
    while partial.tally.left > 0 {
        let mut picks = Vec::new();
        orders.open(pricing, &partial, |pick, _| picks.push(pick))?;
        if picks.is_empty() {
            return Ok(None);
        }
        partial = orders.follow(pricing, &partial, picks[dice.roll(picks.len())])?;
    }
    Ok(Some(partial))
}

/// A partial order with one more node.
#[derive(Clone, Copy)]
struct Extension {
    /// the index of the order that is extended
    from: usize,
    pick: PricedPath,
    tally: OrderProgress,
    promise: f64,
}

impl Extension {
    /// Replaces this extension with `other` if that is more promising.
    fn improve(&mut self, other: Extension) {
        if other.promise < self.promise {
            *self = other;
        }
    }
}

/// Partial orders of one length. Only the cheapest is kept for each set of nodes and sort order.
#[derive(Default)]
struct Frontier {
    reached: Vec<Extension>,
    places: FxHashMap<(u64, bool, Option<VarId>), usize>,
    /// the beam width
    width: usize,
    /// all extend one order, so only access paths of the same node can produce the same set
    alone: bool,
}

impl Frontier {
    fn add(&mut self, reach: Extension) {
        let key = |tally: &OrderProgress| (tally.taken, tally.sorted, tally.run);
        if self.alone {
            match self.reached.last_mut() {
                Some(last) if self.width == 1 || key(&last.tally) == key(&reach.tally) => {
                    last.improve(reach);
                }
                _ => self.reached.push(reach),
            }
            return;
        }
        match self.places.entry(key(&reach.tally)) {
            Entry::Vacant(place) => {
                place.insert(self.reached.len());
                self.reached.push(reach);
            }
            Entry::Occupied(place) => self.reached[*place.get()].improve(reach),
        }
    }

    /// Removes and returns the most promising extensions, best first. Ties keep insertion order.
    fn best(&mut self) -> Vec<Extension> {
        let mut order: Vec<(f64, usize)> =
            self.reached.iter().enumerate().map(|(at, reach)| (reach.promise, at)).collect();
        let before = |x: &(f64, usize), y: &(f64, usize)| x.0.total_cmp(&y.0).then(x.1.cmp(&y.1));
        if order.len() > self.width {
            order.select_nth_unstable_by(self.width, before);
            order.truncate(self.width);
        }
        order.compact().sort_unstable_by(before);
        let best = order.into_iter().map(|(_, at)| self.reached[at]).collect();
        self.reached.clear();
        self.places.clear();
        best
    }
}

fn stuck() -> Error {
    Error::new(
        Code::InsufficientBinding,
        "the clauses cannot be ordered so that every variable is bound before it is used",
    )
}
