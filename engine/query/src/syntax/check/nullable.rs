//! Finds the *nullable* variables, for which nil means that a value is missing, and gives them the semantics of SQL.
//!
//! They are the outputs of an `optional` and of some windows, the guards of a `given`, and what is computed from those.
//! Any other nil, such as that of a tuple, stays an ordinary value. [`nil_tests`] rewrites the clauses that use them.

mod counts;
mod departures;
mod inputs;
mod nil_tests;

use annals_edn::{Code, Dialect, Edn, Error};
use rustc_hash::{FxHashMap, FxHashSet};

use super::{CheckedQuery, calls, expressions, multiplicity, scopes};
use crate::functions::Function;
use crate::functions::conditionals::{accepts_nil, is_conditional};
use crate::syntax::ast::{
    Arg, Binding, Branch, Call, Clause, FindElem, Input, Query, Term, VarId, visit_clauses, visit_vars,
};
use crate::syntax::parse::{mentions_construct, parse};
use crate::values::datum::Datum;
use crate::values::variable::VarSet;
pub(super) use nil_tests::add_tests;

/// The functions for which nil is an empty string, or false. In the compatible dialect, they are skipped for a missing value.
const NIL_AS_EMPTY: [&str; 3] = ["str", "boolean", "clojure.string/blank?"];

/// The nullable variables of a validated query.
#[derive(Clone, Debug, Default)]
pub(crate) struct Nullable {
    /// those that `:find` can name
    pub vars: VarSet,
    /// the inputs that accept nil
    pub inputs: Vec<usize>,
}

impl Nullable {
    pub(crate) fn of(checked: &CheckedQuery) -> Nullable {
        let Some(mut analysis) = Analysis::of(&checked.query) else { return Nullable::default() };
        // A rule receives the resolved form of an input.
        let twins = checked.given.iter().filter(|given| analysis.guards.has(given.resolved));
        let inputs = Vec::from_iter(twins.map(|given| given.given));
        analysis.guards.extend(inputs);
        analysis.summary()
    }
}

/// Rejects a subquery that was not fully known when its caller was validated, if it returns optional values. The caller
/// would take them for ordinary ones. `args` has those of its arguments that may be rules.
pub(crate) fn check_computed_subquery(form: &Edn, args: &[Option<&Edn>]) -> Result<(), Error> {
    if !Subquery::of(form, args).is_some_and(|subquery| subquery.columns.contains(&true)) {
        return Ok(());
    }
    Err(Error::new(
        Code::InvalidQuery,
        "a subquery that returns optional values must be a literal, and so must its rules",
    )
    .hint("write it inside the call of q, or replace nil in it, as in [(coalesce ?x 0) ?y]"))
}

struct Analysis<'q> {
    query: &'q Query,
    /// the guards of `given`, and the variables that are passed for one to a rule or a subquery
    guards: VarSet,
    /// the rules and the positions of their arguments that they can bind to nil
    nil_params: FxHashSet<(usize, usize)>,
    /// by the number of its call
    subqueries: FxHashMap<u32, Subquery>,
}

/// The inputs of a subquery that accept nil, and whether each column can have it.
struct Subquery {
    inputs: Vec<usize>,
    columns: Vec<bool>,
    /// see [`departures`]
    has_departure: bool,
}

impl Subquery {
    /// `None` if `call` is not a literal subquery with nullable variables.
    fn of_call(outer: &Query, call: &Call) -> Option<Subquery> {
        let literal = |at: usize| match call.args.get(at) {
            Some(Arg::Const(id)) if call.function == Function::Query => Some(outer.constant(*id)),
            _ => None,
        };
        let args = Vec::from_iter((1..call.args.len()).map(literal));
        let (form, is_native) = (literal(0)?, outer.dialect == Dialect::Native);
        let subquery = Subquery::of(form, &args);
        match is_native.then(|| multiplicity::nil_columns(form)).flatten() {
            Some(columns) => Some(match subquery {
                Some(subquery) => Subquery { columns, ..subquery },
                None => Subquery { inputs: Vec::new(), columns, has_departure: false },
            }),
            None => subquery,
        }
    }

    /// `None` if it has no nullable variables, or is invalid, which fails when it runs. `args` has its known arguments.
    fn of(form: &Edn, args: &[Option<&Edn>]) -> Option<Subquery> {
        let may_have_construct = args.iter().flatten().chain([&form]).any(|form| mentions_construct(form));
        let mut query = may_have_construct.then(|| parse(form))?.ok()?;
        let rules = query.inputs.iter().position(|input| matches!(input, Input::Rules(_)));
        if let Some(rules) = rules.and_then(|at| *args.get(at)?) {
            let names = calls::add_rules(&mut query, Some(rules)).ok()?;
            calls::limit(&query).and_then(|()| calls::resolve(&mut query, &names)).ok()?;
        }
        scopes::resolve(&mut query, &mut Vec::new()).ok()?;
        expressions::resolve(&mut query, &mut Vec::new()).ok()?;
        let analysis = Analysis::of(&query)?;
        let Nullable { vars, inputs } = analysis.summary();
        let may_be_nil = |element: &FindElem| {
            vars.has(element.var())
                && !matches!(element, FindElem::Aggregate { aggregate, .. } if aggregate.of_no_values() != Datum::Nil)
        };
        let columns = query.find.elements.iter().map(may_be_nil).collect();
        Some(Subquery { inputs, columns, has_departure: analysis.departure().is_some() })
    }
}

impl<'q> Analysis<'q> {
    /// `None` if there are no nullable variables.
    fn of(query: &'q Query) -> Option<Analysis<'q>> {
        let mut subqueries = FxHashMap::default();
        each_clause(query, &mut |clause| {
            if let Clause::Predicate(call) | Clause::Function(call, _) = clause {
                subqueries.extend(Subquery::of_call(query, call).map(|subquery| (call.number, subquery)));
            }
        });
        if subqueries.is_empty() && !query.has_constructs() {
            return None;
        }
        let mut analysis =
            Analysis { query, guards: VarSet::default(), nil_params: FxHashSet::default(), subqueries };
        while analysis.find_guards() {}
        while analysis.find_nil_params() {}
        Some(analysis)
    }

    fn summary(&self) -> Nullable {
        let vars = self.nullable(&self.query.clauses, self.guards.clone());
        Nullable { inputs: self.inputs_with_nil(&vars), vars }
    }

    /// True if it has found another one.
    fn find_guards(&mut self) -> bool {
        let mut is_changed = false;
        each_clause(self.query, &mut |clause| {
            let guard = if let Clause::Given(given) = clause { Some(given.guard) } else { None };
            let passed = arguments(clause).into_iter().filter(|(at, _)| self.is_guard(clause, *at));
            for var in Vec::from_iter(passed.map(|(_, var)| var).chain(guard)) {
                is_changed |= self.guards.add(var);
            }
        });
        is_changed
    }

    /// Whether argument `at` of a rule or a subquery is a guard there.
    fn is_guard(&self, clause: &Clause, at: usize) -> bool {
        match clause {
            Clause::Rule(call) => self
                .query
                .rules
                .get(call.rule)
                .is_some_and(|rule| rule.branches.iter().any(|branch| self.guards.has(branch.head[at]))),
            Clause::Predicate(call) | Clause::Function(call, _) if call.function == Function::Query => self
                .subqueries
                .get(&call.number)
                .is_some_and(|it| it.inputs.iter().any(|input| input + 1 == at)),
            _ => false,
        }
    }

    /// True if it has found another one. The rules are in the order of their first calls, so callees tend to be last.
    fn find_nil_params(&mut self) -> bool {
        let before = self.nil_params.len();
        for (number, rule) in self.query.rules.iter().enumerate().rev() {
            for branch in &rule.branches {
                let nullable = self.nullable(&branch.clauses, self.received(number, branch));
                let params = (0..rule.arity).filter(|at| nullable.has(branch.head[*at]));
                self.nil_params.extend(params.map(|at| (number, at)));
            }
        }
        self.nil_params.len() > before
    }

    /// The nullable variables at the start of a branch of `rule`. It receives nil wherever any branch accepts it.
    fn received(&self, rule: usize, branch: &Branch) -> VarSet {
        let params = branch.head.iter().enumerate().filter(|(at, _)| self.nil_params.contains(&(rule, *at)));
        let guards = self.received_guards(rule, branch);
        params.map(|(_, var)| *var).chain(guards.iter()).chain(self.guards.iter()).collect()
    }

    /// The parameters of a branch of `rule` that are a guard in any branch.
    fn received_guards(&self, rule: usize, branch: &Branch) -> VarSet {
        let is_guard =
            |at: usize| self.query.rules[rule].branches.iter().any(|it| self.guards.has(it.head[at]));
        branch.head.iter().enumerate().filter(|(at, _)| is_guard(*at)).map(|(_, var)| *var).collect()
    }

    /// The nullable variables of a conjunction, given those of its context.
    fn nullable(&self, clauses: &[Clause], outer: VarSet) -> VarSet {
        stages(clauses).fold(outer, |outer, stage| self.nullable_in_stage(stage, outer))
    }

    fn nullable_in_stage(&self, clauses: &[Clause], mut nullable: VarSet) -> VarSet {
        let matched = matched(clauses);
        nullable = nullable.without(&matched);
        loop {
            let before = nullable.clone();
            clauses.iter().for_each(|clause| nullable.join(&self.outputs(clause, &nullable)));
            nullable = nullable.without(&matched);
            if before.covers(&nullable) {
                return nullable;
            }
        }
    }

    /// The variables that `clause` can bind to nil.
    fn outputs(&self, clause: &Clause, nullable: &VarSet) -> VarSet {
        match clause {
            Clause::Optional(optional) if expressions::is_plain_argument(self.query, optional, nullable) => {
                VarSet::default()
            }
            Clause::Optional(optional) => optional.outputs.iter().copied().collect(),
            Clause::Or(or) => {
                let mut outputs = VarSet::default();
                for branch in &or.branches {
                    let inner = self.nullable(branch, nullable.clone());
                    branch
                        .iter()
                        .for_each(|clause| outputs.join(&self.outputs(clause, &inner).within(&inner)));
                }
                outputs.within(&or.join.iter().copied().collect())
            }
            Clause::Rule(call) => {
                let args = arguments(clause).into_iter().filter(|(at, _)| !self.is_guard(clause, *at));
                args.filter(|(at, _)| self.nil_params.contains(&(call.rule, *at)))
                    .map(|(_, var)| var)
                    .collect()
            }
            Clause::Window(over) => {
                let reads_nil = over.window.value.is_some_and(|var| nullable.has(var));
                over.window.function.may_return_nil(reads_nil).then_some(over.result).into_iter().collect()
            }
            Clause::Function(_, binding) if self.is_optional(clause, nullable) => binding.vars().collect(),
            Clause::Function(call, binding) if call.function == Function::Query => {
                let columns = self.subqueries.get(&call.number).map_or(&[][..], |it| &it.columns);
                let slots = match binding {
                    Binding::Tuple(slots) | Binding::Relation(slots) => slots.as_slice(),
                    Binding::Collection(slot) => std::slice::from_ref(slot),
                    Binding::Blank | Binding::Scalar(_) => &[],
                };
                slots.iter().zip(columns).filter_map(|(slot, is_nil)| slot.filter(|_| *is_nil)).collect()
            }
            _ => VarSet::default(),
        }
    }

    /// The nullable arguments that `clause` must not receive as nil.
    fn strict_arguments(&self, clause: &Clause, nullable: &VarSet) -> VarSet {
        let takes_nil = |at: usize| match clause {
            _ if self.is_guard(clause, at) => true,
            Clause::Rule(call) => self.nil_params.contains(&(call.rule, at)),
            Clause::Predicate(call) | Clause::Function(call, _) => self.receives_nil(call),
            _ => true,
        };
        let args = arguments(clause).into_iter();
        args.filter(|(at, var)| nullable.has(*var) && !takes_nil(*at)).map(|(_, var)| var).collect()
    }

    /// Whether `call` is evaluated even if an argument is missing.
    fn receives_nil(&self, call: &Call) -> bool {
        accepts_nil(call.function)
            && (self.query.dialect == Dialect::Native || !NIL_AS_EMPTY.contains(&call.function.name()))
    }

    /// Whether `clause` is a function that keeps its row, with nil as its result, if a value is missing.
    fn is_optional(&self, clause: &Clause, nullable: &VarSet) -> bool {
        let Clause::Function(call, binding) = clause else { return false };
        let is_value = |arg: &Arg| match arg {
            Arg::Var(var) => !nullable.has(*var),
            Arg::Const(id) => !self.query.constant(*id).is_nil(),
            Arg::Source(_) => true,
        };
        let may_return_nil = || match (call.function.name(), call.args.as_slice()) {
            ("or" | "coalesce", [.., last]) => !is_value(last),
            ("if" | "if-not", [_, then, other]) => !(is_value(then) && is_value(other)),
            _ => is_conditional(call.function) || !self.strict_arguments(clause, nullable).is_empty(),
        };
        call.vars().any(|var| nullable.has(var))
            && binding.vars().all(|result| call.vars().all(|var| var != result))
            && may_return_nil()
    }
}

/// The variables of the patterns among `clauses`.
fn matched(clauses: &[Clause]) -> VarSet {
    let mut matched = VarSet::default();
    for clause in clauses.iter().filter(|clause| matches!(clause, Clause::Pattern(_))) {
        visit_vars(clause, &mut |var| matched.extend([var]));
    }
    matched
}

/// Each window with the clauses before it, and then the rest.
fn stages(clauses: &[Clause]) -> impl Iterator<Item = &[Clause]> {
    clauses.split_inclusive(Clause::is_window)
}

/// Calls `visit` for every clause of `query` and its rules.
fn each_clause<'q>(query: &'q Query, visit: &mut impl FnMut(&'q Clause)) {
    let bodies = query.rules.iter().flat_map(|rule| &rule.branches).map(|branch| &branch.clauses);
    bodies.rev().chain([&query.clauses]).for_each(|clauses| visit_clauses(clauses, visit));
}

/// The variables that a call or a rule call receives, each after its position.
fn arguments(clause: &Clause) -> Vec<(usize, VarId)> {
    let var = |(at, term): (usize, Term)| if let Term::Var(var) = term { Some((at, var)) } else { None };
    let term = |arg: &Arg| if let Arg::Var(var) = arg { Term::Var(*var) } else { Term::Blank };
    match clause {
        Clause::Rule(call) => call.args.iter().copied().enumerate().filter_map(var).collect(),
        Clause::Predicate(call) | Clause::Function(call, _) => {
            call.args.iter().map(term).enumerate().filter_map(var).collect()
        }
        _ => Vec::new(),
    }
}
