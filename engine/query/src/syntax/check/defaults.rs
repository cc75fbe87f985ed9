//! Converts the numeric literals of a `coalesce` to the type of its other arguments, so that `(coalesce ?price 0)` has one
//! type in all rows. The call cannot do that itself, because nil has no type.

use annals_db::{Schema, ValueType};
use annals_edn::{Edn, Node, Symbol};
use rustc_hash::FxHashMap;

use super::InputShape;
use crate::functions::conditionals::COALESCE;
use crate::functions::window::WindowFunction;
use crate::functions::{Aggregate, Function};
use crate::syntax::ast::{
    Arg, Binding, Call, Clause, ConstId, FindElem, Query, SourceId, Term, VarId, visit_clauses,
};
use crate::syntax::parse::parse;
use crate::values::datum::Datum;

/// The maximum length of the chain of clauses through which a type is traced, which protects the stack.
const MAX_CHAIN: usize = 64;

/// The numeric types other than long. Arithmetic on two of them returns the later one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum NumberType {
    BigInt,
    Decimal,
    Float,
    Double,
}

/// Converts the literals of `query`.
pub(super) fn convert(query: &mut Query, inputs: &[InputShape]) {
    if query.find_call(|function| function.name() == COALESCE).is_none() {
        return;
    }
    let schema = |input: usize| match &inputs[input] {
        InputShape::Db(schema) => Some(&**schema),
        InputShape::Count | InputShape::Columns(_) | InputShape::Data => None,
    };
    let mut types = Types::new(query, query.sources.iter().map(|source| schema(source.input)).collect());
    let mut literals: Vec<(ConstId, NumberType)> = Vec::new();
    for call in std::mem::take(&mut types.coalesces) {
        let Some(ty) = call.vars().filter_map(|var| types.of_var(var, 0)).max() else { continue };
        for arg in &call.args {
            if let Arg::Const(id) = arg {
                literals.push((*id, ty));
            }
        }
    }
    for (id, ty) in literals {
        let form = &mut query.constants[id.0 as usize].form;
        if let Some(converted) = ty.convert(form) {
            form.node = converted.node;
        }
    }
}

impl NumberType {
    fn of_attribute(ty: ValueType) -> Option<NumberType> {
        match ty {
            ValueType::BigInt => Some(NumberType::BigInt),
            ValueType::BigDec => Some(NumberType::Decimal),
            ValueType::Float => Some(NumberType::Float),
            ValueType::Double => Some(NumberType::Double),
            _ => None,
        }
    }

    fn of_literal(form: &Edn) -> Option<NumberType> {
        NumberType::of_attribute(Datum::from_edn(form).ok()?.value()?.value_type())
    }

    /// The type of a sum or a product, in which a float counts as a double.
    fn computed(self) -> NumberType {
        if self == NumberType::Float { NumberType::Double } else { self }
    }

    /// `None` if `form` is not a number that this type can represent.
    fn convert(self, form: &Edn) -> Option<Edn> {
        let name = match (self, &form.node) {
            (_, Node::Str(_) | Node::Char(_)) => return None,
            (NumberType::BigInt, Node::Long(_)) => "bigint",
            (NumberType::BigInt, _) => return None,
            (NumberType::Decimal, _) => "bigdec",
            (NumberType::Float, _) => "float",
            (NumberType::Double, _) => "double",
        };
        let function = Function::resolve(&Symbol::new(name), 1).expect("the conversions are built in");
        Some(function.call(&[Datum::from_edn(form).ok()?]).ok()?.to_edn())
    }
}

/// The numeric types of the variables of one query, as far as its text and the schemas determine them.
struct Types<'a> {
    query: &'a Query,
    /// by source
    schemas: Vec<Option<&'a Schema>>,
    /// the clauses that can give each variable a value
    binders: FxHashMap<VarId, Vec<&'a Clause>>,
    coalesces: Vec<&'a Call>,
    known: FxHashMap<VarId, Option<NumberType>>,
}

impl<'a> Types<'a> {
    fn new(query: &'a Query, schemas: Vec<Option<&'a Schema>>) -> Types<'a> {
        let mut binders: FxHashMap<VarId, Vec<&Clause>> = FxHashMap::default();
        let mut coalesces = Vec::new();
        let mut add = |clause: &'a Clause| {
            let var = |term: &Term| if let Term::Var(var) = term { Some(*var) } else { None };
            let bound = match clause {
                Clause::Pattern(pattern) => Vec::from_iter(var(&pattern.v())),
                Clause::Function(_, binding) => binding.vars().collect(),
                Clause::Rule(call) => call.args.iter().filter_map(var).collect(),
                Clause::Window(over) => vec![over.result],
                _ => Vec::new(),
            };
            bound.into_iter().for_each(|var| binders.entry(var).or_default().push(clause));
            if let Clause::Function(call, _) = clause
                && call.function.name() == COALESCE
            {
                coalesces.push(call);
            }
        };
        visit_clauses(&query.clauses, &mut add);
        for branch in query.rules.iter().flat_map(|rule| &rule.branches) {
            visit_clauses(&branch.clauses, &mut add);
        }
        Types { query, schemas, binders, coalesces, known: FxHashMap::default() }
    }

    fn of_var(&mut self, var: VarId, chain: usize) -> Option<NumberType> {
        // Each variable is traced once, which also ends a cycle.
        if chain < MAX_CHAIN
            && let Some(binders) = self.binders.remove(&var)
        {
            let ty = binders.into_iter().filter_map(|clause| self.in_clause(var, clause, chain + 1)).max();
            self.known.insert(var, ty);
        }
        *self.known.get(&var)?
    }

    fn in_clause(&mut self, var: VarId, clause: &'a Clause, chain: usize) -> Option<NumberType> {
        match clause {
            Clause::Pattern(pattern) => match pattern.a() {
                Term::Const(name) => self.of_attribute(pattern.source, name),
                _ => None,
            },
            Clause::Function(call, binding) if call.function == Function::Query => {
                let column = match binding {
                    Binding::Tuple(slots) | Binding::Relation(slots) => {
                        slots.iter().position(|slot| *slot == Some(var))?
                    }
                    _ => 0,
                };
                self.of_subquery(call, column, chain)
            }
            Clause::Function(call, Binding::Scalar(_)) => self.of_call(call, chain),
            Clause::Rule(call) => {
                let at = call.args.iter().position(|arg| *arg == Term::Var(var))?;
                let branches = &self.query.rules.get(call.rule)?.branches;
                branches.iter().filter_map(|branch| self.of_var(branch.head[at], chain)).max()
            }
            Clause::Window(over) => match over.window.function {
                WindowFunction::Percentile(_) => Some(NumberType::Double),
                WindowFunction::Aggregate(aggregate, _) => {
                    self.of_aggregate(aggregate, over.window.value?, chain)
                }
                _ => self.of_var(over.window.value?, chain),
            },
            _ => None,
        }
    }

    fn of_call(&mut self, call: &Call, chain: usize) -> Option<NumberType> {
        let mut widest = |args: &[Arg]| args.iter().filter_map(|arg| self.of_arg(*arg, chain)).max();
        match (call.function.name(), call.args.as_slice()) {
            ("+" | "-" | "*" | "/" | "inc" | "dec" | "abs" | "quot" | "rem" | "mod", args) => {
                widest(args).map(NumberType::computed)
            }
            ("identity" | "ground" | "min" | "max" | "or" | COALESCE, args)
            | ("if" | "if-not" | "when" | "when-not" | "cond", [_, args @ ..]) => widest(args),
            ("bigint", _) => Some(NumberType::BigInt),
            ("bigdec" | ".setScale" | ".round" | ".add" | ".subtract" | ".multiply" | ".divide", _) => {
                Some(NumberType::Decimal)
            }
            ("float", _) => Some(NumberType::Float),
            ("double" | "parse-double" | "Double/parseDouble", _) => Some(NumberType::Double),
            ("get-else", [Arg::Source(source), _, Arg::Const(name), _]) => self.of_attribute(*source, *name),
            ("clojure.math/round", _) => None,
            (name, _) => name.starts_with("clojure.math/").then_some(NumberType::Double),
        }
    }

    fn of_arg(&mut self, arg: Arg, chain: usize) -> Option<NumberType> {
        match arg {
            Arg::Var(var) => self.of_var(var, chain),
            Arg::Const(id) => NumberType::of_literal(self.query.constant(id)),
            Arg::Source(_) => None,
        }
    }

    fn of_subquery(&self, call: &Call, column: usize, chain: usize) -> Option<NumberType> {
        let Arg::Const(form) = call.args[0] else { return None };
        let inner = parse(self.query.constant(form)).ok()?;
        let schema = |input: usize| match call.args.get(input + 1)? {
            Arg::Source(source) => self.schema(*source),
            _ => None,
        };
        let mut types = Types::new(&inner, inner.sources.iter().map(|source| schema(source.input)).collect());
        match inner.find.elements.get(column)? {
            element if inner.percentile(element).is_some() => Some(NumberType::Double),
            FindElem::Var(var, _) => types.of_var(*var, chain),
            FindElem::Aggregate { aggregate, var, .. } => types.of_aggregate(*aggregate, *var, chain),
            FindElem::Pull { .. } => None,
        }
    }

    fn of_aggregate(&mut self, aggregate: Aggregate, var: VarId, chain: usize) -> Option<NumberType> {
        match aggregate {
            Aggregate::Avg | Aggregate::Variance | Aggregate::Stddev => Some(NumberType::Double),
            Aggregate::Sum => self.of_var(var, chain).map(NumberType::computed),
            Aggregate::Min | Aggregate::Max | Aggregate::Median => self.of_var(var, chain),
            _ => None,
        }
    }

    fn of_attribute(&self, source: SourceId, name: ConstId) -> Option<NumberType> {
        let attribute = self.schema(source)?.attribute_of(self.query.constant(name).as_keyword()?)?;
        NumberType::of_attribute(attribute.value_type?)
    }

    /// A rule is assumed to read the first database.
    fn schema(&self, source: SourceId) -> Option<&'a Schema> {
        match source {
            SourceId::CALLER => self.schemas.iter().flatten().next().copied(),
            SourceId(at) => self.schemas[usize::from(at)],
        }
    }
}
