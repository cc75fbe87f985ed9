//! Adds the comparisons that other clauses imply for an indexed value, so that its scan can be bounded.
//!
//! `(or [(< ?t ?ct)] (and [(= ?t ?ct)] [(< ?n ?cn)]))` implies `(<= ?t ?ct)`, and so does a comparison of `(tuple ?t
//! ?n)` with a cursor. Of several bounds on one side, the tightest is added last, which is the one that a scan uses.
//! The original clauses remain. An added comparison rejects only rows that they would reject whatever value a failed
//! call had returned.

use std::ops::Range;

use annals_db::{CompactSort, ValueType};
use annals_edn::{Node as Form, Symbol};

use super::{Rewriter, added_call, indexed_value, pair, patterns, test, type_of, value_type};
use crate::functions::{Comparison, Function};
use crate::plan::logical::computed::{Computed, Side};
use crate::plan::logical::{Call, CallArg, ClauseId, Conjunction, DataPattern, Node, OrNode};
use crate::syntax::ast::Binding;
use crate::values::variable::{VarId, VarSet};

/// The maximum number of arguments in one tree of boolean functions. Calls can share arguments, or form a cycle.
const MAX_ARGUMENTS: usize = 256;
/// Further bounds are dropped. Omitting an implied bound is always correct.
const MAX_BOUNDS: usize = 256;

/// A bound that holds in every solution.
#[derive(Clone, Debug)]
struct ImpliedBound {
    var: VarId,
    side: Side,
    strict: bool,
    limit: Limit,
    basis: Basis,
}

/// The value that a variable is bounded by.
#[derive(Clone, Debug, PartialEq)]
enum Limit {
    Var(VarId),
    /// the first slot of a fixed tuple, and the type that it must have
    Head(VarId, Option<ValueType>),
    /// the instant at a fixed number of milliseconds
    Instant(VarId),
    /// the weakest of fixed limits, none of which is NaN
    Weakest(Vec<Limit>),
}

/// What a bound follows from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Basis {
    /// a predicate of the conjunction, which the planner already sees
    Predicate,
    Equality,
    Inference,
}

impl Rewriter<'_> {
    /// Appends the implied bounds on the indexed values of `nodes`.
    pub(super) fn add_implied_bounds(&mut self, nodes: &mut Conjunction, scope: &[DataPattern]) {
        let mut indexed: VarSet = patterns(nodes).filter_map(indexed_value).collect();
        indexed.extend(patterns(nodes).filter_map(|at| at.v).filter(|v| self.in_composites.has(*v)));
        let indexed = indexed.without(&self.fixed);
        if indexed.is_empty() {
            return;
        }
        let mut bounds = Analysis { rewriter: self, scope, nodes }.conjunction();
        bounds.retain(|bound| {
            indexed.has(bound.var)
                && bound.limit != Limit::Var(bound.var)
                && (self.optimistic || matches!(bound.limit, Limit::Var(_)))
        });
        let (mut fixed, by_row): (Vec<_>, Vec<_>) =
            bounds.into_iter().partition(|at| self.is_fixed(&at.limit));
        for bound in by_row.iter().filter(|bound| bound.basis == Basis::Inference) {
            let limit = self.limit(bound.side, &bound.limit);
            nodes.push(bound.predicate(bound.strict, limit));
        }
        fixed.compact().sort_by_key(|bound| (bound.var, bound.side == Side::Upper));
        for same_side in fixed.chunk_by(|x, y| (x.var, x.side) == (y.var, y.side)) {
            nodes.extend(self.tightest(same_side));
        }
    }

    /// One predicate for the fixed `bounds` on one side of a variable, unless the conjunction already has it.
    fn tightest(&mut self, bounds: &[ImpliedBound]) -> Option<Node> {
        let first = bounds.first()?;
        let is_single = !self.optimistic || bounds.iter().all(|bound| bound.limit == first.limit);
        if is_single && bounds.iter().any(|bound| bound.basis == Basis::Predicate) {
            return None;
        }
        if is_single {
            return Some(first.predicate(first.strict, self.limit(first.side, &first.limit)));
        }
        let limits = bounds.iter().map(|bound| self.limit(bound.side, &bound.limit)).collect();
        let limit = self.computed(Computed::Tightest(first.side, limits));
        Some(first.predicate(bounds.iter().all(|bound| bound.strict), limit))
    }

    /// A variable that holds `limit`.
    fn limit(&mut self, side: Side, limit: &Limit) -> VarId {
        match limit {
            Limit::Var(var) => *var,
            Limit::Head(tuple, ty) => {
                let head = self.computed(Computed::Head(*tuple));
                self.logic.assumed_types.extend(ty.map(|ty| (head, ty)));
                head
            }
            Limit::Instant(millis) => {
                let function = Function::resolve(&Symbol::new("java.util.Date."), 1).expect("it is built in");
                self.computed(Computed::Call(added_call(
                    function,
                    vec![CallArg::Var(*millis)],
                    ClauseId::NONE,
                )))
            }
            Limit::Weakest(limits) => {
                let limits = limits.iter().map(|limit| self.limit(side, limit)).collect();
                self.computed(Computed::Weakest(side, limits))
            }
        }
    }

    fn is_fixed(&self, limit: &Limit) -> bool {
        !matches!(limit, Limit::Var(var) if !self.fixed.has(*var))
    }
}

impl ImpliedBound {
    fn new(var: VarId, comparison: Comparison, limit: Limit, basis: Basis) -> ImpliedBound {
        let strict = matches!(comparison, Comparison::Less | Comparison::Greater);
        ImpliedBound { var, side: side(comparison), strict, limit, basis }
    }

    fn predicate(&self, strict: bool, limit: VarId) -> Node {
        let upper = if strict { Comparison::Less } else { Comparison::LessOrEqual };
        let comparison = if self.side == Side::Upper { upper } else { upper.flipped() };
        test(Function::Compare(comparison), self.var, limit, ClauseId::NONE)
    }
}

/// Derives the bounds that one conjunction implies.
#[derive(Clone, Copy)]
struct Analysis<'r, 'a> {
    rewriter: &'r Rewriter<'a>,
    /// the patterns of the conjunction that receives the bounds, and of the enclosing ones
    scope: &'r [DataPattern],
    nodes: &'r [Node],
}

impl<'r> Analysis<'r, '_> {
    fn conjunction(self) -> Vec<ImpliedBound> {
        let mut bounds = Vec::new();
        for node in self.nodes {
            if bounds.len() > MAX_BOUNDS || !self.afford_lookup() {
                break;
            }
            match node {
                Node::Filter(call) => bounds.extend(self.holding(call, 0)),
                Node::Same(x, y) if self.is_never_nan(*x) => bounds.extend(equal(*x, *y)),
                Node::Not(not) => bounds.extend(self.refuted(&not.body)),
                Node::Or(or) => bounds.extend(self.disjunction(or)),
                _ => {}
            }
        }
        bounds
    }

    fn disjunction(self, or: &'r OrNode) -> Vec<ImpliedBound> {
        let is_visible = |bound: &ImpliedBound| match bound.limit {
            Limit::Var(var) => self.rewriter.fixed.has(var) || or.join.contains(&var),
            _ => true,
        };
        let branch = |nodes: &'r Conjunction| {
            let mut bounds = Analysis { nodes, ..self }.conjunction();
            patterns(nodes).for_each(|pattern| self.add_aliases(pattern, &mut bounds));
            bounds.retain(is_visible);
            bounds
        };
        self.common(&or.branches.iter().map(branch).collect::<Vec<_>>())
    }

    /// Carries what a branch says about the value of `pattern` over to the outer variables for the same datom.
    fn add_aliases(self, pattern: &DataPattern, bounds: &mut Vec<ImpliedBound>) {
        use ValueType::{Instant, Long, String, Uuid};
        let Some(value) = pattern.v else { return };
        let outer = self.scope.iter().filter(|outer| self.rewriter.same_datom(outer, pattern));
        for var in outer.filter_map(|outer| outer.v).filter(|var| *var != value) {
            // A constant of another type may be an identifier.
            if matches!(value_type(pattern), Some(Instant | Long | String | Uuid)) {
                bounds.extend(equal(var, value));
            }
            if !self.rewriter.fixed.has(value) {
                let own = bounds.iter().filter(|bound| bound.var == value);
                let aliased: Vec<_> = own.map(|bound| ImpliedBound { var, ..bound.clone() }).collect();
                bounds.extend(aliased);
            }
            bounds.truncate(MAX_BOUNDS);
        }
    }

    /// The bounds that hold if those of any one of the `alternatives` do. A list of equalities gives none.
    fn common(self, alternatives: &[Vec<ImpliedBound>]) -> Vec<ImpliedBound> {
        let mut common: Vec<ImpliedBound> = Vec::new();
        for first in alternatives.first().into_iter().flatten() {
            let in_each = |suits: &dyn Fn(&Limit) -> bool| -> Option<Vec<&ImpliedBound>> {
                let is_it =
                    |at: &&ImpliedBound| (at.var, at.side) == (first.var, first.side) && suits(&at.limit);
                alternatives.iter().map(|bounds| bounds.iter().find(is_it)).collect()
            };
            let found = in_each(&|limit| *limit == first.limit);
            let Some(found) = found.or_else(|| in_each(&|limit| self.rewriter.is_fixed(limit))) else {
                continue;
            };
            let limit = match found.iter().all(|bound| bound.limit == found[0].limit) {
                true => found[0].limit.clone(),
                false => Limit::Weakest(found.iter().map(|bound| bound.limit.clone()).collect()),
            };
            let is_new =
                !common.iter().any(|at| (at.var, at.side, &at.limit) == (first.var, first.side, &limit));
            if is_new && found.iter().any(|bound| bound.basis != Basis::Equality) {
                let strict = found.iter().all(|bound| bound.strict);
                common.push(ImpliedBound { strict, limit, basis: Basis::Inference, ..first.clone() });
            }
        }
        common
    }

    /// The bounds that follow if `call` returns a truthy value.
    fn holding(self, call: &Call, depth: usize) -> Vec<ImpliedBound> {
        let args: Vec<VarId> = call.vars().collect();
        let truthy =
            |var: &VarId| self.definition(*var).map_or(Vec::new(), |call| self.holding(call, depth + 1));
        // The outermost call checks all below it.
        let is_sound = || depth > 0 || self.arguments_cannot_fail(call, &mut (0..MAX_ARGUMENTS));
        match (call.function, call.function.name(), args.as_slice()) {
            _ if args.len() != call.args.len() => Vec::new(),
            (Function::Compare(comparison), _, [x, y]) => {
                let basis = if depth == 0 { Basis::Predicate } else { Basis::Inference };
                let mut bounds = Vec::new();
                for (x, comparison, y) in [(*x, comparison, *y), (*y, comparison.flipped(), *x)] {
                    bounds.push(ImpliedBound::new(x, comparison, Limit::Var(y), basis));
                    bounds.extend(self.of_tuple(x, comparison, y));
                    bounds.extend(self.of_millis(x, comparison, y));
                    if self.definition(x).is_some() && matches!(self.rewriter.literal(y), Some(Form::Long(0)))
                    {
                        bounds.extend(self.of_sign(x, comparison));
                    }
                }
                bounds
            }
            (Function::Equal, _, [x, y]) => equal(*x, *y),
            (_, "neg?", [sign]) => self.of_sign(*sign, Comparison::Less),
            (_, "pos?", [sign]) => self.of_sign(*sign, Comparison::Greater),
            (_, "and" | "true?" | "identity", _) if is_sound() => args.iter().flat_map(truthy).collect(),
            (_, "or", _) if is_sound() => self.common(&args.iter().map(truthy).collect::<Vec<_>>()),
            _ => Vec::new(),
        }
    }

    /// The bounds that follow if `body` has no solution.
    fn refuted(self, body: &[Node]) -> Vec<ImpliedBound> {
        match body {
            [Node::Or(or)] => or.branches.iter().flat_map(|branch| self.refuted(branch)).collect(),
            [Node::Filter(call @ Call { function: Function::Compare(comparison), .. })] => {
                let opposite = match comparison {
                    Comparison::Less => Comparison::GreaterOrEqual,
                    Comparison::LessOrEqual => Comparison::Greater,
                    Comparison::Greater => Comparison::LessOrEqual,
                    Comparison::GreaterOrEqual => Comparison::Less,
                };
                pair(call).map_or(Vec::new(), |(x, y)| self.ordered(x, opposite, y))
            }
            _ => Vec::new(),
        }
    }

    /// The bounds that follow if `sign` is the result of `compare`, and has this relation to zero.
    fn of_sign(self, sign: VarId, comparison: Comparison) -> Vec<ImpliedBound> {
        let call = self.definition(sign).filter(|call| call.function.name() == "compare");
        call.and_then(pair).map_or(Vec::new(), |(x, y)| self.ordered(x, comparison, y))
    }

    /// The bounds that follow if `x` and `y` satisfy `comparison` or one of them is NaN.
    fn ordered(self, x: VarId, comparison: Comparison, y: VarId) -> Vec<ImpliedBound> {
        let bound = |(x, comparison, y): (VarId, Comparison, VarId)| {
            self.of_tuple(x, comparison, y).or_else(|| {
                let limit = match self.rewriter.fixed.has(y) {
                    true => Limit::Weakest(vec![Limit::Var(y)]),
                    false => self.is_never_nan(y).then_some(Limit::Var(y))?,
                };
                self.is_never_nan(x).then(|| ImpliedBound::new(x, comparison, limit, Basis::Inference))
            })
        };
        [(x, comparison, y), (y, comparison.flipped(), x)].into_iter().filter_map(bound).collect()
    }

    /// The bound on the first slot of `x`, if that is a computed tuple.
    fn of_tuple(self, x: VarId, comparison: Comparison, y: VarId) -> Option<ImpliedBound> {
        let var = self.head(x)?;
        let limit = match (self.is_never_nan(var), self.rewriter.fixed.has(y)) {
            (true, true) => Limit::Head(y, None),
            (true, false) => Limit::Var(self.head(y).filter(|head| self.is_never_nan(*head))?),
            // Inside a tuple, NaN is above every number, so only a number as the upper limit rejects it.
            (false, true)
                if side(comparison) == Side::Upper && type_of(var, self.scope) == Some(ValueType::Double) =>
            {
                Limit::Head(y, Some(ValueType::Double))
            }
            (false, _) => return None,
        };
        Some(ImpliedBound { strict: false, ..ImpliedBound::new(var, comparison, limit, Basis::Inference) })
    }

    /// The bound on an instant, if `x` is its number of milliseconds.
    fn of_millis(self, x: VarId, comparison: Comparison, y: VarId) -> Option<ImpliedBound> {
        let instant = |millis: VarId| {
            let call = self.definition(millis)?;
            call.vars().next().filter(|_| call.is_sort_key && call.function.name() == "inst-ms")
        };
        let var = instant(x)?;
        let limit = if self.rewriter.fixed.has(y) { Limit::Instant(y) } else { Limit::Var(instant(y)?) };
        Some(ImpliedBound::new(var, comparison, limit, Basis::Inference))
    }

    /// The first slot of `tuple`, if it is built from stored values.
    fn head(self, tuple: VarId) -> Option<VarId> {
        let call = self.definition(tuple)?;
        let is_tuple = matches!(call.function.name(), "tuple" | "vector" | "list");
        call.vars().next().filter(|_| is_tuple && call.vars().all(|var| self.is_stored(var)))
    }

    /// The call whose result is `var`.
    fn definition(self, var: VarId) -> Option<&'r Call> {
        self.nodes.iter().find_map(|node| match node {
            Node::Bind(call, Binding::Scalar(bound)) if *bound == var => Some(call),
            _ => None,
        })
    }

    /// True if `var` never holds the result of a failed call, which would let its row pass every predicate.
    fn cannot_fail(self, var: VarId, steps: &mut Range<usize>) -> bool {
        let Some(call) = self.definition(var) else {
            return self.rewriter.fixed.has(var) || self.is_stored(var);
        };
        let is_total = matches!(call.function, Function::Compare(_) | Function::Equal | Function::NotEqual)
            || matches!(call.function.name(), "and" | "or" | "not" | "nil?" | "some?");
        is_total && self.arguments_cannot_fail(call, steps)
    }

    /// Takes one of the `steps` for each argument, and is false if they run out.
    fn arguments_cannot_fail(self, call: &Call, steps: &mut Range<usize>) -> bool {
        call.vars().all(|var| steps.next().is_some() && self.afford_lookup() && self.cannot_fail(var, steps))
    }

    /// Charges the budget for one pass over the nodes and the scope, if it suffices.
    fn afford_lookup(self) -> bool {
        let budget = &self.rewriter.bounds_budget;
        budget.get().checked_sub(self.nodes.len() + self.scope.len()).map(|left| budget.set(left)).is_some()
    }

    fn is_stored(self, var: VarId) -> bool {
        !self.rewriter.fixed.has(var)
            && self.scope.iter().chain(patterns(self.nodes)).any(|pattern| pattern.vars().any(|at| at == var))
    }

    fn is_never_nan(self, var: VarId) -> bool {
        !self.rewriter.fixed.has(var)
            && type_of(var, self.scope).is_some_and(|ty| !matches!(ty, ValueType::Double | ValueType::Float))
    }
}

/// The side of its left operand that `comparison` bounds.
fn side(comparison: Comparison) -> Side {
    match comparison {
        Comparison::Less | Comparison::LessOrEqual => Side::Upper,
        Comparison::Greater | Comparison::GreaterOrEqual => Side::Lower,
    }
}

/// The bounds that two equal variables put on each other.
fn equal(x: VarId, y: VarId) -> Vec<ImpliedBound> {
    let both_sides = |(var, limit): (VarId, VarId)| {
        [Comparison::LessOrEqual, Comparison::GreaterOrEqual]
            .map(|comparison| ImpliedBound::new(var, comparison, Limit::Var(limit), Basis::Equality))
    };
    [(x, y), (y, x)].into_iter().flat_map(both_sides).collect()
}
