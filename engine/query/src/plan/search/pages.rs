//! Plans a query with a limit by the time to its first rows.
//!
//! A *page plan* brings the rows into result order as early as it can, and passes only a few of them through the
//! remaining steps. It is a bet on the estimates: a scan in result order finds its rows late if the filters correlate
//! with that order. Each page plan therefore has a fallback, which takes over once the page plan has done as much work
//! as the fallback is estimated to need.

use annals_edn::Error;

use super::cost::RangeBounds;
use super::{JoinOrder, Search, SearchInput, Seeds};
use crate::plan::logical::{AttributeTerm, DataPattern, Node};
use crate::plan::result_order::WantedOrder;
use crate::plan::steps::Page;
use crate::values::variable::VarSet;

/// Queries with more nodes get no page plan.
const MOST_NODES: usize = 24;
/// A query that takes fewer nanoseconds gains nothing from a page plan.
const NEGLIGIBLE: f64 = 3_000.0;
/// An order step runs on one thread and may have to be abandoned, so it must save this factor.
const ORDER_GAIN: f64 = 1.1;
/// The first batch exceeds the estimate by this factor and number of rows. One further row shows that a tie has ended.
const MARGIN: (f64, f64) = (1.1, 4.0);
/// A page plan may use at least this multiple of its first batch.
const PATIENCE: usize = 4;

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
        nodes: &[Node],
        bounds: &RangeBounds,
        out: &VarSet,
        order: WantedOrder,
        complete: &JoinOrder,
    ) -> Result<Vec<JoinOrder>, Error> {
        let is_slow = complete.total > NEGLIGIBLE || self.dice.is_some();
        let Some(wanted) = order.rows.filter(|_| is_slow && nodes.len() <= MOST_NODES) else {
            return Ok(Vec::new());
        };
        let share = (wanted as f64 / complete.rows).min(1.0);
        let values = self.distinct_keys(nodes, order)?;
        let (seeds, mut pages, mut best) = (Seeds::unit(), Vec::new(), complete.total);
        let methods = [(PageMethod::Order, ORDER_GAIN), (PageMethod::Scan, 1.0)];
        for (method, gain) in methods.into_iter().skip(usize::from(!order.compared)) {
            let search = PageSearch { method, order, share, values };
            let page = Some(search);
            let input = SearchInput { nodes, groups: &[], bounds, seeds: &seeds, out, lead: None, page };
            let Some(mut found) = self.best(input, best / gain)? else { continue };
            found.page = Some((method, self.page(&found, search, best)));
            best = found.total;
            pages.insert(0, found);
        }
        Ok(pages)
    }

    /// The estimated number of distinct values of the sort key; infinite if ties are unlikely.
    fn distinct_keys(&mut self, nodes: &[Node], order: WantedOrder) -> Result<f64, Error> {
        let mut values = f64::INFINITY;
        for node in nodes {
            if let Node::Data(DataPattern { a: AttributeTerm::Known(_), v, .. }) = node
                && *v == Some(order.lead)
            {
                values = values.min(self.statistics.values_of(node, order.lead)?);
            }
        }
        Ok(values)
    }

    /// The batch sizes of `found`, whose fallback takes `fallback` nanoseconds.
    fn page(&mut self, found: &JoinOrder, search: PageSearch, fallback: f64) -> Page {
        let PageSearch { method, order, share, values } = search;
        let needed = found.picks.iter().find_map(|pick| pick.page_rows).unwrap_or(1.0);
        // The ends of a skewed distribution have few ties, so the first batch does not allow for them.
        let first = (needed * share / (share + 1.0 / values).min(1.0) * MARGIN.0 + MARGIN.1) as usize;
        let most = match method {
            PageMethod::Scan => (needed * fallback / found.total) as usize,
            PageMethod::Order => 0,
        };
        let (first, most) = match &mut self.dice {
            Some(dice) => (1 + dice.roll(4), 1 << dice.roll(8)),
            None => (first, most.max(first.saturating_mul(PATIENCE))),
        };
        Page { key: order.lead, descending: order.descending, first, most }
    }
}
