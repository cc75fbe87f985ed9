//! Converts an order of nodes to steps. Decides which variables each step keeps, where duplicates are removed, and
//! which pipelines are nested. [`conditions`] plans joins on computed keys and ranges, [`optional`] left joins, and [`windows`] the stages after the first.

mod conditions;
mod optional;
mod windows;

use std::ops::Bound;
use std::sync::Arc;

use annals_db::{Cardinality, Index, ValueType};
use annals_edn::{Code, Error};

use super::distinctness::{Distinctness, FactRepetition};
use super::intersections::side;
use super::scales;
use super::{
    BindStep, ClosureStep, Edge, EdgeBody, ExistsStep, ExtremumStep, FixpointStep, HashStep, IntersectStep,
    LookupBy, LookupStep, NotStep, Page, Pipeline, RangeStep, ScanMethod, ScanPattern, ScanStep, Step,
    StepKind, TableStep, UnionStep,
};
use crate::optimizations::Optimization;
use crate::plan::logical::extremum::{extremum, is_plain};
use crate::plan::logical::transitive_closure::{self, Closure};
use crate::plan::logical::{
    AttributeTerm, ClauseId, Conjunction, DataPattern, Node, NotNode, OrNode, RuleNode, TuplePattern,
};
use crate::plan::search::cost::{
    self, AccessMethod, BUILD_ROW, DISTINCT_ROW, LogCosts, MOST_ROWS, ORDER_ROW, PricedPath, RangeBounds,
    is_reference,
};
use crate::plan::search::{JoinOrder, PageMethod, Search, Seeds};
use crate::values::variable::{VarId, VarSet};

/// Duplicates are removed before a step whose fan-out exceeds this.
const MULTIPLIES: f64 = 1.2;
/// In a history view, rows are rarely proven to be distinct even if they are.
const MULTIPLIES_IN_HISTORY: f64 = 2.0;
/// With at most `FEW` rows, duplicates are removed only before a step that produces more than `VERY_MANY`.
const FEW: f64 = 16.0;
const VERY_MANY: f64 = 1024.0;
/// In an attribute with fewer datoms, no key is treated as having very many matches.
const MANY: f64 = 131_072.0;

/// A pipeline and the known properties of its output.
pub(crate) struct BuiltPipeline {
    /// the steps
    pub pipeline: Pipeline,
    /// the variables on which its rows are distinct
    pub rows: Distinctness,
}

impl BuiltPipeline {
    /// The type of `lead`, if an index orders the rows by it, and not the log, its transaction or an order step.
    pub(crate) fn ordering_scan(&self, lead: VarId) -> Option<Option<ValueType>> {
        self.pipeline.steps.iter().rev().find_map(|step| match &step.kind {
            StepKind::Order(_) => Some(None),
            StepKind::Scan(scan) if scan.method != ScanMethod::InOrder => Some(None),
            StepKind::Scan(scan) if scan.page.is_some_and(|page| page.key != lead) => Some(None),
            StepKind::Scan(scan) => Some(match &scan.pattern {
                ScanPattern::Data(DataPattern { a: AttributeTerm::Known(a), v, .. }) if *v == Some(lead) => {
                    Some(a.value_type)
                }
                _ => Some(Some(ValueType::Ref)),
            }),
            _ => None,
        })?
    }
}

/// A pipeline under construction.
struct PipelineDraft<'n> {
    /// all nodes of the pipeline
    nodes: &'n [Node],
    /// the nodes already converted to steps
    done: Vec<&'n Node>,
    /// the variables bound per row
    bound: VarSet,
    rows: f64,
    steps: Vec<Arc<Step>>,
    distinct: Distinctness,
    /// set in a page plan
    page: Option<Page>,
    /// the scan produces the page, instead of an order step
    scans_page: bool,
    /// the result depends on the order of the scan
    is_scan_ordered: bool,
    /// the nanoseconds by which the steps are faster than their order of nodes
    saved: f64,
}

impl Search<'_, '_> {
    /// Converts `order` to steps. `out` holds the output variables.
    pub(crate) fn emit(
        &mut self,
        nodes: &[Node],
        bounds: &RangeBounds,
        order: &JoinOrder,
        seeds: &Seeds,
        out: &VarSet,
    ) -> Result<BuiltPipeline, Error> {
        let picks = self.with_intersections(nodes, &order.picks, &seeds.bound);
        let mut out = out.clone();
        out.extend(order.page.map(|(_, page)| page.key));
        let needed = needed(nodes, &picks, &out);
        let mut at = PipelineDraft {
            nodes,
            done: Vec::with_capacity(picks.len()),
            bound: seeds.bound.clone(),
            rows: seeds.rows,
            steps: Vec::with_capacity(picks.len()),
            distinct: Distinctness::new(&self.fixed, &seeds.bound, self.width),
            page: order.page.map(|(_, page)| page),
            scans_page: matches!(order.page, Some((PageMethod::Scan, _))),
            is_scan_ordered: order.sorted && !matches!(order.page, Some((PageMethod::Order, _))),
            saved: 0.0,
        };
        let mut i = 0;
        while let Some(joined) = picks[i..].chunk_by(|_, next| next.choice == AccessMethod::Side).next() {
            let distinct = if i == 0 { f64::INFINITY } else { picks[i - 1].distinct };
            let worth_it = at.rows > FEW || joined[0].rows > VERY_MANY;
            let is_history = self.facts(&nodes[joined[0].node]) == FactRepetition::Events;
            let multiplies = if is_history { MULTIPLIES_IN_HISTORY } else { MULTIPLIES };
            if distinct < at.rows || (i > 0 && worth_it && joined[0].rows > at.rows * multiplies) {
                self.drop_repeats(&mut at, &needed[i], distinct);
            }
            if let Some(count) = self.join_by_conditions(&mut at, &picks[i..], bounds, &needed[i..])? {
                i += count;
                continue;
            }
            if let Some(key) = joined[0].sorts.filter(|_| joined.len() == 1) {
                self.push(&mut at, StepKind::Sort(key), needed[i].clone(), 0.0, ClauseId::NONE);
            }
            i += joined.len();
            self.join(&mut at, joined, bounds, &needed[i])?;
        }
        let pipeline = Pipeline { steps: at.steps, rows: order.rows, cost: (order.cost - at.saved).max(0.0) };
        Ok(BuiltPipeline { pipeline, rows: at.distinct })
    }

    /// Adds the step for one pick, or for the sides of an intersection.
    fn join(
        &mut self,
        at: &mut PipelineDraft<'_>,
        picks: &[PricedPath],
        bounds: &RangeBounds,
        needed: &VarSet,
    ) -> Result<(), Error> {
        let (pick, nodes) = (&picks[0], at.nodes);
        let (node, last) = (&nodes[pick.node], &picks[picks.len() - 1]);
        let kind = match picks.len() {
            1 if let Some(nils) = self.add_anti_join(node, at, needed)? => nils,
            1 => self.kind(node, pick.choice, bounds, at, needed)?,
            _ => self.intersection(picks, at)?,
        };
        let is_test = self.is_test(node, pick.choice, &at.bound, needed);
        for node in picks.iter().map(|pick| &nodes[pick.node]) {
            match is_test {
                true => at.distinct.add_test(node, self.facts(node)),
                false => self.add_dependencies(&mut at.distinct, node),
            }
            at.done.push(node);
            at.bound.join(&node.vars());
        }
        at.bound = at.bound.without(&self.fixed);
        at.rows = last.rows.min(MOST_ROWS);
        self.push(at, kind, needed.clone(), pick.cost, node.origin());
        if let Some((page, rows)) = at.page.filter(|_| !at.scans_page).zip(last.page_rows) {
            let cost = at.rows * ORDER_ROW;
            at.rows = rows;
            self.push(at, StepKind::Order(page), needed.clone(), cost, ClauseId::NONE);
        }
        Ok(())
    }

    /// The intersection of the edges in `picks`, which have one unbound variable in common.
    fn intersection(&self, picks: &[PricedPath], at: &PipelineDraft<'_>) -> Result<StepKind, Error> {
        let is_bound = |var: VarId| at.bound.has(var) || self.fixed.has(var);
        let var = at.nodes[picks[0].node].vars().iter().find(|var| !is_bound(*var)).ok_or_else(no_key)?;
        let sides = picks.iter().map(|pick| match &at.nodes[pick.node] {
            Node::Data(pattern) => side(pattern, var).map(|side| LookupStep { keys: at.rows, ..side }),
            _ => None,
        });
        let sides = sides.collect::<Option<_>>().ok_or_else(no_key)?;
        let bounds = cost::row_bounds(at.nodes, var, is_bound);
        Ok(StepKind::Intersect(Arc::new(IntersectStep { var, sides, bounds })))
    }

    fn push(
        &mut self,
        at: &mut PipelineDraft<'_>,
        kind: StepKind,
        keep: VarSet,
        cost: f64,
        origin: ClauseId,
    ) {
        match &kind {
            StepKind::Lookup(lookup) if lookup.by == LookupBy::Transaction => {
                Optimization::LogLookups.count()
            }
            StepKind::Intersect(_) => Optimization::Intersections.count(),
            StepKind::Range(_) => Optimization::RangeJoin.count(),
            StepKind::Sort(_) => Optimization::SortedLookups.count(),
            _ => {}
        }
        let id = self.step();
        at.steps.push(Arc::new(Step { id, kind, keep, rows: at.rows, cost, origin }));
    }

    /// Removes the duplicates left by projecting away unneeded variables, before a later step multiplies them.
    fn drop_repeats(&mut self, at: &mut PipelineDraft<'_>, needed: &VarSet, distinct: f64) {
        let kept: VarSet = at.bound.iter().filter(|var| needed.has(*var)).collect();
        if !Optimization::IntermediateDistinct.applies(!at.distinct.proven(&kept)) {
            return;
        }
        let (mut equal, mut varying) = (kept.clone(), VarSet::default());
        equal.join(&self.fixed);
        for node in &at.done {
            scales::add_varying(node, self.facts(node) == FactRepetition::Events, &equal, &mut varying);
        }
        let by_scale = varying.without(&scales::never_decimal(at.nodes)).meets(&kept);
        at.distinct.reset(&kept, by_scale);
        at.bound = kept.clone();
        let cost = at.rows * DISTINCT_ROW;
        at.rows = at.rows.min(distinct);
        self.push(
            at,
            StepKind::Distinct { vars: kept.iter().collect(), by_scale },
            kept,
            cost,
            ClauseId::NONE,
        );
    }

    /// True for a semi-join: it binds nothing that is `needed` later, so each row passes at most once.
    fn is_test(&self, node: &Node, choice: AccessMethod, bound: &VarSet, needed: &VarSet) -> bool {
        let joins = !matches!(node, Node::Bind(..)) && !choice.is_scan();
        joins && !node.vars().without(bound).without(&self.fixed).meets(needed)
    }

    fn facts(&self, node: &Node) -> FactRepetition {
        let Node::Data(pattern) = node else { return FactRepetition::AsDeclared };
        match self.statistics.db(pattern.source) {
            Some(db) if db.view().history => FactRepetition::Events,
            Some(_) if self.statistics.loose => FactRepetition::Older,
            _ => FactRepetition::AsDeclared,
        }
    }

    fn kind(
        &mut self,
        node: &Node,
        choice: AccessMethod,
        bounds: &RangeBounds,
        at: &PipelineDraft<'_>,
        needed: &VarSet,
    ) -> Result<StepKind, Error> {
        Ok(match node {
            Node::Data(pattern) => self.data(pattern, choice, bounds, at, needed)?,
            Node::Tuple(pattern) => self.tuple(pattern, choice, at),
            Node::Rows(rows) => StepKind::Rows(Arc::new(rows.clone())),
            Node::Same(x, y) => StepKind::Same(*x, *y),
            Node::Filter(call) => StepKind::Filter(Arc::new(call.clone())),
            Node::Bind(call, binding) => {
                let by_entity = choice == AccessMethod::Lookup(LookupBy::Entity);
                StepKind::Bind(Arc::new(BindStep { call: call.clone(), binding: binding.clone(), by_entity }))
            }
            Node::Not(not) => self.not(not, at, false)?,
            Node::Or(or) if let Some(parts) = or.as_optional() => self.optional(or, parts, at, needed)?,
            Node::Or(or) => self.or(or, at, needed)?,
            Node::Rule(rule) => self.rule(rule, at)?,
            Node::Table(table) => StepKind::Table(Arc::new(TableStep {
                table: table.pred,
                args: table.args.clone(),
                part: table.part,
                keys: self.bound_of(&table.args, at, true),
            })),
        })
    }

    /// The subset of `vars` that is bound here, including fixed variables only if `with_fixed`.
    fn bound_of(&self, vars: &[VarId], at: &PipelineDraft<'_>, with_fixed: bool) -> Vec<VarId> {
        let is_bound = |var: &VarId| at.bound.has(*var) || (with_fixed && self.fixed.has(*var));
        vars.iter().copied().filter(is_bound).collect()
    }

    fn data(
        &mut self,
        pattern: &DataPattern,
        choice: AccessMethod,
        bounds: &RangeBounds,
        at: &PipelineDraft<'_>,
        needed: &VarSet,
    ) -> Result<StepKind, Error> {
        let value_bounds = cost::value_bounds(self.statistics, bounds, pattern);
        let method = match choice {
            AccessMethod::LogScan | AccessMethod::LogHash => {
                Optimization::LogScan.count();
                let log = LogCosts::of(self.statistics, &self.fixed, bounds, pattern)?;
                let bounds = cost::transaction_bounds(bounds, pattern);
                ScanMethod::Log { bounds, rows: log.rows(), rows_each: log.rows_each() }
            }
            AccessMethod::Scan(_) if at.is_scan_ordered => ScanMethod::InOrder,
            _ => ScanMethod::AnyOrder,
        };
        let page = at.page.filter(|_| at.scans_page && choice.is_scan());
        let scan = |index| ScanStep {
            pattern: ScanPattern::Data(pattern.clone()),
            index,
            method,
            bounds: value_bounds,
            page,
        };
        let vars = || Vec::from_iter(pattern.vars().filter(|var| !self.fixed.has(*var)));
        Ok(match choice {
            AccessMethod::Lookup(by) => StepKind::Lookup(Arc::new(self.lookup(pattern, by, bounds, at)?)),
            AccessMethod::Edge | AccessMethod::Side => {
                // A constant is the key, so that its list is read only once.
                let var = if pattern.v.is_some_and(|v| self.fixed.has(v)) { pattern.e } else { pattern.v };
                let (var, side) = var.and_then(|var| Some((var, side(pattern, var)?))).ok_or_else(no_key)?;
                let (sides, bounds) =
                    (vec![LookupStep { keys: at.rows, ..side }], (Bound::Unbounded, Bound::Unbounded));
                StepKind::Intersect(Arc::new(IntersectStep { var, sides, bounds }))
            }
            AccessMethod::Range => {
                let (start, end) =
                    cost::row_bounds(at.nodes, pattern.v.ok_or_else(no_key)?, |var| at.bound.has(var));
                let either = |row, fixed| if row == Bound::Unbounded { fixed } else { row };
                let bounds = (either(start, value_bounds.0), either(end, value_bounds.1));
                StepKind::Range(Arc::new(RangeStep { pattern: pattern.clone(), bounds }))
            }
            AccessMethod::Hash(index) => self.hash(scan(index), &vars(), at, needed),
            AccessMethod::LogHash => self.hash(scan(Index::Eavt), &vars(), at, needed),
            AccessMethod::Scan(index) => StepKind::Scan(Arc::new(scan(index))),
            AccessMethod::LogScan | AccessMethod::Plain => StepKind::Scan(Arc::new(scan(Index::Eavt))),
        })
    }

    fn lookup(
        &mut self,
        pattern: &DataPattern,
        by: LookupBy,
        bounds: &RangeBounds,
        at: &PipelineDraft<'_>,
    ) -> Result<LookupStep, Error> {
        let (many, key) = (self.may_be_many(pattern, by), by.key(pattern).ok_or_else(no_key)?);
        let has_both = by == LookupBy::Entity && pattern.tx.is_some_and(|tx| at.bound.has(tx));
        let entity_cost = match has_both && self.statistics.is_history(pattern.source) {
            true => LogCosts::of(self.statistics, &self.fixed, bounds, pattern)?.entity_cost(),
            false => None,
        };
        Ok(LookupStep { pattern: pattern.clone(), by, key, many, keys: at.rows, entity_cost })
    }

    /// Whether one lookup key can match so many rows that they should be read in batches.
    fn may_be_many(&mut self, pattern: &DataPattern, by: LookupBy) -> bool {
        let AttributeTerm::Known(attribute) = &pattern.a else { return false };
        let single = match by {
            LookupBy::Entity => attribute.cardinality == Cardinality::One,
            LookupBy::Value => attribute.unique.is_some() || !attribute.kept_in_avet(),
            LookupBy::Attribute | LookupBy::Transaction => true,
        };
        !single && self.statistics.attribute(pattern.source, attribute).is_ok_and(|datoms| datoms > MANY)
    }

    fn tuple(&mut self, pattern: &TuplePattern, choice: AccessMethod, at: &PipelineDraft<'_>) -> StepKind {
        let open = (Bound::Unbounded, Bound::Unbounded);
        let scan = ScanStep {
            pattern: ScanPattern::Tuple(pattern.clone()),
            index: Index::Eavt,
            method: ScanMethod::InOrder,
            bounds: open,
            page: None,
        };
        if matches!(choice, AccessMethod::Scan(_)) {
            return StepKind::Scan(Arc::new(scan));
        }
        let vars: Vec<VarId> = pattern.terms.iter().flatten().copied().collect();
        let vars: Vec<VarId> = vars.into_iter().filter(|var| !self.fixed.has(*var)).collect();
        let all = vars.iter().copied().collect();
        self.hash(scan, &vars, at, &all)
    }

    fn hash(&mut self, scan: ScanStep, vars: &[VarId], at: &PipelineDraft<'_>, needed: &VarSet) -> StepKind {
        let (keys, outs): (Vec<VarId>, Vec<VarId>) = vars.iter().partition(|var| at.bound.has(**var));
        let outs: Vec<VarId> = outs.into_iter().filter(|var| needed.has(*var)).collect();
        let keep: VarSet = keys.iter().chain(&outs).copied().collect();
        let (id, (rows, origin)) = (self.step(), self.build_side(&scan));
        let cost = rows * BUILD_ROW;
        let step = Arc::new(Step { id, kind: StepKind::Scan(Arc::new(scan)), keep, rows, cost, origin });
        StepKind::Hash(Arc::new(HashStep { build: Pipeline { steps: vec![step], rows, cost }, keys, outs }))
    }

    /// The estimated cardinality of a hash join's build side, and its clause.
    fn build_side(&mut self, scan: &ScanStep) -> (f64, ClauseId) {
        match &scan.pattern {
            ScanPattern::Tuple(pattern) => (self.statistics.relation_rows(pattern.source), pattern.origin),
            ScanPattern::Data(pattern) if let ScanMethod::Log { rows, .. } = scan.method => {
                (rows, pattern.origin)
            }
            ScanPattern::Data(pattern) => {
                let fixed = |var: Option<VarId>| var.filter(|var| self.fixed.has(*var));
                let (e, v) = (fixed(pattern.e), fixed(pattern.v));
                let v = if matches!(pattern.a, AttributeTerm::Known(_)) { v } else { None };
                let rows = self.statistics.restricted(pattern.source, &pattern.a, e, v, scan.bounds);
                (rows.unwrap_or(0.0), pattern.origin)
            }
        }
    }

    /// The estimated seed count of a nested pipeline: the distinct values of `join`.
    fn seeds(&mut self, join: &[VarId], at: &PipelineDraft<'_>) -> Result<f64, Error> {
        let mut rows = at.rows * self.batches;
        if let [key] = join {
            for node in &at.done {
                rows = rows.min(self.statistics.values_of(node, *key)?);
            }
        }
        Ok(rows.max(1.0))
    }

    fn not(
        &mut self,
        not: &NotNode,
        at: &PipelineDraft<'_>,
        ignores_failures: bool,
    ) -> Result<StepKind, Error> {
        let join = self.bound_of(&not.join, at, false);
        if let Some(step) = self.extremum(&not.body, &join, at, false)? {
            return Ok(StepKind::Extremum(Arc::new(step)));
        }
        let seed = self.fresh();
        let body = self.seeded(&not.body, &join, seed, &VarSet::default(), at)?;
        Ok(StepKind::Not(Arc::new(NotStep { join, seed, body, ignores_failures })))
    }

    /// An extremum step for `nodes`, if their maximum or minimum solution decides the test.
    fn extremum(
        &mut self,
        nodes: &Conjunction,
        join: &[VarId],
        at: &PipelineDraft<'_>,
        wanted: bool,
    ) -> Result<Option<ExtremumStep>, Error> {
        let Some((nodes, test)) = Optimization::ExtremumTest.attempt(|| extremum(nodes, join, &self.fixed))
        else {
            return Ok(None);
        };
        let seed = self.fresh();
        let join: Vec<VarId> =
            join.iter().copied().filter(|var| test.outers().all(|it| it != *var)).collect();
        let body = self.seeded(&nodes, &join, seed, &test.inners().collect(), at)?;
        Ok(Some(ExtremumStep { join, seed, body, test, wanted }))
    }

    /// Plans `nodes` for the distinct values of `join`. Each solution carries its `seed` number and `out`.
    fn seeded(
        &mut self,
        nodes: &Conjunction,
        join: &[VarId],
        seed: VarId,
        out: &VarSet,
        at: &PipelineDraft<'_>,
    ) -> Result<Pipeline, Error> {
        let bound: VarSet = join.iter().copied().chain([seed]).collect();
        let mut out = out.clone();
        out.add(seed);
        let rows = self.seeds(join, at)?;
        self.body(nodes, bound, rows, &out)
    }

    /// A union, or a semi-join if no variable that the branches bind is needed later.
    fn or(&mut self, or: &OrNode, at: &PipelineDraft<'_>, needed: &VarSet) -> Result<StepKind, Error> {
        let bound = self.bound_of(&or.join, at, false);
        let free = |var: &VarId| !bound.contains(var) && !self.fixed.has(*var) && needed.has(*var);
        let outs: Vec<VarId> = or.join.iter().copied().filter(free).collect();
        if let ([branch], []) = (or.branches.as_slice(), outs.as_slice())
            && let Some(step) = self.extremum(branch, &bound, at, true)?
        {
            return Ok(StepKind::Extremum(Arc::new(step)));
        }
        let seed = self.fresh();
        let mut seeded: VarSet = bound.iter().copied().collect();
        let mut out: VarSet = outs.iter().copied().collect();
        out.add(seed);
        let unit = bound.is_empty();
        seeded.add(seed);
        let rows = if unit { 1.0 } else { self.seeds(&bound, at)? };
        let mut branches = Vec::with_capacity(or.branches.len());
        for branch in &or.branches {
            branches.push(match unit {
                true => self.pipeline(branch, Seeds { bound: seeded.clone(), rows, unit }, &out)?,
                false => self.body(branch, seeded.clone(), rows, &out)?,
            });
        }
        Ok(match outs.is_empty() {
            true => {
                let sure = or.branches.iter().flatten().all(is_plain);
                StepKind::Exists(Arc::new(ExistsStep { join: bound, seed, bodies: branches, sure }))
            }
            false => StepKind::Union(Arc::new(UnionStep { bound, outs, seed, branches, is_distinct: false })),
        })
    }

    fn rule(&mut self, rule: &RuleNode, at: &PipelineDraft<'_>) -> Result<StepKind, Error> {
        let is_bound = |var: &VarId| at.bound.has(*var) || self.fixed.has(*var);
        let bound: Vec<bool> = rule.args.iter().map(is_bound).collect();
        if self.dice.as_mut().is_none_or(|dice| dice.roll(2) == 0)
            && let Some(closure) = Optimization::TransitiveClosure
                .attempt(|| transitive_closure::recognise(&rule.program, &self.fixed))
        {
            return Ok(StepKind::Closure(Arc::new(self.closure(closure, &rule.args, &bound)?)));
        }
        let rewrites = self.dice.as_mut().is_none_or(|dice| dice.roll(2) == 0);
        let mut small = self.small_counters(rule);
        let calls = at.rows * self.batches;
        let forward = Optimization::DepthCounters
            .attempt(|| rewrites.then(|| self.counting_forward(rule, &bound, Some(&small), calls))?);
        let may_count = rewrites && forward.is_none() && Optimization::DepthCounters.is_enabled();
        let tentative = match may_count.then(|| self.counting_forward(rule, &bound, None, calls)).flatten() {
            Some(counting) => self.tail_plan(&counting, rule.goal, &bound)?,
            None => None,
        };
        // The added argument starts at a small literal.
        small.extend(forward.is_some().then_some(true));
        let plan = self.fixpoint(forward.as_ref().unwrap_or(&rule.program), rule.goal, &bound, &small)?;
        let (program, fallback) = match Optimization::DepthCounters.attempt(|| tentative) {
            Some(tentative) => (Arc::new(tentative), Some(plan)),
            None => (Arc::new(plan), None),
        };
        Ok(StepKind::Fixpoint(Arc::new(FixpointStep { program, fallback, args: rule.args.clone(), bound })))
    }

    fn closure(&mut self, closure: Closure, args: &[VarId], bound: &[bool]) -> Result<ClosureStep, Error> {
        let (first, second) = closure.ends;
        if let [Node::Data(pattern)] = closure.body.as_slice()
            && is_reference(pattern)
            && pattern.tx.is_none()
            && pattern.op.is_none()
        {
            let edge = Edge::Attribute(pattern.clone());
            if (pattern.e, pattern.v) == (Some(first), Some(second)) {
                return Ok(ClosureStep { from: args[0], to: args[1], bound: (bound[0], bound[1]), edge });
            }
            if (pattern.e, pattern.v) == (Some(second), Some(first)) {
                return Ok(ClosureStep { from: args[1], to: args[0], bound: (bound[1], bound[0]), edge });
            }
        }
        let out: VarSet = [first, second].into_iter().collect();
        let mut from = |end: VarId| -> Result<Pipeline, Error> {
            let seeds = Seeds::rows([end].into_iter().collect(), 10.0);
            self.pipeline(&closure.body, seeds, &out)
        };
        let (forward, backward) = (from(first)?, from(second)?);
        let whole = self.pipeline(&closure.body, Seeds::unit(), &out)?;
        let body = EdgeBody { ends: closure.ends, forward, backward, whole };
        let edge = Edge::Body(Box::new(body));
        Ok(ClosureStep { from: args[0], to: args[1], bound: (bound[0], bound[1]), edge })
    }
}

/// The variables needed at or after each position of the order, plus a final entry for the output.
fn needed(nodes: &[Node], picks: &[PricedPath], out: &VarSet) -> Vec<VarSet> {
    let mut sets = vec![out.clone()];
    for pick in picks.iter().rev() {
        let mut set = sets.last().expect("it starts with one").clone();
        set.join(&nodes[pick.node].vars());
        sets.push(set);
    }
    sets.reverse();
    sets
}

fn no_key() -> Error {
    Error::new(Code::Internal, "a lookup has no key")
}
