//! `:find`, `:with` and the return maps.

use std::sync::Arc;

use annals_edn::counted;
use annals_edn::{Code, Edn, Error, Node, Span, Symbol};

use super::clauses::operand;
use super::expressions::operand_name;
use super::names::Names;
use super::sections::Sections;
use super::{aggregate_hint, called, invalid, is_symbol, source, variable};
use crate::functions::{Aggregate, PERCENTILE};
use crate::syntax::ast::{
    At, Clause, Find, FindElem, FindShape, Input, KeyKind, PullSpec, ReturnMap, SourceId, VarId,
};
use crate::syntax::pull_pattern::Pattern;
use crate::values::datum::Datum;
use crate::values::number::Number;

/// The columns and their shape. Appends the clauses that compute the operands of aggregates.
pub(crate) fn parse(
    sections: &Sections<'_>,
    names: &mut Names,
    inputs: &[Input],
    clauses: &mut Vec<Clause>,
) -> Result<Find, Error> {
    let forms = sections.find.expect("a complete query has :find").forms;
    let (shape, columns) = match forms {
        [one @ Edn { node: Node::Vector(inner), span }] if called(one).is_none() => match inner.as_slice() {
            [] => return Err(invalid(*span, ":find is empty")),
            [column, dots] if is_symbol(dots, "...") => (FindShape::Collection, std::slice::from_ref(column)),
            columns => (FindShape::Tuple, columns),
        },
        [column, dot] if is_symbol(dot, ".") => (FindShape::Scalar, std::slice::from_ref(column)),
        columns => (FindShape::Relation, columns),
    };
    let mut element = |form| element(form, names, inputs, clauses);
    let elements = columns.iter().map(&mut element).collect::<Result<_, _>>()?;
    Ok(Find { shape, elements })
}

fn element(
    form: &Edn,
    names: &mut Names,
    inputs: &[Input],
    clauses: &mut Vec<Clause>,
) -> Result<FindElem, Error> {
    if variable(form).is_some() {
        return Ok(FindElem::Var(column_var(form, names)?, At(form.span)));
    }
    let Some(items) = called(form) else { return Err(not_a_variable(form)) };
    match items {
        [head, rest @ ..] if is_symbol(head, "pull") => pull(form, rest, names, inputs),
        [head, rest @ ..] => match head.as_symbol() {
            Some(name) => aggregate(form, name, rest, names, clauses),
            None => Err(not_a_variable(head)),
        },
        [] => Err(not_a_variable(form)),
    }
}

fn column_var(form: &Edn, names: &mut Names) -> Result<VarId, Error> {
    let name = variable(form).ok_or_else(|| not_a_variable(form))?;
    names.known_var(name).ok_or_else(|| unbound(name, form))
}

/// The error for a column that no clause or input mentions.
fn unbound(name: &Symbol, form: &Edn) -> Error {
    Error::new(Code::UnboundQueryVariables, format!("unbound variable {name}"))
        .at(form.span)
        .with("variable", name)
        .hint(format!("bind {name} in :in, or in a :where clause outside any not clause"))
}

fn not_a_variable(form: &Edn) -> Error {
    let error =
        invalid(form.span, "an element of :find must be a variable, an aggregate or a pull expression");
    match is_symbol(form, "*") {
        true => error.hint("write (pull ?e [*]) for all attributes of ?e, and (count ?e) to count entities"),
        false => error,
    }
}

fn pull(form: &Edn, args: &[Edn], names: &mut Names, inputs: &[Input]) -> Result<FindElem, Error> {
    let (from, var, pattern) = match args {
        [from, var, pattern] => {
            let name = source(from).ok_or_else(|| invalid(from.span, "expected a data source"))?;
            (names.source(name, from.span)?, var, pattern)
        }
        [var, pattern] => (pulled_from(form, names, inputs)?, var, pattern),
        _ => return Err(Error::new(Code::InvalidPull, "pull takes an entity and a pattern").at(form.span)),
    };
    let var = column_var(var, names)?;
    let pattern = match pattern.as_symbol() {
        Some(name) if variable(pattern).is_none() => PullSpec::Input(pull_input(name, pattern, inputs)?),
        Some(_) => {
            let error = Error::new(Code::InvalidPull, "a pull pattern cannot be a variable").at(pattern.span);
            return Err(
                error.hint("use a symbol without a question mark, both in :in and in the pull expression")
            );
        }
        None => PullSpec::Literal(Arc::new(Pattern::parse(pattern)?)),
    };
    Ok(FindElem::Pull { source: from, var, pattern, at: At(form.span) })
}

/// The source of a pull that names none: `$`, or else the first input, as in Datomic.
fn pulled_from(form: &Edn, names: &Names, inputs: &[Input]) -> Result<SourceId, Error> {
    match (names.implied(), inputs.first()) {
        (None, Some(Input::Source(first, _))) => Ok(*first),
        _ => names.default_source(form.span),
    }
}

fn pull_input(name: &Symbol, form: &Edn, inputs: &[Input]) -> Result<usize, Error> {
    let found = inputs.iter().position(|input| matches!(input, Input::Pull(known, _) if known == name));
    found.ok_or_else(|| {
        Error::new(Code::InvalidPull, format!("unknown input {name}"))
            .at(form.span)
            .hint(format!("add {name} to :in, or write the pattern as a vector"))
    })
}

/// The linked form of a stored aggregate: `(annals/aggregate [query rules name] ?x)`.
pub(crate) const STORED: &str = "annals/aggregate";

fn aggregate(
    form: &Edn,
    name: &Symbol,
    args: &[Edn],
    names: &mut Names,
    clauses: &mut Vec<Clause>,
) -> Result<FindElem, Error> {
    if let (STORED, [spelled, var]) = (name.as_str(), args) {
        let constant = names.constant(spelled, true);
        let var = aggregated(name, var, names, clauses)?;
        return Ok(FindElem::Aggregate { aggregate: Aggregate::Stored(constant.0), var, at: At(form.span) });
    }
    if name.as_str() == PERCENTILE {
        let constant = names.constant(&Edn::double(column_fraction(args, form.span, names)?), true);
        let var = aggregated(name, &args[1], names, clauses)?;
        return Ok(FindElem::Aggregate { aggregate: Aggregate::Stored(constant.0), var, at: At(form.span) });
    }
    if !Aggregate::is_named(name) {
        Aggregate::resolve(name, None).map_err(|error| error.at(form.span))?;
    }
    let (number, var) = match args {
        [var] => (None, var),
        [number, var] => match number.node {
            Node::Long(n) if n >= 0 => (Some(n as u64), var),
            _ => {
                // If the aggregate takes no count, report that instead.
                Aggregate::resolve(name, Some(1)).map_err(|error| error.at(form.span))?;
                let message = format!("the count of {name} must be a non-negative integer literal");
                return Err(invalid(number.span, message));
            }
        },
        _ => {
            return Err(invalid(form.span, format!("{name} takes one variable, or a number and a variable")));
        }
    };
    let aggregate = Aggregate::resolve(name, number).map_err(|error| error.at(form.span))?;
    Ok(FindElem::Aggregate { aggregate, var: aggregated(name, var, names, clauses)?, at: At(form.span) })
}

/// The variable for `form`, which is the operand of the aggregate `name`.
fn aggregated(
    name: &Symbol,
    form: &Edn,
    names: &mut Names,
    clauses: &mut Vec<Clause>,
) -> Result<VarId, Error> {
    match called(form) {
        None => column_var(form, names),
        Some([_, _]) if aggregate_hint(form).is_some() => Err(nested_aggregate(name, form)),
        Some(_) => operand(form, names, clauses),
    }
}

/// The variable that `form` names: itself, or the one for an operand of an aggregate or a window.
pub(super) fn known_operand(form: &Edn, names: &Names) -> Option<VarId> {
    match variable(form) {
        Some(name) => names.known_var(name),
        None => names.known_var(&operand_name(form)),
    }
}

/// As [`fraction`], for a column, in which it can be an input. The value of that input is written into the query before it
/// is prepared, so only an analysis without arguments sees the placeholder.
pub(super) fn column_fraction(args: &[Edn], at: Span, names: &Names) -> Result<f64, Error> {
    const PLACEHOLDER: f64 = 0.5;
    match args {
        [input, _] if names.is_single_input(input) => Ok(PLACEHOLDER),
        _ => fraction(args, at),
    }
}

/// The first of the two arguments of the percentile at `at`.
pub(crate) fn fraction(args: &[Edn], at: Span) -> Result<f64, Error> {
    let number = |form| Number::from_datum(&Datum::from_edn(form).ok()?).ok();
    match args {
        [fraction, _] if let Some(fraction @ 0.0..=1.0) = number(fraction).map(|it| it.to_f64()) => {
            Ok(fraction)
        }
        _ => Err(invalid(
            at,
            "percentile takes a fraction from 0 to 1 as a literal or an input, and a variable",
        )
        .hint("write (percentile 0.95 ?x) for the 95th percentile")),
    }
}

/// The error for `(max (count ?x))`, in which `count` can be an aggregate or a function.
fn nested_aggregate(name: &Symbol, call: &Edn) -> Error {
    let mut hint = format!(
        "bind the inner aggregate with a nested query, [(q [:find ?group {call} :where …] $) [[?group ?y]]], then \
         use :find ({name} ?y) :with ?group"
    );
    if let Some([head, arg]) = called(call)
        && is_symbol(head, "count")
    {
        hint += &format!("; for the length of a string or a collection, write ({name} (.length {arg}))");
    }
    invalid(call.span, "aggregates cannot be nested").hint(hint)
}

/// `:with`
pub(crate) fn with(sections: &Sections<'_>, names: &mut Names) -> Result<Vec<VarId>, Error> {
    let Some(part) = sections.with else { return Ok(Vec::new()) };
    part.forms.iter().map(|form| known_operand(form, names).ok_or_else(|| invalid_with(form))).collect()
}

fn invalid_with(form: &Edn) -> Error {
    if let Some(name) = variable(form) {
        return unbound(name, form);
    }
    let error = invalid(form.span, ":with accepts only variables");
    match aggregate_hint(form) {
        Some(hint) => error.hint(hint),
        None => error,
    }
}

/// `:keys`, `:syms` or `:strs`
pub(crate) fn return_map(sections: &Sections<'_>, find: &Find) -> Result<Option<ReturnMap>, Error> {
    let all =
        [(KeyKind::Keys, sections.keys), (KeyKind::Syms, sections.syms), (KeyKind::Strs, sections.strs)];
    let mut given = all.into_iter().filter_map(|(kind, part)| part.map(|part| (kind, part)));
    let Some((kind, part)) = given.next() else { return Ok(None) };
    if let Some((_, second)) = given.next() {
        return Err(invalid(second.span, "a query can have only one of :keys, :syms and :strs"));
    }
    if find.shape != FindShape::Relation {
        return Err(invalid(part.span, "return maps require a relation in :find, without brackets or a dot"));
    }
    let name = |form: &Edn| match form.as_symbol() {
        Some(name) if !name.as_str().starts_with(['?', '$', '%']) => Ok(name.clone()),
        _ => Err(invalid(form.span, "return map keys must be plain symbols")),
    };
    let names: Vec<Symbol> = part.forms.iter().map(name).collect::<Result<_, _>>()?;
    if names.len() != find.elements.len() {
        let message = format!(
            "the query has {} but {}",
            counted(find.elements.len(), "column"),
            counted(names.len(), "key")
        );
        return Err(invalid(part.span, message).hint("specify one key per column"));
    }
    let repeated = names.iter().enumerate().find(|(at, name)| names[..*at].contains(name));
    if let Some((at, name)) = repeated {
        return Err(invalid(part.forms[at].span, format!("duplicate return map key {name}")));
    }
    Ok(Some(ReturnMap { kind, names }))
}
