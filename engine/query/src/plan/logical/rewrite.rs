//! Rewrites the logical form into an equivalent one that gives the planner more to work with.
//!
//! Every rewrite preserves results and errors. In order: [`partitions`] filters the rows of a window, [`constants`] moves clauses with one solution to bind time,
//! [`searches`] defers reading strings, [`lists`] counts literal lists,
//! [`comparisons`] normalizes spellings, [`disjunctions`] factors patterns out of
//! an `or`, [`equality_joins`] turns equalities into joins, [`extremum`] isolates tests for a greater value,
//! [`composites`] finds the tuples that order a page, and [`implied_bounds`] adds the comparisons that other clauses
//! imply. Recursive rules are not rewritten, and after a window only equalities are.

mod comparisons;
mod composites;
mod constants;
mod disjunctions;
mod implied_bounds;
mod lists;
mod partitions;
mod searches;

use std::cell::Cell;

use annals_db::{Cardinality, Db, ValueType};
use annals_edn::{Node as Form, Span};

use super::computed::{Computed, SourceAttribute};
use super::point_query::is_point;
use super::{
    AttributeTerm, Call, CallArg, ClauseId, Conjunction, DataPattern, Fixed, LogicalPlan, MAX_WORK, Node,
    equality_joins, extremum,
};
use crate::functions::Function;
use crate::optimizations::{Optimization, Switches};
use crate::syntax::ast::Query;
use crate::values::variable::{VarId, VarSet};

/// Rewrites `logic`. With `optimistic`, rewrites may make assumptions about the arguments, which binding checks.
pub(super) fn rewrite(logic: &mut LogicalPlan, query: &Query, databases: &[Option<&Db>], optimistic: bool) {
    let obeys = |db: &Db| !db.view().history && db.is_older_than_constraints().is_ok_and(|older| !older);
    let constrained = databases.iter().map(|db| db.is_some_and(obeys)).collect();
    let histories = Vec::from_iter(databases.iter().map(|db| db.is_some_and(|db| db.view().history)));
    logic.reads_history = histories.contains(&true);
    // A point query has one plan whatever its constants are.
    let optimistic = optimistic && !is_point(logic);
    let fixed = logic.fixed.iter().map(|(var, _)| *var).collect();
    let (in_composites, bounds_budget) = (VarSet::default(), Cell::new(MAX_WORK));
    let mut rewriter =
        Rewriter { logic, query, constrained, histories, fixed, optimistic, in_composites, bounds_budget };
    rewriter.apply(Optimization::PartitionFilters, Rewriter::filter_partitions);
    rewriter.apply(Optimization::ConstantFolding, Rewriter::fold_constants);
    rewriter.apply(Optimization::SearchTexts, Rewriter::defer_texts);
    rewriter.apply(Optimization::LiteralLists, Rewriter::analyze_lists);
    rewriter.apply_to_each(Optimization::ComparisonSpellings, Rewriter::normalize_comparisons);
    rewriter.apply_to_each(Optimization::DisjunctionFactoring, Rewriter::factor_disjunctions);
    rewriter.apply(Optimization::EqualityJoins, Rewriter::join_equalities);
    rewriter.apply_to_each(Optimization::SortKeyHoisting, Rewriter::hoist_sort_keys);
    rewriter.apply_to_each(Optimization::TieBreaks, Rewriter::simplify_group_tests);
    rewriter.apply_to_each(Optimization::JoinPruning, |_, nodes, _| comparisons::prune_joins(nodes));
    rewriter.apply(Optimization::ExtremumIsolation, |it| {
        let outputs = it.logic.outputs(query).into_iter().collect();
        extremum::isolate(&mut it.logic.main, &outputs, &it.fixed);
    });
    // From here on, nodes are only appended, so their indexes remain valid.
    rewriter.apply(Optimization::CompositePages, |it| it.find_composites(databases));
    rewriter.apply_to_each(Optimization::ImpliedBounds, Rewriter::add_implied_bounds);
}

/// The state that the rewrites share.
struct Rewriter<'a> {
    logic: &'a mut LogicalPlan,
    query: &'a Query,
    /// by source: the visible facts obey the schema's cardinality and uniqueness constraints
    constrained: Vec<bool>,
    /// by source: it is a history view
    histories: Vec<bool>,
    /// the variables of `logic.fixed`
    fixed: VarSet,
    /// computed values and assumed types may be added
    optimistic: bool,
    /// the values that the index of a composite can bound
    in_composites: VarSet,
    /// the nodes that the search for implied bounds may still visit
    bounds_budget: Cell<usize>,
}

/// A rewrite of one conjunction. It also receives the patterns of that conjunction and of the enclosing ones.
type Pass<'a> = fn(&mut Rewriter<'a>, &mut Conjunction, &[DataPattern]);

impl<'a> Rewriter<'a> {
    /// Runs `rewrite`, unless it is turned off. It counts as applied if it changes anything.
    fn apply(&mut self, optimization: Optimization, rewrite: impl FnOnce(&mut Self)) {
        let printed = |logic: &LogicalPlan| Switches::current().map(|_| format!("{logic:?}"));
        if optimization.is_enabled() {
            let before = printed(self.logic);
            rewrite(self);
            if printed(self.logic) != before {
                optimization.count();
            }
        }
    }

    fn apply_to_each(&mut self, optimization: Optimization, pass: Pass<'a>) {
        self.apply(optimization, |rewriter| rewriter.each_conjunction(pass));
    }

    /// Applies `pass` to the main conjunction and to those inside `not` and `or`, outermost first.
    fn each_conjunction(&mut self, pass: Pass<'a>) {
        let mut main = std::mem::take(&mut self.logic.main);
        self.descend(&mut main, &mut Vec::new(), pass);
        self.logic.main = main;
    }

    fn descend(&mut self, nodes: &mut Conjunction, scope: &mut Vec<DataPattern>, pass: Pass<'a>) {
        if nodes.iter().all(|node| matches!(node, Node::Data(_))) {
            return;
        }
        let outer = scope.len();
        scope.extend(patterns(nodes).cloned());
        pass(self, nodes, scope);
        for node in nodes {
            match node {
                Node::Not(not) => self.descend(&mut not.body, scope, pass),
                Node::Or(or) => or.branches.iter_mut().for_each(|branch| self.descend(branch, scope, pass)),
                _ => {}
            }
        }
        scope.truncate(outer);
    }

    /// Turns equalities into joins, and folds the patterns that thereby get a constant.
    fn join_equalities(&mut self) {
        let before = self.logic.fixed.len();
        equality_joins::join(self.logic);
        self.fixed.extend(self.logic.fixed[before..].iter().map(|(var, _)| *var));
        if self.logic.fixed.len() > before && !is_point(self.logic) {
            self.apply(Optimization::ConstantFolding, Rewriter::fold_constants);
        }
    }

    fn fresh(&mut self) -> VarId {
        self.logic.width += 1;
        VarId(self.logic.width as u32 - 1)
    }

    /// Makes `var` a fixed variable with a computed value.
    fn fix(&mut self, var: VarId, value: Computed) {
        self.logic.fixed.push((var, Fixed::Computed(self.logic.computed.len())));
        self.logic.computed.push(value);
        self.fixed.add(var);
    }

    /// A new fixed variable for `value`.
    fn computed(&mut self, value: Computed) -> VarId {
        let var = self.fresh();
        self.fix(var, value);
        var
    }

    /// The form of `var`, if it is a constant of the query.
    fn literal(&self, var: VarId) -> Option<&Form> {
        self.logic.fixed.iter().find_map(|(fixed, from)| match from {
            Fixed::Const(id) if *fixed == var => Some(&self.query.constant(*id).node),
            _ => None,
        })
    }

    /// The attribute of `pattern`, if its constraints hold and the pattern ignores transactions.
    fn constrained_attribute(&self, pattern: &DataPattern) -> Option<SourceAttribute> {
        let AttributeTerm::Known(attribute) = &pattern.a else { return None };
        let holds = self.constrained.get(usize::from(pattern.source.0)) == Some(&true);
        (holds && pattern.tx.is_none() && pattern.op.is_none())
            .then(|| SourceAttribute { source: pattern.source, attribute: attribute.clone() })
    }

    /// True if both patterns read the same cardinality-one attribute.
    fn same_single_attribute(&self, x: &DataPattern, y: &DataPattern) -> bool {
        let (AttributeTerm::Known(a), AttributeTerm::Known(b)) = (&x.a, &y.a) else { return false };
        // Undeclared attributes share one id.
        (x.source, a.id) == (y.source, b.id)
            && a.ident == b.ident
            && a.cardinality == Cardinality::One
            && [x, y].into_iter().all(|pattern| self.constrained_attribute(pattern).is_some())
    }

    /// True if both patterns match the same datom: the only value of one attribute of one entity.
    fn same_datom(&self, x: &DataPattern, y: &DataPattern) -> bool {
        x.e.is_some() && x.e == y.e && self.same_single_attribute(x, y)
    }
}

/// The database patterns among `nodes`.
fn patterns(nodes: &[Node]) -> impl Iterator<Item = &DataPattern> {
    nodes.iter().filter_map(|node| match node {
        Node::Data(pattern) => Some(pattern),
        _ => None,
    })
}

/// The declared type of a pattern's values.
fn value_type(pattern: &DataPattern) -> Option<ValueType> {
    match &pattern.a {
        AttributeTerm::Known(attribute) => attribute.value_type,
        _ => None,
    }
}

/// The value variable of a pattern whose attribute is in AVET.
fn indexed_value(pattern: &DataPattern) -> Option<VarId> {
    pattern.v.filter(|_| matches!(&pattern.a, AttributeTerm::Known(attribute) if attribute.kept_in_avet()))
}

/// The type that the patterns of `scope` give `var`.
fn type_of(var: VarId, scope: &[DataPattern]) -> Option<ValueType> {
    scope.iter().find_map(|pattern| match pattern.e == Some(var) {
        true => Some(ValueType::Ref),
        false => value_type(pattern).filter(|_| pattern.v == Some(var)),
    })
}

/// The arguments of a call on two variables.
fn pair(call: &Call) -> Option<(VarId, VarId)> {
    match call.args.as_slice() {
        [CallArg::Var(x), CallArg::Var(y)] => Some((*x, *y)),
        _ => None,
    }
}

/// A comparison or an equality of `x` and `y`.
fn test(function: Function, x: VarId, y: VarId, origin: ClauseId) -> Node {
    let args = vec![CallArg::Var(x), CallArg::Var(y)];
    Node::Filter(added_call(function, args, origin))
}

/// A call that a rewrite adds. It never reports an error, so it needs no number or position.
fn added_call(function: Function, args: Vec<CallArg>, origin: ClauseId) -> Call {
    Call {
        function,
        args,
        is_sort_key: false,
        listed_rows: None,
        defers_text: false,
        number: 0,
        at: Span::NONE,
        origin,
    }
}

/// Every variable of `nodes`.
fn variables<'n>(nodes: impl IntoIterator<Item = &'n Node>) -> VarSet {
    let mut vars = VarSet::default();
    nodes.into_iter().for_each(|node| vars.join(&node.vars()));
    vars
}
