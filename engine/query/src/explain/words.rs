//! Descriptions of plan steps: variable names, the data that is read and the variables that are bound.

use std::cell::RefCell;
use std::ops::Bound;

use annals_db::Index;
use annals_edn::counted;
use rustc_hash::{FxHashMap, FxHashSet};

use crate::plan::logical::TableDelta;
use crate::plan::logical::computed::{Computed, Side};
use crate::plan::logical::{AttributeTerm, Call, CallArg, DataPattern, Fixed, LogicalPlan};
use crate::plan::steps::{
    BindStep, Condition, ConditionStep, ExtremumStep, LookupBy, ScanMethod, ScanPattern, ScanStep, Step,
    StepKind,
};
use crate::syntax::ast::Query;
use crate::syntax::clause_text::{constant, joined};
use crate::values::variable::{VarId, VarSet};

/// The display names of variables.
///
/// A constant is shown as its value. A variable of a rule that is inlined several times gets one name per instance:
/// `?x`, `?x%2`.
pub(crate) struct VariableNames<'a> {
    query: &'a Query,
    logic: &'a LogicalPlan,
    fixed: FxHashMap<VarId, Fixed>,
    given: RefCell<GivenNames>,
}

/// The names assigned so far.
#[derive(Default)]
struct GivenNames {
    known: FxHashMap<VarId, String>,
    taken: FxHashSet<String>,
    /// by original name: the last suffix tried
    next: FxHashMap<String, usize>,
}

impl<'a> VariableNames<'a> {
    /// Creates the names for one query. Its own variables are named first, so they take precedence.
    pub(crate) fn new(query: &'a Query, logic: &'a LogicalPlan) -> VariableNames<'a> {
        let fixed = logic.fixed.iter().copied().collect();
        let names = VariableNames { query, logic, fixed, given: RefCell::default() };
        let own = logic.nodes().flat_map(|node| node.vars().iter().collect::<Vec<_>>());
        for var in query.basis().into_iter().chain(own) {
            if (var.0 as usize) < query.vars.len() {
                names.of(var);
            }
        }
        names
    }

    /// The name of a variable, or the constant that it stands for.
    pub(crate) fn of(&self, var: VarId) -> String {
        match self.fixed.get(&var) {
            Some(Fixed::Const(id)) => return constant(self.query.constant(*id)),
            Some(Fixed::Typed(given, _) | Fixed::Identifier(given, _)) => return self.of(*given),
            Some(Fixed::Resolved(given, _) | Fixed::Members(given)) => return self.of(*given),
            Some(Fixed::Computed(at)) => match &self.logic.computed[*at] {
                Computed::Operand(_, given) | Computed::Entities { idents: given, .. } => {
                    return self.of(*given);
                }
                Computed::Prefix(of, values) => {
                    return format!("{} under {}", of.attribute.ident, self.list(values));
                }
                Computed::Literal(value) => return annals_db::form::form(value).to_string(),
                Computed::Head(tuple) => return format!("(first {})", self.of(*tuple)),
                Computed::Weakest(Side::Upper, limits) | Computed::Tightest(Side::Lower, limits) => {
                    return format!("(max {})", self.all(limits.iter().copied()).join(" "));
                }
                Computed::Weakest(_, limits) | Computed::Tightest(_, limits) => {
                    return format!("(min {})", self.all(limits.iter().copied()).join(" "));
                }
                _ => {}
            },
            _ => {}
        }
        let mut given = self.given.borrow_mut();
        let GivenNames { known, taken, next } = &mut *given;
        if let Some(name) = known.get(&var) {
            return name.clone();
        }
        let written = self.logic.names.get(&var).copied().unwrap_or(var);
        let base = match self.query.vars.get(written.0 as usize) {
            Some(known) => known.label().to_owned(),
            None => format!("?{}", var.0),
        };
        let number = next.entry(base.clone()).or_insert(1);
        let mut name = base.clone();
        while taken.contains(&name) {
            *number += 1;
            name = format!("{base}%{number}");
        }
        taken.insert(name.clone());
        known.insert(var, name.clone());
        name
    }

    pub(crate) fn all(&self, vars: impl IntoIterator<Item = VarId>) -> Vec<String> {
        vars.into_iter().map(|var| self.of(var)).collect()
    }

    fn list(&self, vars: &[VarId]) -> String {
        format!("[{}]", joined(vars.iter().map(|var| self.of(*var))))
    }

    fn term(&self, term: Option<VarId>) -> String {
        term.map_or_else(|| "_".to_owned(), |var| self.of(var))
    }

    fn is_fixed(&self, var: VarId) -> bool {
        self.fixed.contains_key(&var)
    }

    fn bind(&self, bind: &BindStep) -> String {
        let bound = self.list(&Vec::from_iter(bind.binding.vars()));
        if let Some(entity) = bind.call.deferred_text() {
            return format!("read the text {bound} of the match {}", self.of(entity));
        }
        let verb = match (bind.call.search(), bind.by_entity) {
            (Some(_), true) => "search by entity",
            (Some(_), false) => "search",
            (None, _) => "bind",
        };
        format!("{verb} {bound} from {}", self.call(&bind.call))
    }

    /// Describes `step`.
    pub(crate) fn step(&self, step: &Step) -> String {
        match &step.kind {
            StepKind::Scan(scan) => self.scan(scan),
            StepKind::Lookup(lookup) => {
                let by = match lookup.by {
                    LookupBy::Entity => "entity",
                    LookupBy::Value => "value",
                    LookupBy::Attribute => "attribute",
                    LookupBy::Transaction => "transaction",
                };
                format!("look up by {by} {}", self.pattern(&lookup.pattern))
            }
            StepKind::Intersect(edges) => {
                let sides = joined(edges.sides.iter().map(|side| self.pattern(&side.pattern)));
                format!("{} {sides}", if edges.sides.len() == 1 { "test edge" } else { "intersect" })
            }
            StepKind::Range(range) => {
                format!("range join {} {}", self.pattern(&range.pattern), self.bounds(range.bounds))
            }
            StepKind::Rows(rows) => format!("join input {}", rows.input + 1),
            StepKind::Hash(hash) => match hash.keys.is_empty() {
                true => "hash join without keys (cross product)".to_owned(),
                false => format!("hash join on {}", self.list(&hash.keys)),
            },
            StepKind::Conditions(step) => self.conditions(step),
            StepKind::Same(x, y) => format!("same {} {}", self.of(*x), self.of(*y)),
            StepKind::Filter(call) => format!("filter {}", self.call(call)),
            StepKind::Bind(bind) => self.bind(bind),
            StepKind::Distinct { vars, .. } => format!("distinct {}", self.list(vars)),
            StepKind::Sort(key) => format!("sort by {}", self.of(*key)),
            StepKind::Order(page) => {
                let descending = if page.descending { " descending" } else { "" };
                format!("order by {}{descending}, keep the first {}", self.of(page.key), page.most)
            }
            StepKind::Not(not) => format!("not, on {}", self.list(&not.join)),
            StepKind::Extremum(extremum) => self.extremum(kind(&step.kind), extremum),
            StepKind::Exists(exists) => format!("exists, on {}", self.list(&exists.join)),
            StepKind::Union(union) => {
                format!("or, from {} to {}", self.list(&union.bound), self.list(&union.outs))
            }
            StepKind::Optional(body, _) => {
                format!("optional, from {} to {}", self.list(&body.bound), self.list(&body.outs))
            }
            StepKind::Window(step) => {
                format!("window to {}, on {}", self.of(step.result), self.list(&step.rows))
            }
            StepKind::Fixpoint(fix) => {
                format!(
                    "fixpoint of {} for {}",
                    counted(fix.program.rules.len(), "rule"),
                    self.list(&fix.args)
                )
            }
            StepKind::Closure(closure) => {
                format!("closure from {} to {}", self.of(closure.from), self.of(closure.to))
            }
            StepKind::Table(table) => {
                let part = match table.part {
                    TableDelta::Old => "older rows",
                    TableDelta::Delta => "newest rows",
                    TableDelta::Whole => "all rows",
                };
                format!("{part} of table {} {}", table.table, self.list(&table.args))
            }
        }
    }

    fn conditions(&self, ConditionStep { join, conditions, .. }: &ConditionStep) -> String {
        let text =
            |sign: &str, pair: &Condition| format!("{} {sign} {}", self.of(pair.inner), self.of(pair.outer));
        let mut parts = self.all(join.keys.iter().copied());
        parts.extend(conditions.equal.iter().map(|pair| text("=", pair)));
        parts.extend(conditions.at_most.iter().map(|pair| text("<=", pair)));
        parts.extend(conditions.at_least.iter().map(|pair| text(">=", pair)));
        format!("condition join on {}", parts.join(" and "))
    }

    fn scan(&self, scan: &ScanStep) -> String {
        match &scan.pattern {
            ScanPattern::Data(pattern) => {
                let backward = if scan.page.is_some_and(|page| page.descending) { " backward" } else { "" };
                format!("scan {}{backward} {}", index(scan), self.pattern(pattern))
            }
            ScanPattern::Tuple(pattern) => {
                format!("scan relation [{}]", joined(pattern.terms.iter().map(|term| self.term(*term))))
            }
        }
    }

    fn pattern(&self, pattern: &DataPattern) -> String {
        let a = match &pattern.a {
            AttributeTerm::Known(attribute) => attribute.ident.to_string(),
            AttributeTerm::Var(var) => self.of(*var),
            AttributeTerm::Blank => "_".to_owned(),
        };
        let mut terms = vec![self.term(pattern.e), a, self.term(pattern.v)];
        if pattern.tx.is_some() || pattern.op.is_some() {
            terms.extend([self.term(pattern.tx), self.term(pattern.op)]);
        }
        format!("[{}]", terms.join(" "))
    }

    fn call(&self, call: &Call) -> String {
        let args = call.args.iter().map(|arg| match arg {
            CallArg::Var(var) => self.of(*var),
            CallArg::Source(source) => match self.query.sources.get(usize::from(source.0)) {
                Some(source) => source.name.as_str().to_owned(),
                None => "$".to_owned(),
            },
            CallArg::Form(_) => "query".to_owned(),
        });
        format!("({})", joined(std::iter::once(call.function.name().to_owned()).chain(args)))
    }

    /// The index and range that a database scan reads.
    pub(crate) fn range(&self, scan: &ScanStep) -> Option<(&'static str, String)> {
        let ScanPattern::Data(pattern) = &scan.pattern else { return None };
        let fixed = |var: Option<VarId>| var.filter(|var| self.is_fixed(*var)).map(|var| self.of(var));
        let a = match &pattern.a {
            AttributeTerm::Known(attribute) => attribute.ident.to_string(),
            AttributeTerm::Var(var) if self.is_fixed(*var) => self.of(*var),
            _ => "every attribute".to_owned(),
        };
        let by_value = matches!(&pattern.a, AttributeTerm::Known(attribute) if attribute.kept_in_avet());
        let of = match (fixed(pattern.e), fixed(pattern.v)) {
            (Some(e), Some(v)) => format!("{a} of {e}, filtered by value {v}"),
            (Some(e), None) => format!("{a} of {e}"),
            (None, Some(v)) if by_value => format!("{a} = {v}"),
            (None, Some(v)) => format!("all of {a}, filtered by value {v}"),
            (None, None) => self.bounded(&a, scan),
        };
        let of = match scan.method {
            ScanMethod::Log { bounds, .. } => match (fixed(pattern.tx), self.bounds(bounds)) {
                (Some(tx), _) => format!("{of}, in transaction {tx}"),
                (None, bounds) if bounds.is_empty() => of,
                (None, bounds) => format!("{of}, in transactions {bounds}"),
            },
            _ => of,
        };
        Some((index(scan), of))
    }

    fn bounded(&self, a: &str, scan: &ScanStep) -> String {
        let bounds = self.bounds(scan.bounds);
        if let Some((_, prefix)) = scan.page.and_then(|page| page.composite) {
            return format!("{}, by {a} {bounds}", self.of(prefix)).trim_end().to_owned();
        }
        match scan.index == Index::Avet && !bounds.is_empty() {
            true => format!("{a} {bounds}"),
            false => format!("all of {a}"),
        }
    }

    fn bounds(&self, (low, high): (Bound<VarId>, Bound<VarId>)) -> String {
        let side = |bound: Bound<VarId>, sign: char| match bound {
            Bound::Included(var) => Some(format!("{sign}= {}", self.of(var))),
            Bound::Excluded(var) => Some(format!("{sign} {}", self.of(var))),
            Bound::Unbounded => None,
        };
        side(low, '>').into_iter().chain(side(high, '<')).collect::<Vec<_>>().join(" and ")
    }

    fn extremum(&self, keeps: &str, ExtremumStep { test, join, .. }: &ExtremumStep) -> String {
        let most = if test.is_least() { "least" } else { "greatest" };
        let (inner, outer, join) = (self.of(test.inner), self.of(test.outer), self.list(join));
        let except = test.except.map(|(x, y)| format!(", where {} is not {}", self.of(x), self.of(y)));
        format!(
            "{keeps}, on {join}, by the {most} {inner} compared with {outer}{}",
            except.unwrap_or_default()
        )
    }

    /// The join keys of a step.
    pub(crate) fn keys(&self, step: &Step) -> Vec<String> {
        match &step.kind {
            StepKind::Lookup(lookup) => self.all([lookup.key]),
            StepKind::Intersect(edges) => self.all(edges.sides.iter().map(|side| side.key)),
            StepKind::Hash(hash) => self.all(hash.keys.iter().copied()),
            StepKind::Conditions(step) => {
                self.all(step.join.keys.iter().copied().chain(step.conditions.iter().map(|pair| pair.outer)))
            }
            StepKind::Not(not) => self.all(not.join.iter().copied()),
            StepKind::Extremum(step) => self.all(step.join.iter().copied().chain(step.test.outers())),
            StepKind::Exists(exists) => self.all(exists.join.iter().copied()),
            StepKind::Union(union) | StepKind::Optional(union, _) => self.all(union.bound.iter().copied()),
            StepKind::Window(step) => self.all(step.window.partition.iter().copied()),
            StepKind::Table(table) => self.all(table.keys.iter().copied()),
            StepKind::Distinct { vars, .. } => self.all(vars.iter().copied()),
            StepKind::Fixpoint(fix) => {
                let bound = fix.args.iter().zip(&fix.bound).filter(|(_, bound)| **bound);
                self.all(bound.map(|(var, _)| *var))
            }
            StepKind::Closure(closure) => {
                let ends = [(closure.from, closure.bound.0), (closure.to, closure.bound.1)];
                self.all(ends.into_iter().filter(|(_, bound)| *bound).map(|(var, _)| var))
            }
            _ => Vec::new(),
        }
    }

    /// The variables that a step newly binds and keeps. Adds all of its variables to `bound`.
    pub(crate) fn binds(&self, step: &Step, bound: &mut VarSet) -> Vec<String> {
        let vars: VarSet = vars(&step.kind).into_iter().filter(|var| !self.is_fixed(*var)).collect();
        let new = vars.without(bound);
        bound.join(&vars);
        self.all(new.iter().filter(|var| step.keep.has(*var)))
    }
}

/// Every variable that a step reads or binds.
fn vars(kind: &StepKind) -> Vec<VarId> {
    match kind {
        StepKind::Scan(scan) => match &scan.pattern {
            ScanPattern::Data(pattern) => pattern.vars().collect(),
            ScanPattern::Tuple(pattern) => pattern.terms.iter().flatten().copied().collect(),
        },
        StepKind::Lookup(lookup) => lookup.pattern.vars().collect(),
        StepKind::Intersect(edges) => vec![edges.var],
        StepKind::Range(range) => range.pattern.vars().collect(),
        StepKind::Rows(rows) => rows.slots.iter().flatten().copied().collect(),
        StepKind::Hash(hash) => hash.keys.iter().chain(&hash.outs).copied().collect(),
        StepKind::Conditions(step) => step.join.outs.clone(),
        StepKind::Same(x, y) => vec![*x, *y],
        StepKind::Bind(bind) => bind.binding.vars().collect(),
        StepKind::Union(union) | StepKind::Optional(union, _) => union.outs.clone(),
        StepKind::Window(step) => vec![step.result],
        StepKind::Fixpoint(fix) => fix.args.clone(),
        StepKind::Closure(closure) => vec![closure.from, closure.to],
        StepKind::Table(table) => table.args.clone(),
        StepKind::Filter(_) | StepKind::Distinct { .. } | StepKind::Sort(_) | StepKind::Order(_) => {
            Vec::new()
        }
        StepKind::Not(_) | StepKind::Exists(_) | StepKind::Extremum(_) => Vec::new(),
    }
}

fn index(scan: &ScanStep) -> &'static str {
    match scan.index {
        _ if matches!(scan.method, ScanMethod::Log { .. }) => "log",
        Index::Eavt => "eavt",
        Index::Aevt => "aevt",
        Index::Avet => "avet",
    }
}

/// The kind of a step, one word.
pub(crate) fn kind(kind: &StepKind) -> &'static str {
    match kind {
        StepKind::Scan(_) => "scan",
        StepKind::Lookup(_) => "look-up",
        StepKind::Intersect(_) => "intersect",
        StepKind::Range(_) => "range-join",
        StepKind::Rows(_) => "input",
        StepKind::Hash(_) => "hash-join",
        StepKind::Conditions(_) => "condition-join",
        StepKind::Same(..) => "same",
        StepKind::Filter(_) => "filter",
        StepKind::Bind(bind) if bind.call.search().is_some() => "search",
        StepKind::Bind(..) => "function",
        StepKind::Distinct { .. } => "distinct",
        StepKind::Sort(_) => "sort-by-entity",
        StepKind::Order(_) => "order",
        StepKind::Not(_) => "not",
        StepKind::Exists(_) => "exists",
        StepKind::Extremum(step) => {
            if step.wanted {
                "exists"
            } else {
                "not"
            }
        }
        StepKind::Union(_) => "or",
        StepKind::Optional(..) => "optional",
        StepKind::Window(_) => "window",
        StepKind::Fixpoint(_) => "fixpoint",
        StepKind::Closure(_) => "closure",
        StepKind::Table(_) => "table",
    }
}
