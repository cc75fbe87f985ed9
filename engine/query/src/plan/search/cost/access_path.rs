//! The ways to run one node, and their cost for a given input.

use annals_db::Index;
use annals_db::range::BATCH_ROWS;

use super::{OUT_ROW, SINGLE};
use crate::optimizations::Optimization;
use crate::plan::steps::{LookupBy, SORTED_ROWS};
use crate::values::variable::VarId;

/// The extra cost of a lookup that misses the CPU caches.
const MISS: f64 = 80.0;
/// Cache misses per key: in a lookup by value, for the path to the leaf, its rows and their entities; in a table, where
/// many misses overlap.
const VALUE_MISSES: f64 = 4.0;
const TABLE_MISSES: f64 = 0.6;
/// Row counts that fit in the CPU caches entirely, and effectively not at all.
const CACHED_ROWS: f64 = 65_536.0;
const UNCACHED_ROWS: f64 = 2_097_152.0;
/// Sorting one row by an entity, in the middle of a pipeline.
const SORT_KEY_ROW: f64 = 35.0;
/// With one key for this many rows, a lookup loads the attribute into a table instead, which needs no order.
const TABLE_ROWS: f64 = 8.0;

/// How a node would be run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum AccessMethod {
    /// a scan of this index, at the start of its pipeline
    Scan(Index),
    /// a scan of the log, at the start of its pipeline
    LogScan,
    /// a hash join with a scan of the log
    LogHash,
    /// a batched lookup
    Lookup(LookupBy),
    /// a hash join with a scan of this index
    Hash(Index),
    /// a test of an edge whose ends are both bound
    Edge,
    /// an edge that is intersected with the preceding lookup
    Side,
    /// a range of AVET for each row
    Range,
    /// the only way this node runs
    Plain,
}

impl AccessMethod {
    /// True for a scan that starts a pipeline.
    pub(crate) fn is_scan(self) -> bool {
        matches!(self, AccessMethod::Scan(_) | AccessMethod::LogScan)
    }

    /// True for a hash join.
    pub(super) fn is_hash(self) -> bool {
        matches!(self, AccessMethod::Hash(_) | AccessMethod::LogHash)
    }
}

/// One way to run a node, independent of its input cardinality.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AccessPath {
    /// the access method
    pub choice: AccessMethod,
    /// output rows independent of the input
    pub rows: f64,
    /// output rows per input row
    pub ratio: f64,
    /// the startup cost in nanoseconds
    pub once: f64,
    /// nanoseconds per input row
    pub each: f64,
    /// for a scan, the variable that its rows are sorted by; for a lookup, the key, if sorted keys are faster
    pub lead: Option<VarId>,
    /// extra nanoseconds per input row if the input is not sorted by `lead`
    pub astray: f64,
    /// if `lead` is an entity, by which a sort step can order the input: the rows that it is looked up in
    pub sortable: Option<f64>,
}

impl AccessPath {
    /// A path that produces `ratio` rows per input row.
    pub(super) fn each(choice: AccessMethod, ratio: f64, once: f64, each: f64) -> AccessPath {
        AccessPath { choice, rows: 0.0, ratio, once, each, lead: None, astray: 0.0, sortable: None }
    }

    /// Adds the cost of cache misses when searching `rows` rows by `key`, which is `sortable` if it is an entity.
    pub(super) fn among(self, rows: f64, key: Option<VarId>, sortable: bool) -> AccessPath {
        let (astray, sortable) = (miss(rows), sortable.then_some(rows));
        match self.choice {
            AccessMethod::Lookup(LookupBy::Value) => {
                AccessPath { lead: key, sortable, astray: astray * VALUE_MISSES, ..self }
            }
            AccessMethod::Lookup(_) if self.each <= SINGLE => {
                AccessPath { lead: key, sortable, astray: astray * TABLE_MISSES, ..self }
            }
            AccessMethod::Lookup(_) => AccessPath { lead: key, sortable, astray, ..self },
            // A hash table does not benefit from sorted input.
            AccessMethod::Hash(_) => {
                AccessPath { once: self.once + rows * astray, each: self.each + astray, ..self }
            }
            _ => self,
        }
    }

    /// A scan that starts a pipeline.
    pub(super) fn first(index: Index, rows: f64, cost: f64, lead: Option<VarId>) -> AccessPath {
        let choice = AccessMethod::Scan(index);
        AccessPath { choice, rows, ratio: 0.0, once: cost, each: 0.0, lead, astray: 0.0, sortable: None }
    }

    /// Caps the fan-out at `most` and adds the cost of the output rows. A lookup pays for all matches, even those above
    /// the cap.
    pub(super) fn priced(self, most: f64) -> AccessPath {
        let ratio = self.ratio.min(most);
        let made = if matches!(self.choice, AccessMethod::Lookup(_)) { self.ratio } else { ratio };
        AccessPath { ratio, once: self.once + self.rows * OUT_ROW, each: self.each + made * OUT_ROW, ..self }
    }

    /// Costs this path for `node`, given `rows` input rows sorted by `sorted`.
    pub(crate) fn after(&self, rows: f64, node: usize, sorted: Option<VarId>) -> PricedPath {
        let is_scan = self.choice.is_scan();
        let astray = if is_scan || self.lead == sorted { 0.0 } else { self.astray };
        let cost = self.once + rows * (self.each + astray);
        let pick = PricedPath::new(node, self.choice, self.rows + rows * self.ratio, cost);
        PricedPath { lead: self.lead.filter(|_| is_scan), ..pick }
    }

    /// Costs this path after a sort step. Unless `always`, the rows must span several batches, whose lookups would each
    /// read every leaf again, and be few enough for the step to sort them in one or two parts.
    pub(crate) fn after_sort(&self, rows: f64, node: usize, always: bool) -> Option<PricedPath> {
        let sortable = self.sortable.filter(|_| Optimization::SortedLookups.is_enabled())?;
        let most = (sortable / TABLE_ROWS).min((2 * SORTED_ROWS) as f64);
        let key = self
            .lead
            .filter(|_| always || (self.astray > 0.0 && rows > BATCH_ROWS as f64 && rows <= most))?;
        let pick = self.after(rows, node, Some(key));
        Some(PricedPath { sorts: Some(key), cost: pick.cost + rows * SORT_KEY_ROW, ..pick })
    }
}

/// An access path costed for a specific input.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PricedPath {
    /// which node
    pub node: usize,
    /// the access method
    pub choice: AccessMethod,
    /// the output cardinality
    pub rows: f64,
    /// an upper bound on the rows that are distinct on the variables needed later
    pub distinct: f64,
    /// nanoseconds
    pub cost: f64,
    /// the variable its rows are sorted by, if it is a scan
    pub lead: Option<VarId>,
    /// the variable by which a sort step orders its input
    pub sorts: Option<VarId>,
    /// in a page plan: the rows that this scan, or an order step after this node, is expected to produce
    pub page_rows: Option<f64>,
}

impl PricedPath {
    /// A path that neither depends on the order of rows nor changes it.
    pub(crate) fn new(node: usize, choice: AccessMethod, rows: f64, cost: f64) -> PricedPath {
        PricedPath {
            node,
            choice,
            rows,
            distinct: f64::INFINITY,
            cost,
            lead: None,
            sorts: None,
            page_rows: None,
        }
    }
}

/// The extra cost of cache misses when finding one of `rows` rows.
fn miss(rows: f64) -> f64 {
    let part = (rows / CACHED_ROWS).log2() / (UNCACHED_ROWS / CACHED_ROWS).log2();
    MISS * part.clamp(0.0, 1.0)
}
