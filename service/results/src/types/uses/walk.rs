//! Collects the uses of variables from the clauses of a query.

use std::sync::{Arc, LazyLock};

use annals_db::{Attribute, ValueType};
use annals_edn::Edn;
use annals_query::ast::{
    Arg, Binding, Call, Clause, FindElem, Input, Pattern, Query, RuleCall, SourceId, Term,
};
use annals_query::functions::{Aggregate, Function};
use annals_query::{Argument, parse};

use super::{By, Use, Uses, columns, database, of_type};

static ENTITY: LazyLock<Arc<Attribute>> = LazyLock::new(|| of_type("db/id", ValueType::Ref).into());
static NUMBER: LazyLock<Arc<Attribute>> = LazyLock::new(|| of_type("number", ValueType::Long).into());
static TEXT: LazyLock<Arc<Attribute>> = LazyLock::new(|| of_type("text", ValueType::String).into());

/// The functions other than arithmetic whose result is a number.
const NUMERIC: [&str; 31] = [
    "abs",
    "basis-t",
    "bigdec",
    "bigint",
    "cosine",
    "count",
    "date-part",
    "day",
    "dec",
    "dot",
    "double",
    "float",
    "inc",
    "inst-ms",
    "int",
    "l2",
    "long",
    "mod",
    "month",
    "quot",
    "rem",
    "tx->t",
    "year",
    ".add",
    ".divide",
    ".multiply",
    ".negate",
    ".round",
    ".setScale",
    ".signum",
    ".subtract",
];
/// Parts of the names of further such functions.
const NUMERIC_PARTS: [&str; 7] =
    ["clojure.math/", "bit-", ".get", "index-of", "ndexOf", "parse-long", "parse-double"];
/// The endings of the names of functions that take only strings.
const TEXTUAL: [&str; 10] = [
    "-with?",
    "includes?",
    "-case",
    "trim",
    "re-find",
    "re-matches",
    "re-pattern",
    "parse-long",
    "parse-uuid",
    "sWith",
];
/// Each call of a rule gets variables of its own, until about this many clauses and variables have been walked.
const MAX_WORK: usize = 1 << 14;

/// A walk over the clauses of a query, or of one call of a rule.
struct Walk<'a> {
    uses: &'a mut Uses,
    arguments: &'a [Argument],
    query: &'a Query,
    /// For each input, the argument of the outermost query that it receives, if that is known.
    inputs: &'a [Option<usize>],
    /// The number of the first variable.
    first: usize,
    caller: SourceId,
    /// For each rule, the first variable of the call that further calls share. A recursive call does.
    shared: &'a mut [Option<usize>],
}

/// Adds the variables of `query`, and returns the number of the first.
pub(super) fn query(
    uses: &mut Uses,
    query: &Query,
    arguments: &[Argument],
    inputs: &[Option<usize>],
) -> usize {
    let (first, shared) = (uses.declare(query.vars.len()), &mut vec![None; query.rules.len()]);
    let mut walk = Walk { uses, arguments, query, inputs, first, caller: SourceId::CALLER, shared };
    walk.clauses(&query.clauses);
    for element in &query.find.elements {
        if let FindElem::Pull { source, var, .. } = element {
            walk.entity(Term::Var(*var), *source);
        }
    }
    first
}

impl Walk<'_> {
    fn clauses(&mut self, clauses: &[Clause]) {
        self.uses.work += clauses.len();
        for clause in clauses {
            match clause {
                Clause::Pattern(pattern) => self.pattern(pattern),
                Clause::Predicate(call) => self.call(call, &Binding::Blank),
                Clause::Function(call, binding) => self.call(call, binding),
                Clause::Rule(call) => self.rule(call),
                _ => clause.bodies().iter().for_each(|body| self.clauses(body)),
            }
        }
    }

    fn pattern(&mut self, pattern: &Pattern) {
        let Some(input) = self.argument_of(pattern.source) else { return };
        if database(self.arguments, Some(input)).is_none() {
            let columns = pattern.terms.iter().map(|term| self.var(*term)).collect();
            return self.uses.relations.push((input, columns));
        }
        self.value_of(self.var(pattern.v()), pattern.source, pattern.a());
        for term in [pattern.e(), pattern.a(), pattern.tx()] {
            self.entity(term, pattern.source);
        }
    }

    fn rule(&mut self, call: &RuleCall) {
        // The rules of a nested query are not parsed.
        let Some(rule) = self.query.rules.get(call.rule) else { return };
        let first = self.shared[call.rule].unwrap_or_else(|| {
            let has_room = self.uses.parents.len() + self.uses.work < MAX_WORK;
            let first = if has_room { self.uses.declare(self.query.vars.len()) } else { self.first };
            let caller = if call.source == SourceId::CALLER { self.caller } else { call.source };
            self.shared[call.rule] = Some(first);
            let mut body = Walk { uses: self.uses, shared: self.shared, first, caller, ..*self };
            rule.branches.iter().for_each(|branch| body.clauses(&branch.clauses));
            self.shared[call.rule] = (!has_room).then_some(first);
            first
        });
        for (at, argument) in call.args.iter().enumerate() {
            let argument = self.operand(*argument);
            rule.branches
                .iter()
                .for_each(|branch| self.unite(argument, Some(first + branch.head[at].0 as usize)));
        }
    }

    fn call(&mut self, call: &Call, binding: &Binding) {
        let term = |at: usize| call.args.get(at).map_or(Term::Blank, term_of);
        let (first, results) = (self.var(term(0)), columns(binding, self.first));
        let source =
            if let Some(Arg::Source(source)) = call.args.first() { *source } else { SourceId::CALLER };
        let name = call.function.name();
        if NUMERIC_PARTS.iter().any(|part| name.contains(part)) && name != "bit-test" {
            self.number(results[0]);
        }
        match (call.function, name, binding) {
            (Function::Compare(_), ..) | (_, "compare", _) => self.compare(call, By::Order),
            (Function::Equal | Function::NotEqual, ..) => self.compare(call, By::Equality),
            (_, "contains?", _) => {
                self.uses.collections.extend(first);
                self.compare(call, By::Equality);
            }
            (Function::GetElse, _, Binding::Scalar(_)) => {
                self.entity(term(1), source);
                self.value_of(results[0], source, term(2));
                let default = self.operand(term(3));
                self.uses.defaults.extend(results[0].zip(default));
            }
            (_, "coalesce", Binding::Scalar(_)) => self.coalesce(call, results[0]),
            (Function::Missing | Function::GetSome, ..) => {
                self.entity(term(1), source);
                (2..call.args.len())
                    .for_each(|at| self.value_of(results.get(1).copied().flatten(), source, term(at)));
            }
            (_, "tuple" | "vector", Binding::Scalar(_)) => {
                let elements = call.args.iter().map(|arg| self.var(term_of(arg))).collect();
                self.uses.tuples.extend(results[0].map(|tuple| (tuple, elements)));
            }
            (Function::Untuple, _, Binding::Tuple(_)) => {
                self.uses.tuples.extend(first.map(|tuple| (tuple, results)))
            }
            (_, "name" | "namespace" | "str" | "subs" | "format" | "date-format", _) => {
                self.note(results[0], None, &TEXT)
            }
            (_, "false?" | "true?", _) => {
                self.uses.constants.extend(first.map(|var| (var, Edn::bool(name == "true?"))))
            }
            _ if name.ends_with("blank?") => {
                self.uses.constants.extend(first.map(|var| (var, Edn::string(""))));
                self.note(first, None, &TEXT);
            }
            (_, "string?" | "keyword?" | "boolean?" | "number?" | "int?" | "inst?" | "uuid?", _) => {
                self.uses.type_tested.extend(first)
            }
            (Function::Query, ..) => self.nested(call, results),
            (Function::Members, ..) => self.unite(first, results[0]),
            (Function::Resolve, ..) => {
                let value = self.operand(term(1));
                self.unite(value, results[0]);
            }
            (_, "identity" | "ground", _) => self.bind(first, binding, self.first),
            (function, ..) if matches!(function, Function::Arithmetic(_)) || NUMERIC.contains(&name) => {
                self.number(results[0])
            }
            _ if TEXTUAL.iter().any(|ending| name.ends_with(ending)) => {
                call.args.iter().for_each(|arg| self.note(self.var(term_of(arg)), None, &TEXT));
                self.note(
                    results[0].filter(|_| name.ends_with("-case") || name.ends_with("trim")),
                    None,
                    &TEXT,
                );
            }
            _ => {}
        }
    }

    fn coalesce(&mut self, call: &Call, result: Option<usize>) {
        self.unite(result, self.var(term_of(&call.args[0])));
        for arg in &call.args[1..] {
            let default = self.operand(term_of(arg));
            self.uses.defaults.extend(result.zip(default));
        }
    }

    fn compare(&mut self, call: &Call, by: By) {
        let operands: Vec<usize> = call.args.iter().filter_map(|arg| self.operand(term_of(arg))).collect();
        self.uses.compared.extend(operands.windows(2).map(|pair| ([pair[0], pair[1]], by)));
    }

    fn nested(&mut self, call: &Call, results: Vec<Option<usize>>) {
        let Some((Arg::Const(form), args)) = call.args.split_first() else { return };
        let Ok(inner) = parse(self.query.constant(*form)) else { return };
        let input = |arg: &Arg| if let Arg::Source(source) = arg { self.argument_of(*source) } else { None };
        let inputs: Vec<_> = args.iter().map(input).collect();
        let first = query(self.uses, &inner, self.arguments, &inputs);
        for (arg, input) in args.iter().zip(&inner.inputs) {
            if let Input::Binding(binding, _) = input {
                let value = self.operand(term_of(arg));
                self.bind(value, binding, first);
            }
        }
        for (bound, element) in results.into_iter().zip(&inner.find.elements) {
            use Aggregate::{Avg, Count, CountDistinct, Max, Min, Sum};
            match element {
                FindElem::Var(var, _) | FindElem::Aggregate { aggregate: Min | Max, var, .. } => {
                    self.unite(bound, Some(first + var.0 as usize));
                }
                FindElem::Aggregate { aggregate: Avg | Count | CountDistinct | Sum, .. } => {
                    self.number(bound)
                }
                _ => {}
            }
        }
    }

    /// Notes that `value` is bound to `binding`, whose variables are numbered from `first`.
    fn bind(&mut self, value: Option<usize>, binding: &Binding, first: usize) {
        if let Binding::Scalar(_) | Binding::Collection(_) = binding {
            self.uses.collections.extend(value.filter(|_| matches!(binding, Binding::Collection(_))));
            self.unite(value, columns(binding, first)[0]);
        }
    }

    fn value_of(&mut self, value: Option<usize>, source: SourceId, attribute: Term) {
        let source = self.argument_of(source);
        if let Term::Const(name) = attribute {
            self.uses.direct.extend(value.zip(Use::named(self.arguments, source, self.query.constant(name))));
        } else {
            self.uses.dynamic.extend(value.zip(self.var(attribute)).map(|pair| (pair.into(), source)));
        }
    }

    fn entity(&mut self, term: Term, source: SourceId) {
        self.note(self.var(term), self.argument_of(source), &ENTITY);
    }

    fn number(&mut self, var: Option<usize>) {
        self.note(var, None, &NUMBER);
    }

    fn note(&mut self, var: Option<usize>, source: Option<usize>, attribute: &Arc<Attribute>) {
        self.uses
            .direct
            .extend(var.map(|var| (var, Use { source, attribute: attribute.clone(), by: By::Pattern })));
    }

    fn unite(&mut self, x: Option<usize>, y: Option<usize>) {
        if let Some((x, y)) = x.zip(y) {
            self.uses.unite(x, y);
        }
    }

    /// The number of a variable, or a new one for a constant.
    fn operand(&mut self, term: Term) -> Option<usize> {
        let Term::Const(constant) = term else { return self.var(term) };
        let var = self.uses.declare(1);
        self.uses.work += super::elements(self.query.constant(constant)).len();
        self.uses.constants.push((var, self.query.constant(constant).clone()));
        Some(var)
    }

    fn var(&self, term: Term) -> Option<usize> {
        if let Term::Var(var) = term { Some(self.first + var.0 as usize) } else { None }
    }

    fn argument_of(&self, source: SourceId) -> Option<usize> {
        let source = if source == SourceId::CALLER { self.caller } else { source };
        *self.inputs.get(self.query.sources.get(usize::from(source.0))?.input)?
    }
}

fn term_of(arg: &Arg) -> Term {
    match arg {
        Arg::Var(var) => Term::Var(*var),
        Arg::Const(constant) => Term::Const(*constant),
        Arg::Source(_) => Term::Blank,
    }
}
