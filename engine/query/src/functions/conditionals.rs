//! `if`, `and`, `or` and related forms as functions. Their arguments are already evaluated. This module also describes
//! which arguments they use and how functions treat nil, so that a nested call is evaluated only where it is needed.

use annals_db::Value;
use annals_edn::{Code, Error, Symbol};

use crate::functions::{Arithmetic, CallResult, Function, calendar};
use crate::values::datum::Datum;
use crate::values::number::{Number, calculate};

pub(crate) const COALESCE: &str = "coalesce";

/// The functions that return one of their arguments, or nil.
const CONDITIONALS: [&str; 8] = ["if", "if-not", "when", "when-not", "and", "or", "cond", COALESCE];
/// The other functions that accept nil as a value. They never return it.
#[rustfmt::skip]
const ACCEPT_NIL: [&str; 12] = [
    "nil?", "some?", "not", "true?", "false?", "boolean", "str", "clojure.string/blank?", "tuple", "vector", "list",
    "hash-map",
];
/// Common functions that never return nil, apart from predicates, `clojure.math` and the calendar.
#[rustfmt::skip]
const NEVER_NIL: &[&str] = &[
    "<", "<=", ">", ">=", "=", "not=", "==", "+", "-", "*", "/", "inc", "dec", "abs", "min", "max", "quot", "rem", "mod",
    "long", "int", "double", "float", "bigint", "bigdec", ".setScale", ".round", ".divide", "count", "subs", "name",
    "format", "clojure.string/lower-case", "clojure.string/upper-case", "clojure.string/trim", "year", "month", "day",
    "inst-ms", "date-format", "get-else", "resolve", "members", "convert",
];

/// A condition on an argument of a conditional.
#[derive(Clone, Copy)]
pub(crate) enum Test {
    Passes,
    Fails,
    IsNil,
}

impl Test {
    /// The predicate for it.
    pub(crate) fn function(self) -> Function {
        let name = match self {
            Test::Passes => "boolean",
            Test::Fails => "not",
            Test::IsNil => "nil?",
        };
        Function::resolve(&Symbol::new(name), 1).expect("the tests are built in")
    }
}

/// The conditions on its earlier arguments under which `function` uses the one at `position`.
pub(crate) fn selecting_tests(function: Function, position: usize) -> Vec<(usize, Test)> {
    let all_earlier = |test: Test| (0..position).map(|at| (at, test)).collect();
    match (function.name(), position) {
        ("if", 1) | ("if-not", 2) | ("when", 1..) => vec![(0, Test::Passes)],
        ("if", 2) | ("if-not", 1) | ("when-not", 1..) => vec![(0, Test::Fails)],
        ("and", _) => all_earlier(Test::Passes),
        ("or", _) => all_earlier(Test::Fails),
        (COALESCE, _) => all_earlier(Test::IsNil),
        ("cond", _) => {
            let test = |at: usize| (at, if at + 1 == position { Test::Passes } else { Test::Fails });
            (0..position).step_by(2).map(test).collect()
        }
        _ => Vec::new(),
    }
}

/// Whether `function` receives a missing value as nil. Any other has no result then.
pub(crate) fn accepts_nil(function: Function) -> bool {
    is_conditional(function) || ACCEPT_NIL.contains(&function.name())
}

/// Whether `function` returns one of its arguments, or nil.
pub(crate) fn is_conditional(function: Function) -> bool {
    CONDITIONALS.contains(&function.name())
}

/// False if no arguments make `function` fail.
pub(crate) fn may_fail(function: Function) -> bool {
    let is_test = matches!(function, Function::Compare(_) | Function::Equal | Function::NotEqual)
        || matches!(function, Function::Resolve | Function::Members)
        || matches!(function.name(), "nil?" | "some?" | "not" | "true?" | "false?" | "boolean");
    !is_test && !is_conditional(function)
}

/// False if a call always has a result, given which of its arguments may be nil. `has_else` is true if the last test of a
/// `cond` always passes.
pub(crate) fn may_return_nil(function: Function, nil_args: &[bool], has_else: bool) -> bool {
    match (function.name(), nil_args) {
        ("if" | "if-not", [_, then, other]) => *then || *other,
        ("or" | COALESCE, [.., last]) => *last,
        ("and", _) => nil_args.contains(&true),
        ("cond", _) => !has_else || nil_args.iter().skip(1).step_by(2).any(|is_nil| *is_nil),
        (name, _) if ACCEPT_NIL.contains(&name) => false,
        (name, _) => {
            let is_predicate = name.ends_with('?') && !function.is_registered();
            let has_result = is_predicate
                || NEVER_NIL.contains(&name)
                || calendar::NAMES.contains(&name)
                || name.starts_with("clojure.math/");
            !has_result || nil_args.contains(&true)
        }
    }
}

fn or_nil(chosen: Option<&Datum>) -> CallResult {
    Ok(chosen.cloned().unwrap_or(Datum::Nil))
}

/// `if` (`wanted` is true) and `if-not`.
pub(super) fn choose(wanted: bool, args: &[Datum]) -> CallResult {
    or_nil(args.get(if args[0].truthy() == wanted { 1 } else { 2 }))
}

/// `when` (`wanted` is true) and `when-not`.
pub(super) fn when(wanted: bool, args: &[Datum]) -> CallResult {
    or_nil(args[1..].last().filter(|_| args[0].truthy() == wanted))
}

pub(super) fn and(args: &[Datum]) -> CallResult {
    Ok(args.iter().find(|arg| !arg.truthy()).or(args.last()).cloned().unwrap_or(Datum::bool(true)))
}

pub(super) fn or(args: &[Datum]) -> CallResult {
    or_nil(args.iter().find(|arg| arg.truthy()).or(args.last()))
}

/// The first argument that is not nil. An integer gets the type of the last, if that is another kind of number.
pub(super) fn coalesce(args: &[Datum]) -> CallResult {
    let Some(chosen) = args.iter().find(|arg| !matches!(arg, Datum::Nil)) else { return Ok(Datum::Nil) };
    let number = |datum: &Datum| Number::of(&datum.value()?.as_ref());
    let zero = match args.last().and_then(Datum::value) {
        Some(Value::Double(_)) => Number::Double(0.0),
        Some(Value::BigDec(_)) => Number::BigDec(0.into()),
        _ => return Ok(chosen.clone()),
    };
    match number(chosen) {
        Some(integer @ (Number::Long(_) | Number::BigInt(_))) => {
            Ok(calculate(Arithmetic::Add, &integer, &zero)?.into_value().into())
        }
        _ => Ok(chosen.clone()),
    }
}

pub(super) fn cond(args: &[Datum]) -> CallResult {
    let (pairs, []) = args.as_chunks::<2>() else {
        return Err(Error::new(Code::FunctionFailed, "cond takes pairs of a test and a value")
            .with("function", "cond")
            .hint("write :else before the default value: (cond ?test 1 :else 0)"));
    };
    or_nil(pairs.iter().find(|[test, _]| test.truthy()).map(|[_, value]| value))
}
