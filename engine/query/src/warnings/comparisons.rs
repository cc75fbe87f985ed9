//! Finds comparisons and bindings whose result follows from the types of their operands.
//!
//! Only patterns that every row of a clause must match give a variable its type, so that a query which handles several
//! types in the branches of an `or` gets no warning.

use std::mem::discriminant;
use std::sync::Arc;

use annals_db::identify::{free_literal, show};
use annals_db::intended_literal;
use annals_db::{Attribute, ValueType};
use annals_edn::WarningCode;
use annals_edn::{Edn, Error, Node, Span};

use super::{AnalyzedQuery, MAX_TESTS, QueryChecks};
use crate::functions::Function;
use crate::functions::policies::are_comparable_types;
use crate::syntax::ast::{
    Arg, Binding, Call, Clause, Input, Pattern, RuleCall, Term, VarId, visit_clauses, visit_vars,
};
use crate::values::argument::Argument;
use crate::values::variable::VarSet;

const PATTERN: &str = "a pattern";

/// A test that is applied to an argument of every run.
pub(super) struct InputTest {
    value: InputValue,
    test: ValueTest,
    /// the clause that uses the value
    span: Span,
}

/// An argument, or a part of it.
#[derive(Clone, Copy, PartialEq)]
struct InputValue {
    input: usize,
    part: Part,
}

#[derive(Clone, Copy, PartialEq)]
enum Part {
    Whole,
    Item(usize),
    /// A collection gets a warning only if all its items do.
    EveryItem,
}

/// A test of a literal or an argument.
#[derive(PartialEq)]
enum ValueTest {
    /// The value is compared with a stored one.
    Compared(Comparison),
    /// The value is the collection of `contains?`. Its key is a variable, which may be a stored value.
    Contains(Option<Comparison>),
    /// The value is bound to a variable.
    Bound,
    /// The value is compared with the id of a transaction.
    ComparedWithTransaction,
}

/// A comparison whose one side is a value of `attribute`.
#[derive(PartialEq)]
struct Comparison {
    /// the function, or [`PATTERN`]
    what: &'static str,
    attribute: Arc<Attribute>,
    ty: ValueType,
}

/// What is known about a variable or a constant.
#[derive(Clone, Copy)]
enum Operand<'a> {
    Unknown,
    /// It can be an ident or a lookup ref, even where a pattern uses it as a reference.
    Computed,
    /// A value of this attribute.
    Stored(&'a Arc<Attribute>, ValueType),
    /// The id of a transaction.
    Transaction,
    Literal(&'a Edn),
    /// Inside an `or`, it may be meant for another branch.
    Input(InputValue),
}

struct Finder<'q, 'a> {
    analyzed: &'q AnalyzedQuery<'a>,
    vars: Vec<Operand<'a>>,
    /// by rule: the positions that it may bind to an identifier
    computed_positions: Vec<Vec<bool>>,
    checks: &'q mut QueryChecks,
    /// the number of rule calls that have been followed
    calls: usize,
}

pub(super) fn check(analyzed: &AnalyzedQuery<'_>, checks: &mut QueryChecks) {
    let query = analyzed.query;
    let (vars, computed_positions) = (vec![Operand::Unknown; query.vars.len()], computed_positions(analyzed));
    let mut finder = Finder { analyzed, vars, computed_positions, checks, calls: 0 };
    for (input, binding) in query.inputs.iter().enumerate() {
        let Input::Binding(binding, _) = binding else { continue };
        binding.vars().for_each(|var| *finder.var(var) = Operand::Computed);
        let mut bind = |var: &VarId, part| *finder.var(*var) = Operand::Input(InputValue { input, part });
        match binding {
            _ if analyzed.is_nested => {}
            Binding::Scalar(var) => bind(var, Part::Whole),
            Binding::Collection(Some(var)) => bind(var, Part::EveryItem),
            Binding::Tuple(slots) => {
                slots
                    .iter()
                    .enumerate()
                    .for_each(|(at, slot)| slot.iter().for_each(|var| bind(var, Part::Item(at))));
            }
            _ => {}
        }
    }
    analyzed.given.iter().for_each(|given| *finder.var(given.resolved) = *finder.var(given.given));
    finder.conjunction(&query.clauses, false);
    for branch in query.rules.iter().flat_map(|rule| &rule.branches) {
        branch.head.iter().for_each(|var| *finder.var(*var) = Operand::Computed);
        finder.conjunction(&branch.clauses, false);
    }
}

/// Visits the variables that a pattern or a function may bind to an identifier, and all arguments of a rule.
fn visit_computed(analyzed: &AnalyzedQuery<'_>, clause: &Clause, visit: &mut impl FnMut(VarId)) {
    match clause {
        Clause::Pattern(pattern) => {
            match (analyzed.attribute(pattern).map(|it| it.value_type), pattern.v()) {
                (None, _) => visit_vars(clause, visit),
                (Some(None | Some(ValueType::Keyword | ValueType::Tuple)), Term::Var(var)) => visit(var),
                _ => {}
            }
        }
        Clause::Function(_, binding) => binding.vars().for_each(visit),
        Clause::Rule(_) => visit_vars(clause, visit),
        Clause::Optional(optional) => optional.outputs.iter().copied().for_each(visit),
        Clause::Window(over) => visit(over.result),
        Clause::Predicate(_) | Clause::Not(_) | Clause::Or(_) | Clause::Given(_) => {}
    }
}

fn computed_positions(analyzed: &AnalyzedQuery<'_>) -> Vec<Vec<bool>> {
    let (rules, mut computed) = (&analyzed.query.rules, VarSet::default());
    for branch in rules.iter().flat_map(|rule| &rule.branches) {
        visit_clauses(&branch.clauses, &mut |it| {
            visit_computed(analyzed, it, &mut |var| _ = computed.add(var))
        });
    }
    let is_computed = |head: &[VarId], at: usize| head.get(at).is_none_or(|var| computed.has(*var));
    let positions = rules.iter().map(|rule| {
        (0..rule.arity).map(|at| rule.branches.iter().any(|branch| is_computed(&branch.head, at))).collect()
    });
    positions.collect()
}

impl<'a> Finder<'_, 'a> {
    fn var(&mut self, var: VarId) -> &mut Operand<'a> {
        &mut self.vars[var.0 as usize]
    }

    fn conjunction(&mut self, clauses: &'a [Clause], is_branch: bool) {
        let mut replaced = Vec::new();
        clauses.iter().for_each(|clause| self.mark_computed(clause));
        for clause in clauses.iter().filter(|_| !is_branch) {
            if let Clause::Function(Call { function: Function::Ground, args, .. }, Binding::Scalar(var)) =
                clause
                && let ([Arg::Const(id)], Operand::Computed) = (&args[..], *self.var(*var))
            {
                let literal = Operand::Literal(self.analyzed.query.constant(*id));
                replaced.push((*var, std::mem::replace(self.var(*var), literal)));
            }
        }
        for clause in clauses {
            if let Clause::Pattern(pattern) = clause
                && let Some((var, stored)) = self.pattern(pattern, is_branch)
            {
                replaced.push((var, std::mem::replace(self.var(var), stored)));
            }
        }
        let analyzed = self.analyzed;
        for (var, operand) in clauses.iter().filter_map(|clause| typed_variable(analyzed, clause)) {
            if matches!(self.var(var), Operand::Unknown | Operand::Computed) {
                replaced.push((var, std::mem::replace(self.var(var), operand)));
            }
        }
        for clause in clauses {
            match clause {
                Clause::Predicate(call) if is_bounds_check(call, clauses) => {}
                Clause::Predicate(call) => self.call(call, None, is_branch),
                Clause::Function(call, binding) => self.call(call, Some(binding), is_branch),
                Clause::Not(not) => self.conjunction(&not.clauses, is_branch),
                Clause::Or(_) | Clause::Optional(_) | Clause::Given(_) => {
                    clause.bodies().iter().for_each(|body| self.conjunction(body, true))
                }
                Clause::Rule(call) => self.rule(call, is_branch),
                Clause::Pattern(_) | Clause::Window(_) => {}
            }
        }
        replaced.into_iter().for_each(|(var, outer)| *self.var(var) = outer);
    }

    /// Marks the variables that a clause may bind to an identifier.
    fn mark_computed(&mut self, clause: &Clause) {
        let mut mark = |var: VarId| {
            if let unknown @ Operand::Unknown = &mut self.vars[var.0 as usize] {
                *unknown = Operand::Computed;
            }
        };
        match clause {
            Clause::Or(_) | Clause::Optional(_) | Clause::Given(_) => {
                visit_computed(self.analyzed, clause, &mut mark);
                clause.bodies().iter().flatten().for_each(|clause| self.mark_computed(clause));
            }
            Clause::Rule(call) => {
                let positions = self.computed_positions.get(call.rule).map_or(&[][..], Vec::as_slice);
                for (at, argument) in call.args.iter().enumerate() {
                    if let (Term::Var(var), None | Some(true)) = (argument, positions.get(at)) {
                        mark(*var);
                    }
                }
            }
            _ => visit_computed(self.analyzed, clause, &mut mark),
        }
    }

    /// Checks a rule with what it is called with. Several definitions or branches can be for several types.
    fn rule(&mut self, call: &RuleCall, is_branch: bool) {
        let query = self.analyzed.query;
        let Some([branch]) = query.rules.get(call.rule).map(|rule| &rule.branches[..]) else { return };
        if self.calls == MAX_TESTS {
            return;
        }
        self.calls += 1;
        let mut has_branches = false;
        visit_clauses(&branch.clauses, &mut |clause| {
            has_branches |= matches!(clause, Clause::Or(_) | Clause::Optional(_) | Clause::Given(_))
        });
        for (var, argument) in branch.head.iter().zip(&call.args) {
            *self.var(*var) = match argument {
                Term::Const(id) => Operand::Literal(query.constant(*id)),
                Term::Var(outer) => match *self.var(*outer) {
                    input @ Operand::Input(_) => input,
                    typed @ (Operand::Stored(..) | Operand::Transaction) if !has_branches => typed,
                    _ => Operand::Computed,
                },
                Term::Blank => Operand::Computed,
            };
        }
        self.conjunction(&branch.clauses, is_branch);
    }

    /// Checks the value of a pattern. Returns its variable if the pattern gives that a type.
    fn pattern(&mut self, pattern: &Pattern, is_branch: bool) -> Option<(VarId, Operand<'a>)> {
        let attribute = self.analyzed.attribute(pattern)?;
        let ty = attribute.value_type?;
        let stored = Operand::Stored(attribute, ty);
        let value = match pattern.v() {
            Term::Var(var) => match *self.var(var) {
                Operand::Unknown => return Some((var, stored)),
                Operand::Computed => return (ty != ValueType::Ref).then_some((var, stored)),
                known => known,
            },
            Term::Const(id) => Operand::Literal(self.analyzed.query.constant(id)),
            Term::Blank => return None,
        };
        // A pattern resolves identifiers, and reads a string or a symbol as a keyword.
        let is_converted = matches!(ty, ValueType::Ref | ValueType::Keyword | ValueType::Tuple)
            || matches!(value, Operand::Stored(_, ValueType::Ref));
        if !is_converted {
            self.compare(PATTERN, (stored, value), pattern.at.0, is_branch);
        }
        None
    }

    fn call(&mut self, call: &Call, binding: Option<&Binding>, is_branch: bool) {
        let operand = |at: usize| match call.args.get(at) {
            Some(Arg::Var(var)) => self.vars[var.0 as usize],
            Some(Arg::Const(id)) => Operand::Literal(self.analyzed.query.constant(*id)),
            _ => Operand::Unknown,
        };
        let (name, x, y, span) = (call.function.name(), operand(0), operand(1), call.at.0);
        match (name, x) {
            ("=" | "not=" | "<" | "<=" | ">" | ">=", _) => {
                // A result that is bound can be one of several alternatives, like a branch.
                self.compare(name, (x, y), span, is_branch || binding.is_some());
            }
            ("contains?", _) if !matches!(y, Operand::Literal(Edn { node: Node::Long(_), .. })) => {
                let is_for_other_branch = is_branch && matches!(x, Operand::Input(_));
                let comparison = Comparison::of(name, y).filter(|_| !is_for_other_branch);
                self.test(x, ValueTest::Contains(comparison), span);
            }
            // This is how `(#{1 2} ?x)` is parsed.
            ("get", Operand::Literal(Edn { node: Node::Set(_), .. })) => {
                self.test(x, ValueTest::Contains(Comparison::of("the set", y)), span);
            }
            ("ground" | "identity", Operand::Literal(_)) if matches!(binding, Some(Binding::Scalar(_))) => {
                self.test(x, ValueTest::Bound, span);
            }
            ("nil?", Operand::Stored(attribute, _)) => {
                let message = format!("a value of {} is never nil", attribute.ident);
                self.checks
                    .add(WarningCode::IncomparableTypes.warning(message, use_missing(attribute)).at(span));
            }
            _ => {}
        }
    }

    fn compare(
        &mut self,
        what: &'static str,
        (x, y): (Operand<'_>, Operand<'_>),
        span: Span,
        is_branch: bool,
    ) {
        let (typed, other) = match (x, y) {
            (Operand::Stored(..), _) | (Operand::Transaction, Operand::Literal(_) | Operand::Input(_)) => {
                (x, y)
            }
            _ => (y, x),
        };
        match (Comparison::of(what, typed), other) {
            (_, Operand::Input(_)) if is_branch => {}
            (Some(comparison), Operand::Stored(attribute, ty)) => {
                comparison.with_stored(attribute, ty).into_iter().for_each(|it| self.checks.add(it.at(span)));
            }
            (Some(comparison), _) => self.test(other, ValueTest::Compared(comparison), span),
            (None, _) if matches!(typed, Operand::Transaction) => {
                self.test(other, ValueTest::ComparedWithTransaction, span);
            }
            (None, _) => {}
        }
    }

    fn test(&mut self, operand: Operand<'_>, test: ValueTest, span: Span) {
        match operand {
            Operand::Literal(form) => {
                test.apply(form, None).into_iter().for_each(|it| self.checks.add(it.at(span)))
            }
            Operand::Input(value) => {
                let tests = &mut self.checks.input_tests;
                if tests.len() < MAX_TESTS && !tests.iter().any(|it| (it.value, &it.test) == (value, &test)) {
                    tests.push(InputTest { value, test, span });
                }
            }
            _ => {}
        }
    }
}

/// The transaction of a pattern, or the result of a `get-else` whose default has the type of its attribute.
fn typed_variable<'a>(analyzed: &AnalyzedQuery<'a>, clause: &Clause) -> Option<(VarId, Operand<'a>)> {
    match clause {
        Clause::Pattern(pattern) => {
            let Term::Var(tx) = pattern.tx() else { return None };
            analyzed.database(pattern.source).map(|_| (tx, Operand::Transaction))
        }
        Clause::Function(Call { function: Function::GetElse, args, .. }, Binding::Scalar(var)) => {
            let [Arg::Source(source), _, Arg::Const(name), Arg::Const(default)] = args[..] else {
                return None;
            };
            let name = analyzed.query.constant(name).as_keyword()?;
            let attribute = analyzed.database(source)?.schema().attribute_of(name)?;
            let ty =
                attribute.value_type.filter(|ty| type_of(analyzed.query.constant(default)) == Some(*ty))?;
            Some((*var, Operand::Stored(attribute, ty)))
        }
        _ => None,
    }
}

/// Whether a `contains?` tests an index with which the same conjunction reads the collection.
fn is_bounds_check(test: &Call, clauses: &[Clause]) -> bool {
    test.function.name() == "contains?"
        && clauses.iter().any(|clause| {
            matches!(clause, Clause::Function(call, _)
                if matches!(call.function.name(), "nth" | "get") && call.args.starts_with(&test.args))
        })
}

impl InputTest {
    pub(super) fn apply(&self, args: &[Argument]) -> Option<Error> {
        let Argument::Form(form) = args.get(self.value.input)? else { return None };
        let test = |form: &Edn| self.test.apply(form, Some(self.value.input));
        let items = form.as_seq().or(form.as_set()).unwrap_or_default();
        let warning = match self.value.part {
            Part::Whole => test(form),
            Part::Item(at) => test(items.get(at)?),
            Part::EveryItem => {
                let first = items.first()?;
                let is_alike = |item: &Edn| discriminant(&item.node) == discriminant(&first.node);
                test(first).filter(|_| items.iter().all(|item| is_alike(item) || test(item).is_some()))
            }
        };
        Some(warning?.at(self.span))
    }
}

impl ValueTest {
    /// Tests a literal, or a value from the argument with the index `input`.
    fn apply(&self, form: &Edn, input: Option<usize>) -> Option<Error> {
        match (self, &form.node) {
            (ValueTest::Compared(comparison), _) => comparison.with_value(form, input),
            (ValueTest::ComparedWithTransaction, _) if type_of(form) == Some(ValueType::Instant) => {
                Some(WarningCode::IncomparableTypes.warning(
                    "the id of a transaction is compared with an instant, so the result is always the same",
                    "compare the time of the transaction: [?tx :db/txInstant ?time]",
                ))
            }
            (ValueTest::Contains(_), Node::Vector(_) | Node::List(_)) => {
                Some(WarningCode::ContainsOnVector.warning(
                    "contains? tests the indexes of a vector, not its elements",
                    "use a set, #{…}, or bind the elements: :in $ [?x ...]",
                ))
            }
            (ValueTest::Contains(Some(comparison)), Node::Set(items)) => {
                let is_comparable = |item| type_of(item).is_some_and(|ty| comparison.accepts(ty));
                comparison.with_value(items.first().filter(|_| !items.iter().any(is_comparable))?, input)
            }
            (ValueTest::Bound, Node::Nil) => Some(WarningCode::NilBinding.warning(
                "binding nil drops the row, so this clause never matches",
                "bind another value, such as false or :none, or bind a tuple: [(ground [nil]) [?x]]",
            )),
            _ => None,
        }
    }
}

impl Comparison {
    fn of(what: &'static str, operand: Operand<'_>) -> Option<Comparison> {
        let Operand::Stored(attribute, ty) = operand else { return None };
        Some(Comparison { what, attribute: attribute.clone(), ty })
    }

    fn accepts(&self, other: ValueType) -> bool {
        are_comparable_types(self.ty, other, self.what.starts_with(['<', '>']))
    }

    fn with_stored(&self, other: &Attribute, ty: ValueType) -> Option<Error> {
        let hint =
            are_comparable_types(self.ty, ty, true).then(|| "compare two variables with ==".to_owned());
        (!self.accepts(ty)).then(|| self.warning(&format!("{} ({})", other.ident, ty.name()), hint))
    }

    /// Warnings are logged, so they do not quote a value from an `input`.
    fn with_value(&self, form: &Edn, input: Option<usize>) -> Option<Error> {
        let ident = &self.attribute.ident;
        let name = || input.map_or_else(|| show(form), |at| format!("element {} of :in", at + 1));
        if is_null(form) && self.ty != ValueType::Symbol {
            let other = if input.is_some() { format!("{} (nil)", name()) } else { name() };
            return Some(self.warning(&other, Some(use_missing(&self.attribute))));
        }
        let ty = type_of(form).filter(|ty| !self.accepts(*ty))?;
        let hint = match (self.ty, ty) {
            (ValueType::Ref, ValueType::Keyword | ValueType::Tuple) => {
                let value = if input.is_some() { "?input".to_owned() } else { show(form) };
                Some(format!("match it in a pattern: [?e {ident} {value}]"))
            }
            (ValueType::Ref, ValueType::String) => {
                Some("a reference is an entity id, so compare an attribute of that entity".to_owned())
            }
            _ if input.is_some() => None,
            (_, ValueType::Symbol) if show(form).starts_with(['<', '>', '=', '!']) => {
                Some(format!("bind a variable and compare it: [?e {ident} ?x] [({form} ?x …)]"))
            }
            _ => intended_literal(self.ty, form).map(|intended| format!("write {intended}")),
        };
        Some(self.warning(&format!("{} ({})", name(), ty.name()), hint))
    }

    fn warning(&self, other: &str, hint: Option<String>) -> Error {
        let (what, ident, ty) = (self.what, &self.attribute.ident, self.ty.name());
        let effect = if what == PATTERN { "it never matches" } else { "its result is always the same" };
        let hint = hint.unwrap_or_else(|| format!("use a value of the type {ty}"));
        WarningCode::IncomparableTypes
            .warning(format!("{what} compares {ident} ({ty}) with {other}, so {effect}"), hint)
    }
}

fn type_of(form: &Edn) -> Option<ValueType> {
    match form.node {
        // The usual input of a point read is not copied.
        Node::Str(_) => Some(ValueType::String),
        _ => free_literal(form).map(|value| value.value_type()),
    }
}

fn is_null(form: &Edn) -> bool {
    matches!(form.node, Node::Nil)
        || form.as_symbol().is_some_and(|name| name.as_str().eq_ignore_ascii_case("null"))
}

fn use_missing(attribute: &Attribute) -> String {
    format!("to find entities without a value, write [(missing? $ ?e {})]", attribute.ident)
}
