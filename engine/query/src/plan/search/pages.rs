//! Plans a query with a limit by the time to its first rows.
//!
//! A *page plan* brings the rows into result order as early as it can, and passes only a few of them through the
//! remaining steps. It is a bet on the estimates: a scan in result order finds its rows late if the filters correlate
//! with that order. Each page plan therefore has a fallback, which takes over once the page plan has done as much work
//! as the fallback is estimated to need.

use annals_db::bootstrap::attr;
use annals_edn::Error;

use super::cost::{self, RangeBounds, value_bounds};
use super::{JoinOrder, Search, SearchInput, Seeds};
use crate::optimizations::Optimization;
use crate::plan::logical::{AttributeTerm, CompositeOrder, DataPattern, LogicalPlan, Node};
use crate::plan::result_order::{WantedOrder, has_no_ties};
use crate::plan::steps::Page;
use crate::values::variable::{VarId, VarSet};

/// A query that takes fewer nanoseconds gains nothing from a page plan.
const NEGLIGIBLE: f64 = 3_000.0;
/// An order step runs on one thread and may have to be abandoned, so it must save this factor.
const ORDER_GAIN: f64 = 1.1;
/// The first batch exceeds the estimate by this factor and number of rows. One further row shows that a tie has ended.
const MARGIN: (f64, f64) = (1.1, 4.0);
/// The factor for composite tuples of which most are filtered out. How many pass is left to chance, and a second batch
/// reads four times as many.
const FILTERED_MARGIN: f64 = 1.6;
/// A page plan may use at least this multiple of its first batch.
const PATIENCE: usize = 4;
/// If the estimates say that a page has more than the first fraction of all versions or matches, the second is assumed.
const FEW_ROWS_SHARE: f64 = 0.25;
const SKEWED_SHARE: f64 = 0.05;

/// How a page plan orders its rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PageMethod {
    /// it starts with a scan in result order
    Scan,
    /// an order step selects the first rows as soon as their sort key is bound
    Order,
}

/// The requirements of a search for a page plan.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PageSearch {
    pub method: PageMethod,
    pub order: WantedOrder,
    /// the fraction of all rows that the page contains
    share: f64,
    /// the distinct values of the sort key
    values: f64,
    /// the node that a scan of a composite stands for, and the rows in its range
    pub start: Option<(usize, f64)>,
}

impl PageSearch {
    /// How many of `rows` ordered rows must pass through the remaining steps. Ties cannot be split.
    pub(crate) fn needed(&self, rows: f64) -> f64 {
        rows.min(rows * self.share + rows / self.values)
    }
}

impl Search<'_, '_> {
    /// The page plans that are faster than `complete`, fastest first. Each falls back to the next.
    pub(super) fn pages(
        &mut self,
        logic: &LogicalPlan,
        bounds: &RangeBounds,
        out: &VarSet,
        order: WantedOrder,
        complete: &JoinOrder,
    ) -> Result<Vec<JoinOrder>, Error> {
        let nodes = logic.main.as_slice();
        let is_slow = complete.total > NEGLIGIBLE || self.dice.is_some();
        let Some(wanted) = order.rows.filter(|_| is_slow) else {
            return Ok(Vec::new());
        };
        let share = (wanted as f64 / complete.rows).min(1.0);
        let seeds = Seeds::unit();
        let input = SearchInput { nodes, groups: &[], bounds, seeds: &seeds, out, lead: None, page: None };
        let by_transaction = self.transaction_of(nodes, order.lead).map(|lead| WantedOrder { lead, ..order });
        let mut searches = Vec::new();
        for order in [order].into_iter().chain(by_transaction) {
            let values = self.distinct_keys(nodes, order)?;
            searches.push(PageSearch { method: PageMethod::Scan, order, share, values, start: None });
        }
        let ordered = if order.compared { self.order_plan(input, &searches, complete.total)? } else { None };
        let fallback = ordered.as_ref().unwrap_or(complete).total;
        let mut scans = Vec::new();
        for composite in &logic.composites {
            scans.extend(self.composite_plan(input, searches[0], composite, fallback)?);
        }
        // A composite has a subset of the rows of the sort key's own index.
        if scans.is_empty() {
            for search in searches {
                scans.extend(self.page_plan(input, search, fallback)?);
            }
        }
        let plans = Vec::from_iter(fastest(scans).into_iter().chain(ordered));
        if plans.iter().filter_map(|plan| plan.page).any(|(_, page)| page.key != order.lead) {
            Optimization::TimeOrder.count();
        }
        Ok(plans)
    }

    /// A page scan for the rows that have a sort key, with its nodes and their bounds, if that key is optional and the
    /// other rows come last. Those are the rows of the same query with an inner join.
    pub(super) fn present_page(
        &mut self,
        logic: &LogicalPlan,
        out: &VarSet,
        order: WantedOrder,
    ) -> Result<Option<(Vec<Node>, RangeBounds, JoinOrder)>, Error> {
        let with_key = |(at, node): (usize, &Node)| {
            let Node::Or(or) = node else { return None };
            let (body, outputs) = or.as_optional()?;
            let has_key =
                outputs.has(order.lead) && patterns(body).any(|pattern| pattern.v == Some(order.lead));
            has_key.then(|| [&logic.main[..at], body, &logic.main[at + 1..]].concat())
        };
        let is_nil_last = order.rows.is_some() && order.compared && order.descending != order.nil_is_greatest;
        let Some(main) = logic.main.iter().enumerate().filter(|_| is_nil_last).find_map(with_key) else {
            return Ok(None);
        };
        let (inner, seeds) = (LogicalPlan { main, ..LogicalPlan::default() }, Seeds::unit());
        let (nodes, bounds) = (inner.main.as_slice(), cost::bounds(&inner.main, &self.fixed, &self.ends));
        let input =
            SearchInput { nodes, groups: &[], bounds: &bounds, seeds: &seeds, out, lead: None, page: None };
        let Some(complete) = self.best(input, f64::INFINITY)? else { return Ok(None) };
        let is_scan = |page: &JoinOrder| matches!(page.page, Some((PageMethod::Scan, _)));
        match self.pages(&inner, &bounds, out, order, &complete)?.into_iter().find(is_scan) {
            Some(page) if !self.may_skip_too_many(nodes, &page, &complete)? => {
                Ok(Some((inner.main, bounds, page)))
            }
            _ => Ok(None),
        }
    }

    /// The transaction whose instant is `var`. Instants never decrease, so rows in its order are in the order of `var`.
    fn transaction_of(&self, nodes: &[Node], var: VarId) -> Option<VarId> {
        patterns(nodes).find_map(|pattern| {
            let is_instant = matches!(&pattern.a, AttributeTerm::Known(a) if a.id == attr::TX_INSTANT);
            let tx = pattern.e.filter(|tx| is_instant && pattern.v == Some(var) && !self.fixed.has(*tx))?;
            // Other entities can have that attribute too.
            let is_transaction = patterns(nodes).any(|other| other.tx == Some(tx));
            let applies = is_transaction && Optimization::TimeOrder.is_enabled();
            (applies && self.statistics.has_log(pattern.source)).then_some(tx)
        })
    }

    /// The best plan with an order step for one of `searches`, if it is faster than `complete` nanoseconds.
    fn order_plan(
        &mut self,
        input: SearchInput<'_>,
        searches: &[PageSearch],
        complete: f64,
    ) -> Result<Option<JoinOrder>, Error> {
        let is_version = |search: &&PageSearch| {
            let is_history = |pattern: &DataPattern| self.statistics.is_history(pattern.source);
            patterns(input.nodes).any(|pattern| pattern.tx == Some(search.order.lead) && is_history(pattern))
        };
        let (versions, mut plans) = (searches.iter().find(is_version), Vec::new());
        for search in versions.map_or(searches, std::slice::from_ref) {
            plans.extend(self.page_plan(
                input,
                PageSearch { method: PageMethod::Order, ..*search },
                complete,
            )?);
        }
        // A few entities have far more versions than the average, and a prefix can have any number of matches. An order step
        // costs little if there are few after all.
        let is_search = |node: &Node| matches!(node, Node::Bind(call, _) if call.search().is_some());
        let has_search = input.nodes.len() > 1 && input.nodes.iter().any(is_search);
        let uncertain = (versions.map(|search| (search, Optimization::LatestVersions)))
            .or(searches.first().filter(|_| has_search).map(|search| (search, Optimization::SearchTexts)))
            .filter(|(search, _)| plans.is_empty() || search.share > FEW_ROWS_SHARE);
        let Some((search, optimization)) = uncertain else { return Ok(fastest(plans)) };
        let skewed =
            PageSearch { method: PageMethod::Order, share: search.share.min(SKEWED_SHARE), ..*search };
        let found = self.page_plan(input, skewed, f64::INFINITY)?;
        let mut found = optimization.attempt(|| found);
        if let Some(JoinOrder { page: Some((_, page)), total, .. }) = &mut found {
            let wanted = search.order.rows.unwrap_or(0) as f64;
            page.first = page.first.max((wanted * MARGIN.0 + MARGIN.1) as usize);
            page.most = page.most.max(page.first.saturating_mul(PATIENCE));
            *total = complete;
        }
        Ok(found.or_else(|| fastest(plans)))
    }

    /// The best plan for `search`, if it is faster than a fallback that takes `fallback` nanoseconds.
    fn page_plan(
        &mut self,
        input: SearchInput<'_>,
        search: PageSearch,
        fallback: f64,
    ) -> Result<Option<JoinOrder>, Error> {
        let (optimization, gain) = match search.method {
            PageMethod::Scan => (Optimization::PageScan, 1.0),
            PageMethod::Order => (Optimization::PageOrder, ORDER_GAIN),
        };
        let found = self.best(SearchInput { page: Some(search), ..input }, fallback / gain)?;
        Ok(optimization.attempt(|| found).map(|found| JoinOrder {
            page: Some((search.method, self.page(input.nodes, &found, search, fallback))),
            ..found
        }))
    }

    /// As [`Self::page_plan`], starting with a scan of `composite`, which replaces its filters.
    fn composite_plan(
        &mut self,
        input: SearchInput<'_>,
        search: PageSearch,
        composite: &CompositeOrder,
        fallback: f64,
    ) -> Result<Option<JoinOrder>, Error> {
        let Some(rows) = self.composite_rows(input, search.order, composite)? else { return Ok(None) };
        let kept: Vec<usize> = (0..input.nodes.len()).filter(|at| !composite.filters.contains(at)).collect();
        let nodes: Vec<Node> = kept.iter().map(|at| input.nodes[*at].clone()).collect();
        let start = Some((kept.partition_point(|at| *at < composite.sorted), rows));
        let mut found =
            self.page_plan(SearchInput { nodes: &nodes, ..input }, PageSearch { start, ..search }, fallback)?;
        if let Some(JoinOrder { picks, page: Some((_, page)), .. }) = &mut found {
            picks.iter_mut().for_each(|pick| pick.node = kept[pick.node]);
            page.composite = Some((composite.attribute.id, composite.prefix));
        }
        Ok(found)
    }

    /// The estimated rows in the range of `composite`; `None` if it does not produce `order` in this run. The estimate
    /// combines counts that the planner already has, because every run would have to repeat a new one.
    fn composite_rows(
        &mut self,
        input: SearchInput<'_>,
        order: WantedOrder,
        composite: &CompositeOrder,
    ) -> Result<Option<f64>, Error> {
        let Node::Data(DataPattern { source, a: AttributeTerm::Known(key), v, .. }) =
            &input.nodes[composite.sorted]
        else {
            return Ok(None);
        };
        let is_ordered = *v == Some(order.lead) && (order.compared || has_no_ties(key.value_type));
        if !is_ordered || !self.statistics.bounds_values(*source, &composite.attribute, composite.prefix) {
            return Ok(None);
        }
        let mut rows = None;
        for at in composite.filters.iter().chain([&composite.sorted]) {
            let Node::Data(pattern @ DataPattern { a: AttributeTerm::Known(a), .. }) = &input.nodes[*at]
            else {
                continue;
            };
            let (v, bounds) = (
                pattern.v.filter(|v| self.fixed.has(*v)),
                value_bounds(self.statistics, input.bounds, pattern),
            );
            let matching = self.statistics.restricted(*source, &pattern.a, None, v, bounds)?;
            let share = (matching / self.statistics.attribute(*source, a)?.max(1.0)).min(1.0);
            rows = Some(rows.map_or(matching, |rows| rows * share));
        }
        Ok(rows)
    }

    /// The estimated number of distinct values of the sort key; infinite if ties are unlikely.
    fn distinct_keys(&mut self, nodes: &[Node], order: WantedOrder) -> Result<f64, Error> {
        let mut values = f64::INFINITY;
        for node in nodes {
            if let Node::Data(DataPattern { a, v, tx, .. }) = node
                && ((matches!(a, AttributeTerm::Known(_)) && *v == Some(order.lead))
                    || *tx == Some(order.lead))
            {
                values = values.min(self.statistics.values_of(node, order.lead)?);
            }
        }
        Ok(values)
    }

    /// The batch sizes of `found`, whose fallback takes `fallback` nanoseconds.
    fn page(&mut self, nodes: &[Node], found: &JoinOrder, search: PageSearch, fallback: f64) -> Page {
        let PageSearch { method, order, share, values, start } = search;
        let needed = found.picks.iter().find_map(|pick| pick.page_rows).unwrap_or(1.0);
        let is_filtered =
            start.zip(order.rows).is_some_and(|((_, rows), wanted)| rows * share > 2.0 * wanted as f64);
        let margin = if is_filtered { FILTERED_MARGIN } else { MARGIN.0 };
        // The ends of a skewed distribution have few ties, so the first batch does not allow for them.
        let first = (needed * share / (share + 1.0 / values).min(1.0) * margin + MARGIN.1) as usize;
        let most = match method {
            PageMethod::Scan => (needed * fallback / found.total) as usize,
            PageMethod::Order => 0,
        };
        let (first, most) = match &mut self.dice {
            Some(dice) => (1 + dice.roll(4), 1 << dice.roll(8)),
            None => (first, most.max(first.saturating_mul(PATIENCE))),
        };
        let is_by_transaction = patterns(nodes).any(|pattern| pattern.tx == Some(order.lead));
        Page {
            key: order.lead,
            is_by_transaction,
            descending: order.descending,
            nil_is_greatest: order.nil_is_greatest,
            first,
            most,
            composite: None,
        }
    }
}

fn fastest(plans: Vec<JoinOrder>) -> Option<JoinOrder> {
    plans.into_iter().min_by(|x, y| x.total.total_cmp(&y.total))
}

fn patterns(nodes: &[Node]) -> impl Iterator<Item = &DataPattern> {
    nodes.iter().filter_map(|node| if let Node::Data(pattern) = node { Some(pattern) } else { None })
}
