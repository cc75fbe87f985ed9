//! The cost model: the cost and the output row count of each way to add a node to a plan.
//!
//! Both are linear functions of the number of input rows. Otherwise they depend only on which of the node's variables
//! are bound, and on whether its value comes from the same attribute, so a node is costed once for all orders that
//! agree in these respects. Unit costs are nanoseconds measured on the executor. Only their ratios matter.

mod access_path;
mod branches;
mod fulltext;
mod lists;
mod log;
mod narrow_reads;
mod range_bounds;
mod row_bounds;

use std::ops::Bound;
use std::sync::Arc;

use annals_db::{Attribute, Cardinality, Index, Unique, ValueType};
use annals_edn::Error;

use super::JoinOrder;
use crate::functions::Function;
use crate::optimizations::Optimization;
use crate::plan::logical::{AttributeTerm, Call, CallArg, DataPattern, Node, TableDelta, TuplePattern};
use crate::plan::result_order::is_indexed_as_sorted;
use crate::plan::statistics::Statistics;
use crate::plan::steps::LookupBy;
use crate::syntax::ast::SourceId;
use crate::values::variable::{VarId, VarSet};
pub(crate) use access_path::{AccessMethod, AccessPath, PricedPath};
pub(crate) use log::LogCosts;
pub(crate) use narrow_reads::anchors;
pub(crate) use range_bounds::{RangeBounds, bounds, transaction_bounds, value_bounds};
pub(crate) use row_bounds::{comparisons, row_bounds};

/// Opening a scan or a lookup.
pub(crate) const SEEK: f64 = 500.0;
const SCAN_ROW: f64 = 10.0;
/// Scanning one tuple and extracting a slot.
const TUPLE_ROW: f64 = 120.0;
const GALLOP: f64 = 60.0;
/// Matching one key during a merge pass over all rows.
const MERGE: f64 = 20.0;
/// The same for a cardinality-one attribute with full batches: sorted keys copy slices, and unsorted keys probe a
/// table.
const SINGLE: f64 = 5.0;
/// A fixed cost that rules out the full-batch rate for few keys.
const FULL_BATCHES: f64 = 300_000.0;
const VALUE_PROBE: f64 = 150.0;
/// One entity in a history view, which is searched in every source, and one value, which needs its own scan.
const HISTORY_KEY: f64 = 500.0;
const HISTORY_VALUE: f64 = 2000.0;
/// An attribute with no more events per entity probably has no retractions, and is looked up as in any other view.
const FEW_VERSIONS: f64 = 1.05;
/// The assumed number of facts of an entity, and of its events in a history view.
const ENTITY_FACTS: f64 = 6.0;
const HISTORY_FACTS: f64 = 40.0;
/// Inserting one row into the build side of a hash join.
pub(crate) const BUILD_ROW: f64 = 30.0;
/// Probing a hash table with one row.
pub(crate) const PROBE_ROW: f64 = 15.0;
const OUT_ROW: f64 = 8.0;
const CALL_ROW: f64 = 20.0;
/// Evaluating a nested query for one row of a large batch.
const QUERY_ROW: f64 = 2_000.0;
/// Sorting one row into the canonical order.
pub(crate) const SORT_ROW: f64 = 40.0;
/// Comparing one row with the last row of a page.
pub(crate) const ORDER_ROW: f64 = 8.0;
/// Testing one edge whose ends are both bound.
const EDGE_TEST: f64 = 80.0;
/// With this many values per entity, testing an edge is faster than reading them all.
const LONG_LIST: f64 = 6.0;
/// The least selectivity of a pattern whose entity and value are both bound. Such variables are rarely independent.
const CORRELATED: f64 = 0.01;
/// The assumed number of values of a key of a rule's table. A join without that key pairs each row with all of them.
const TABLE_KEY_VALUES: f64 = 1_000.0;
/// Opening the range of one row.
const RANGE_KEY: f64 = 1_000.0;
/// The assumed selectivity of a range with one bound from the row, and with two.
const RANGE_PARTS: [f64; 2] = [0.5, 0.001];
/// The assumed share of all datoms in an attribute that a variable selects.
const ATTRIBUTE_SHARE: f64 = 0.1;
/// The cap on cardinality estimates, which keeps the cost of a long order finite.
pub(crate) const MOST_ROWS: f64 = 1e60;
/// Checking one row for duplicates.
pub(crate) const DISTINCT_ROW: f64 = 30.0;
/// The assumed cost of one row in all later steps.
pub(crate) const CARRY_ROW: f64 = 60.0;

/// The state of the plan where a node would run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PathContext<'b> {
    /// the bound variables, including fixed ones
    pub bound: &'b VarSet,
    /// the input is still the single row of constants
    pub unit: bool,
    /// the value comes from another pattern on the same attribute, so frequent values are probed more often
    pub skewed: bool,
}

/// Estimates the costs of nodes.
pub(crate) struct Pricing<'s, 'a> {
    /// cardinality estimates
    pub statistics: &'s mut Statistics<'a>,
    /// variables that are constant for the whole run
    pub fixed: &'s VarSet,
    /// bounds from predicates
    pub bounds: &'s RangeBounds,
    /// variables that occur in only one node and are not in the output
    pub private: &'s VarSet,
    /// the nodes of the pipeline
    pub nodes: &'s [Node],
    /// the result is in the sort order of `:order-by`, instead of index order
    pub compared: bool,
}

impl Pricing<'_, '_> {
    /// The ways to run `node` next; none if it needs more variables first.
    pub(crate) fn ways(&mut self, node: &Node, before: PathContext<'_>) -> Result<Vec<AccessPath>, Error> {
        let bound = before.bound;
        if !bound.covers(&node.needs()) {
            return Ok(Vec::new());
        }
        let most = self.most(node, bound);
        let plain =
            |ratio: f64, cost: f64| vec![AccessPath::each(AccessMethod::Plain, ratio.min(most), 0.0, cost)];
        Ok(match node {
            Node::Data(pattern) => self.data(pattern, before, most)?,
            Node::Tuple(pattern) => vec![self.tuple(pattern, before, most)],
            Node::Rows(rows) => vec![self.input(rows, bound)?.priced(most)],
            Node::Bind(call, binding) if let Some(rows) = self.list_rows(call, binding) => {
                vec![self.list(rows, binding, bound)?.priced(most)]
            }
            Node::Bind(call, _) if call.reads_text() => plain(1.0, fulltext::TEXT),
            Node::Bind(call, binding) if call.function == Function::Fulltext => {
                self.fulltext(call, binding, bound)?
            }
            Node::Same(x, y) => match (bound.has(*x), bound.has(*y)) {
                (true, true) => plain(0.1, 5.0),
                (false, false) => Vec::new(),
                _ => plain(1.0, 1.0),
            },
            Node::Filter(call) | Node::Bind(call, _) if call.function == Function::Query => {
                plain(if let Node::Filter(_) = node { 0.5 } else { 1.0 }, QUERY_ROW)
            }
            Node::Filter(call) => plain(passing(call, self.fixed, self.bounds), CALL_ROW),
            Node::Bind(_, binding) => match binding {
                crate::syntax::ast::Binding::Collection(_) | crate::syntax::ast::Binding::Relation(_) => {
                    plain(5.0, 500.0)
                }
                _ => plain(1.0, CALL_ROW),
            },
            Node::Or(or) if let Some(parts) = or.as_optional() => {
                vec![self.optional(or, parts, before, most)?]
            }
            Node::Not(_) | Node::Or(_) if let Some(calls) = predicates(node, bound) => {
                // If the node implies bounds, they have removed most of the rows that it rejects.
                let is_bounding = node.vars().iter().any(|var| self.bounds.contains_key(&var));
                plain(if is_bounding { 0.9 } else { selectivity(node, self.fixed) }, CALL_ROW * calls as f64)
            }
            Node::Not(not) => plain(0.5, 300.0 * not.body.len() as f64),
            Node::Or(or) => vec![self.or(or, before, most)?],
            Node::Rule(rule) => {
                let joins = rule.is_narrowed(|var| bound.has(var));
                if joins { plain(50.0, 20_000.0) } else { plain(100_000.0, 1e7) }
            }
            Node::Table(table) => {
                let joins = table.args.iter().any(|var| bound.has(*var));
                let missing = table.keys.iter().filter(|var| !bound.has(**var)).count();
                let probe = 60.0 * TABLE_KEY_VALUES.powi(missing.min(4) as i32);
                match (table.part, joins) {
                    (TableDelta::Delta, true) => plain(1.0, 40.0),
                    (TableDelta::Delta, false) => plain(10.0, 100.0),
                    (_, true) => plain(5.0, probe),
                    (_, false) => plain(10_000.0, probe.max(1e6)),
                }
            }
        })
    }

    /// The maximum fan-out of `node`. It is one if nothing else uses the variables that the node binds, because the
    /// node is then a semi-join.
    fn most(&self, node: &Node, bound: &VarSet) -> f64 {
        let asked = |var: VarId| !bound.has(var) && !self.private.has(var);
        let spreads = matches!(node, Node::Bind(..));
        if spreads || node.vars().iter().any(asked) { f64::INFINITY } else { 1.0 }
    }

    fn tuple(&mut self, pattern: &TuplePattern, before: PathContext<'_>, most: f64) -> AccessPath {
        let size = self.statistics.relation_rows(pattern.source);
        let bound = pattern.terms.iter().flatten().filter(|var| before.bound.has(**var)).count();
        let matching = size * 0.1f64.powi(bound as i32);
        let (choice, most) = match before.unit {
            true => (AccessMethod::Scan(Index::Eavt), f64::INFINITY),
            false => (AccessMethod::Hash(Index::Eavt), most),
        };
        AccessPath::each(choice, matching.max(0.1), size * BUILD_ROW, PROBE_ROW).priced(most)
    }

    fn data(
        &mut self,
        pattern: &DataPattern,
        before: PathContext<'_>,
        most: f64,
    ) -> Result<Vec<AccessPath>, Error> {
        let is_fixed = |var: Option<VarId>| var.filter(|var| self.fixed.has(*var));
        let is_key = |var: Option<VarId>| var.is_some_and(|v| before.bound.has(v) && !self.fixed.has(v));
        let (fixed_e, fixed_v) = (is_fixed(pattern.e), is_fixed(pattern.v));
        let shape = PatternShape {
            e: is_key(pattern.e),
            v: is_key(pattern.v),
            a: matches!(pattern.a, AttributeTerm::Var(var) if is_key(Some(var))),
            tx: is_key(pattern.tx),
            fixed_e,
            fixed_v,
            bounds: value_bounds(self.statistics, self.bounds, pattern),
        };
        let mut ways = match &pattern.a {
            AttributeTerm::Known(attribute) => {
                let ways = self.known(pattern, attribute, &shape, before)?;
                let datoms = self.statistics.attribute(pattern.source, attribute)?;
                let key = if shape.e { pattern.e } else { pattern.v };
                ways.into_iter()
                    .map(|way| {
                        way.among(datoms, key, shape.e || (shape.v && attribute.is_ref())).priced(most)
                    })
                    .collect()
            }
            _ => self.any_attribute(pattern, &shape, before.unit, most)?,
        };
        self.add_log_paths(pattern, &shape, most, &mut ways)?;
        if let Some(anchors) = &self.statistics.anchors {
            narrow_reads::prefer(anchors, pattern, &shape, &mut ways);
        }
        Ok(ways)
    }

    /// The access paths of a pattern with a known attribute, excluding the cost of the output rows.
    fn known(
        &mut self,
        pattern: &DataPattern,
        attribute: &Arc<Attribute>,
        shape: &PatternShape,
        before: PathContext<'_>,
    ) -> Result<Vec<AccessPath>, Error> {
        let datoms = self.statistics.attribute(pattern.source, attribute)?;
        let (e, v) = (shape.fixed_e, shape.fixed_v);
        let matching = self.statistics.restricted(pattern.source, &pattern.a, e, v, shape.bounds)?;
        let least = self.least_per_value(pattern, attribute, datoms);
        let matching = if v.is_some() && e.is_none() { matching.max(least) } else { matching };
        let avet = attribute.kept_in_avet();
        // Without AVET, the whole attribute is read. A fixed value filters during the scan, but bounds only later.
        let read = if avet || shape.fixed_e.is_some() { matching } else { datoms };
        let held = if shape.fixed_v.is_some() { matching } else { read };
        let once = SEEK + (read - held) * SCAN_ROW + held * BUILD_ROW;
        if !shape.e && !shape.v {
            if before.unit {
                let by_value = pattern.v.filter(|_| self.is_scanned_in_order(pattern, attribute));
                return Ok(scans(pattern, avet, shape, by_value, (matching, datoms)));
            }
            let hash =
                AccessPath::each(AccessMethod::Hash(scan_index(shape, avet)), matching, once, PROBE_ROW);
            let range = self.range(pattern, attribute, before.bound, matching);
            return Ok([Some(hash), range].into_iter().flatten().collect());
        }
        // The bounds of an already bound value were accounted for where it was bound.
        let share = if shape.v { 1.0 } else { (matching / datoms.max(1.0)).min(1.0) };
        let (per_entity, per_value) =
            self.fan_out(pattern.source, attribute, shape, before.skewed, datoms)?;
        let hash = |ratio: f64| {
            AccessPath::each(AccessMethod::Hash(scan_index(shape, avet)), ratio, once, PROBE_ROW)
        };
        let history = self.statistics.is_history(pattern.source);
        if shape.e {
            let ratio = match shape.v {
                true => (per_entity * per_value / datoms.max(1.0)).clamp(CORRELATED, 1.0),
                false => per_entity * share.max(1e-9),
            };
            let is_test =
                per_entity > 1.0 && (shape.v || (shape.fixed_v.is_some() && per_entity > LONG_LIST));
            if is_test && is_edge(self.statistics, pattern) {
                return Ok(vec![edge_test(ratio), hash(ratio)]);
            }
            let is_single = attribute.cardinality == Cardinality::One && !shape.v;
            let has_versions = per_entity > FEW_VERSIONS || pattern.op.is_some();
            return Ok(by_entity(hash(ratio), datoms, history && has_versions, is_single));
        }
        if shape.fixed_e.is_some() {
            let ratio = (matching * per_value / datoms.max(1.0)).clamp(CORRELATED, 0.5);
            let edge = is_edge(self.statistics, pattern).then(|| edge_test(ratio));
            return Ok([hash(ratio)].into_iter().chain(edge).collect());
        }
        let ratio = per_value.max(least).min(matching.max(0.01));
        let look_up =
            |once, each| AccessPath::each(AccessMethod::Lookup(LookupBy::Value), ratio, SEEK + once, each);
        Ok(match avet {
            false => vec![hash(ratio)],
            true if history => vec![look_up(0.0, HISTORY_VALUE), hash(ratio)],
            // Lookups by reference cost the same as lookups by entity.
            true if attribute.is_ref() => by_id(look_up, datoms, hash(ratio)),
            true => vec![look_up(0.0, VALUE_PROBE), hash(ratio)],
        })
    }

    /// True if a scan by value produces the order that the result needs.
    fn is_scanned_in_order(&self, pattern: &DataPattern, attribute: &Attribute) -> bool {
        match self.statistics.db(pattern.source) {
            Some(db) if self.compared => is_indexed_as_sorted(db.schema(), attribute),
            // Equal decimals are not always adjacent, and each may be a separate result row.
            _ => !matches!(attribute.value_type, None | Some(ValueType::BigDec | ValueType::Tuple)),
        }
    }

    /// A range join, if only the row bounds the pattern's value.
    fn range(
        &self,
        pattern: &DataPattern,
        attribute: &Attribute,
        bound: &VarSet,
        matching: f64,
    ) -> Option<AccessPath> {
        let is_open = Optimization::RangeJoin.is_enabled() && pattern.vars().all(|var| !bound.has(var));
        let v = pattern.v.filter(|_| is_open && attribute.kept_in_avet())?;
        let (start, end) = row_bounds(self.nodes, v, |var| bound.has(var) && !self.fixed.has(var));
        let sides = [start, end].iter().filter(|side| **side != Bound::Unbounded).count();
        let ratio = matching * RANGE_PARTS[sides.checked_sub(1)?];
        Some(AccessPath::each(AccessMethod::Range, ratio, SEEK, RANGE_KEY + ratio * SCAN_ROW))
    }

    /// The number of datoms per entity and per value. Samples are taken only if a lookup's fan-out depends on them.
    fn fan_out(
        &mut self,
        source: SourceId,
        attribute: &Arc<Attribute>,
        shape: &PatternShape,
        skewed: bool,
        datoms: f64,
    ) -> Result<(f64, f64), Error> {
        let is_many = attribute.cardinality != Cardinality::One || self.statistics.is_history(source);
        let per_entity = match shape.e && is_many {
            true => datoms / self.statistics.entities(source, attribute)?,
            false => 1.0,
        };
        let unique = matches!(attribute.unique, Some(Unique::Identity | Unique::Value));
        let per_value = match shape.v && !unique {
            true if skewed && !shape.e => self.statistics.datoms_per_shared_value(source, attribute)?,
            true => datoms / self.statistics.values(source, attribute)?,
            false => 1.0,
        };
        Ok((per_entity, per_value))
    }

    fn any_attribute(
        &mut self,
        pattern: &DataPattern,
        shape: &PatternShape,
        unit: bool,
        most: f64,
    ) -> Result<Vec<AccessPath>, Error> {
        let (_, rows) = any_attribute_rows(self.statistics, self.fixed, pattern)?;
        let look_up =
            |by, ratio: f64, each| AccessPath::each(AccessMethod::Lookup(by), ratio.min(most), SEEK, each);
        if shape.e {
            let facts = if self.statistics.is_history(pattern.source) { HISTORY_FACTS } else { ENTITY_FACTS };
            let ratio = if shape.v || shape.a { 1.0 } else { facts };
            return Ok(vec![look_up(LookupBy::Entity, ratio, 600.0)]);
        }
        let mut found = Vec::new();
        if shape.v {
            found.push(look_up(LookupBy::Value, 3.0, 20_000.0));
        } else if shape.a {
            found.push(look_up(LookupBy::Attribute, rows * ATTRIBUTE_SHARE, 5_000.0).priced(most));
        }
        if unit {
            let lead = if shape.fixed_e.is_none() && shape.fixed_v.is_none() { pattern.e } else { None };
            found.push(AccessPath::first(Index::Eavt, rows, SEEK + rows * SCAN_ROW, lead));
        } else {
            let keyed = if shape.v || shape.a { ATTRIBUTE_SHARE } else { 1.0 };
            let (ratio, once) = ((rows * keyed).min(most), SEEK + rows * BUILD_ROW);
            found
                .push(AccessPath::each(AccessMethod::Hash(Index::Eavt), ratio, once, PROBE_ROW).priced(most));
        }
        Ok(found)
    }
}

/// The cost of a semi-join for a given number of distinct keys.
pub(crate) struct PricedTest {
    pub values: f64,
    pub order: JoinOrder,
}

/// The access paths of a semi-join, costed for few keys and for many: evaluated per row, or once for each of the
/// `values` distinct keys.
pub(crate) fn semi_join_paths(few: &PricedTest, many: &PricedTest, values: f64) -> Vec<AccessPath> {
    let way = |ratio: f64, once, each| {
        AccessPath::each(AccessMethod::Plain, ratio.min(1.0), SEEK + once, PROBE_ROW + each)
    };
    let each = if many.values < values { many.order.cost / many.values } else { 0.0 };
    vec![
        way(few.order.rows / few.values, 0.0, few.order.cost / few.values),
        way(many.order.rows / many.values, many.order.cost, each),
    ]
}

/// The access paths by id: galloping search for few ids, a merge pass for many, or a hash join.
fn by_id(look_up: impl Fn(f64, f64) -> AccessPath, datoms: f64, hash: AccessPath) -> Vec<AccessPath> {
    vec![look_up(0.0, GALLOP), look_up(datoms * SCAN_ROW, MERGE), hash]
}

/// The lookups by entity in an attribute of `datoms` datoms, and the equivalent `hash` join.
fn by_entity(hash: AccessPath, datoms: f64, history: bool, is_single: bool) -> Vec<AccessPath> {
    let look_up =
        |once, each| AccessPath::each(AccessMethod::Lookup(LookupBy::Entity), hash.ratio, SEEK + once, each);
    let pass = datoms * SCAN_ROW;
    match history {
        true => vec![look_up(0.0, HISTORY_KEY), hash],
        false if is_single => {
            vec![look_up(0.0, GALLOP), look_up(pass, MERGE), look_up(pass + FULL_BATCHES, SINGLE), hash]
        }
        false => by_id(look_up, datoms, hash),
    }
}

/// A scan of `rows` composite tuples, which are sorted by `lead`.
pub(crate) fn composite_scan(rows: f64, lead: VarId) -> AccessPath {
    AccessPath::first(Index::Avet, rows, SEEK + rows * TUPLE_ROW, Some(lead))
}

fn edge_test(ratio: f64) -> AccessPath {
    AccessPath::each(AccessMethod::Edge, ratio, SEEK, EDGE_TEST)
}

/// The datoms of a pattern with a variable or blank attribute, without and with regard to its value.
fn any_attribute_rows(
    statistics: &mut Statistics<'_>,
    fixed: &VarSet,
    pattern: &DataPattern,
) -> Result<(f64, f64), Error> {
    let (e, none) = (pattern.e.filter(|e| fixed.has(*e)), (Bound::Unbounded, Bound::Unbounded));
    let all = statistics.restricted(pattern.source, &pattern.a, e, None, none)?;
    let rows = if pattern.v.is_some_and(|v| fixed.has(v)) { (all * 0.05).max(1.0) } else { all };
    let share =
        if matches!(pattern.a, AttributeTerm::Var(a) if fixed.has(a)) { ATTRIBUTE_SHARE } else { 1.0 };
    Ok((all * share, rows * share))
}

/// The scans by entity and by value that can start a pipeline, for an attribute with `matching` of `datoms` datoms.
/// `by_value` is the value variable, if a scan by value sorts the rows by it.
fn scans(
    pattern: &DataPattern,
    avet: bool,
    shape: &PatternShape,
    by_value: Option<VarId>,
    (matching, datoms): (f64, f64),
) -> Vec<AccessPath> {
    let scan = |index, read: f64, lead| AccessPath::first(index, matching, SEEK + read * SCAN_ROW, lead);
    match (shape.fixed_e, shape.fixed_v) {
        (Some(_), _) => vec![scan(Index::Eavt, matching, by_value)],
        (None, Some(_)) if avet => vec![scan(Index::Avet, matching, pattern.e)],
        (None, Some(_)) => vec![scan(Index::Aevt, datoms, pattern.e)],
        (None, None) if avet => {
            vec![scan(Index::Aevt, datoms, pattern.e), scan(Index::Avet, matching, by_value)]
        }
        (None, None) => vec![scan(Index::Aevt, datoms, pattern.e)],
    }
}

/// Which positions of a pattern are join keys, fixed or bounded.
struct PatternShape {
    e: bool,
    v: bool,
    a: bool,
    tx: bool,
    fixed_e: Option<VarId>,
    fixed_v: Option<VarId>,
    bounds: (Bound<VarId>, Bound<VarId>),
}

fn scan_index(shape: &PatternShape, avet: bool) -> Index {
    if shape.fixed_e.is_some() {
        return Index::Eavt;
    }
    let bounded = shape.bounds != (Bound::Unbounded, Bound::Unbounded);
    if avet && (shape.fixed_v.is_some() || bounded) { Index::Avet } else { Index::Aevt }
}

/// The selectivity of a predicate. It is 1 for range bounds, which are accounted for where the variable is bound.
pub(crate) fn passing(call: &Call, fixed: &VarSet, bounds: &RangeBounds) -> f64 {
    let mut open = call.vars().filter(|var| !fixed.has(*var));
    if (matches!(call.function, Function::Compare(_)) || call.prefix().is_some())
        && let (Some(var), None) = (open.next(), open.next())
        && bounds.contains_key(&var)
    {
        return 1.0;
    }
    match call.function {
        Function::Equal | Function::SameNumber => 0.1,
        Function::Compare(_) => 0.4,
        Function::NotEqual | Function::IS_PRESENT => 0.95,
        _ => 0.5,
    }
}

/// The selectivity of a node that consists of predicates.
fn selectivity(node: &Node, fixed: &VarSet) -> f64 {
    match node {
        Node::Filter(call) => passing(call, fixed, &RangeBounds::default()),
        Node::Bind(Call { listed_rows: Some(rows), .. }, _) => (0.1 * f64::from(*rows)).min(0.5),
        Node::Or(or) => {
            let of_branch =
                |branch: &Vec<Node>| branch.iter().map(|node| selectivity(node, fixed)).product::<f64>();
            1.0 - or.branches.iter().map(|branch| 1.0 - of_branch(branch)).product::<f64>()
        }
        _ => 0.5,
    }
}

/// True for attributes whose values are the ids of entities.
pub(crate) fn is_reference(pattern: &DataPattern) -> bool {
    matches!(&pattern.a, AttributeTerm::Known(attribute) if attribute.is_ref())
}

/// True for a pattern between two entities that matches each edge once.
pub(crate) fn is_edge(statistics: &Statistics<'_>, pattern: &DataPattern) -> bool {
    Optimization::Intersections.is_enabled()
        && is_reference(pattern)
        && (pattern.tx, pattern.op) == (None, None)
        && statistics.db(pattern.source).is_some_and(|db| !db.view().history)
}

/// The number of calls in `node`, if it reads no data and all of its shared variables are `bound`.
fn predicates(node: &Node, bound: &VarSet) -> Option<usize> {
    fn calls(node: &Node) -> Option<usize> {
        match node {
            Node::Filter(call) | Node::Bind(call, _) => {
                call.args.iter().all(|arg| matches!(arg, CallArg::Var(_))).then_some(1)
            }
            Node::Same(..) => Some(1),
            Node::Not(not) => not.body.iter().map(calls).sum(),
            Node::Or(or) => or.branches.iter().flatten().map(calls).sum(),
            _ => None,
        }
    }
    calls(node).filter(|_| bound.covers(&node.vars()))
}
