//! The result types of functions, aggregates and windows. A result that is not listed can have any type.

use annals_db::ValueType;
use annals_edn::{Edn, Node};

use super::types::{Kind, Types};
use crate::functions::conditionals::is_conditional;
use crate::functions::window::WindowFunction;
use crate::functions::{Aggregate, Function};
use crate::values::datum::Datum;

/// The functions whose result has one type, unless it is nil. Those whose name ends with `?` return a boolean.
#[rustfmt::skip]
const RESULTS: &[(Types, &[&str])] = &[
    (Types::of(&[ValueType::Boolean]), &[
        "<", "<=", ">", ">=", "=", "not=", "==", "not", "boolean", "bit-test", "parse-boolean", ".matches", ".equals",
        ".equalsIgnoreCase", ".before", ".after",
    ]),
    (Types::of(&[ValueType::Long]), &[
        "basis-t", "compare", "long", "int", ".signum", ".scale", ".precision", ".intValueExact", ".longValueExact",
        "bit-not", "bit-and-not", "bit-set", "bit-clear", "bit-flip", "unsigned-bit-shift-right", "bit-and", "bit-or",
        "bit-xor", "bit-shift-left", "bit-shift-right", "clojure.math/round", "parse-long", "Long/parseLong", "inst-ms",
        "clojure.string/index-of", "clojure.string/last-index-of", ".compareTo", ".compareToIgnoreCase", ".indexOf",
        ".lastIndexOf", "year", "month", "day", "date-part", ".getYear", ".getMonth", ".getDate", ".getDay", ".getHours",
        ".getMinutes", ".getSeconds", "tx->t", "count",
    ]),
    (Types::of(&[ValueType::Double]), &[
        "double", "parse-double", "Double/parseDouble", "clojure.math/sqrt", "clojure.math/floor", "clojure.math/ceil",
        "clojure.math/cbrt", "clojure.math/rint", "clojure.math/exp", "clojure.math/log", "clojure.math/log10",
        "clojure.math/signum", "clojure.math/sin", "clojure.math/cos", "clojure.math/tan", "clojure.math/asin",
        "clojure.math/acos", "clojure.math/atan", "clojure.math/atan2", "clojure.math/hypot", "clojure.math/pow",
        "cosine", "dot", "l2",
    ]),
    (Types::of(&[ValueType::Float]), &["float"]),
    (Types::of(&[ValueType::BigInt]), &["bigint", ".unscaledValue", ".toBigIntegerExact"]),
    (Types::of(&[ValueType::BigDec]), &[
        "bigdec", "BigDecimal.", "BigDecimal/valueOf", ".setScale", ".round", ".stripTrailingZeros", ".movePointLeft",
        ".movePointRight", ".scaleByPowerOfTen",
    ]),
    (Types::of(&[ValueType::String]), &[
        "annals/principal", "str", "subs", "name", "namespace", "format", "pr-str", "sort-key", ".toPlainString",
        "clojure.string/upper-case", "clojure.string/lower-case", "clojure.string/capitalize", "clojure.string/trim",
        "clojure.string/triml", "clojure.string/trimr", "clojure.string/trim-newline", "clojure.string/reverse",
        "clojure.string/join", "clojure.string/replace", "clojure.string/replace-first", "re-replace", ".replaceFirst",
        "date-format",
    ]),
    (Types::of(&[ValueType::Instant]), &[
        "java.util.Date.", ".toInstant", "clojure.instant/read-instant-date", "date-trunc", "date-add",
    ]),
    (Types::of(&[ValueType::Keyword]), &["keyword", "ident"]),
    (Types::of(&[ValueType::Symbol]), &["symbol"]),
    (Types::of(&[ValueType::Uuid]), &["parse-uuid"]),
    (Types::VECTOR, &[
        "tuple", "vector", "list", "vec", "range", "clojure.string/split", "clojure.string/split-lines",
    ]),
    (Types::KEYED, &[
        "set", "hash-set", "hash-map", "zipmap", "frequencies", "group-by", "clojure.set/union",
        "clojure.set/intersection", "clojure.set/difference",
    ]),
    (Types::OTHER, &["entity"]),
];

/// The functions whose result is of the widest numeric type among their arguments.
#[rustfmt::skip]
const ARITHMETIC: &[&str] = &[
    "+", "-", "*", "/", "inc", "dec", "abs", "quot", "rem", "mod", ".add", ".subtract", ".multiply", ".negate",
];

/// The result of a function that reads no attribute. `args` describe copies of its arguments.
pub(super) fn of_function(function: Function, args: &[Kind]) -> Kind {
    let name = function.name();
    match (name, args) {
        ("ground" | "identity" | "min" | "max", _) => one_of(args.iter()),
        _ if is_conditional(function) => {
            one_of(chosen_arguments(function, args.len()).into_iter().map(|at| &args[at]))
        }
        (".divide" | ".remainder" | ".divideToIntegralValue", [x, y, ..]) => Kind::of(widest(&[*x, *y])),
        // The last argument of a method can be a math context.
        (".add" | ".subtract" | ".multiply", [x, y, _]) => Kind::of(widest(&[*x, *y])),
        _ if ARITHMETIC.contains(&name) => Kind::of(widest(args)),
        // The name of a registered function has another namespace.
        _ if name.ends_with('?') && (name.starts_with("clojure.") || !name.contains('/')) => {
            Kind::of(ValueType::Boolean.into())
        }
        _ => {
            let listed = RESULTS.iter().find(|(_, names)| names.contains(&name));
            listed.map_or(Kind::UNKNOWN, |(types, _)| Kind::of(*types))
        }
    }
}

/// The positions of the arguments that a conditional can return. Any other function has none.
pub(super) fn chosen_arguments(function: Function, count: usize) -> Vec<usize> {
    match function.name() {
        "or" | "and" | "coalesce" => (0..count).collect(),
        "if" | "if-not" | "when" | "when-not" => (1..count).collect(),
        "cond" => (1..count).step_by(2).collect(),
        _ => Vec::new(),
    }
}

/// The result of `aggregate` over values of the kind `values`.
pub(super) fn of_aggregate(aggregate: Aggregate, values: Kind) -> Kind {
    Kind::of(match aggregate {
        Aggregate::Min | Aggregate::Max | Aggregate::Rand => return values,
        Aggregate::Count | Aggregate::CountDistinct => ValueType::Long.into(),
        Aggregate::Sum => widest(&[values]),
        Aggregate::Avg | Aggregate::Variance | Aggregate::Stddev => ValueType::Double.into(),
        Aggregate::Median if values.types().is_within(Types::NUMBERS) => Types::NUMBERS,
        Aggregate::Distinct if values.may_be_name() => Types::KEYED,
        Aggregate::Distinct => Types::OTHER,
        Aggregate::MinN(_) | Aggregate::MaxN(_) | Aggregate::RandN(_) | Aggregate::Sample(_) => Types::VECTOR,
        _ => Types::ANY,
    })
}

/// The result of a window over values of the kind `values`.
pub(super) fn of_window(function: &WindowFunction, values: Kind) -> Kind {
    match function {
        WindowFunction::RowNumber
        | WindowFunction::Rank
        | WindowFunction::DenseRank
        | WindowFunction::Ntile(_) => Kind::of(ValueType::Long.into()),
        WindowFunction::Shift(_, Datum::Nil)
        | WindowFunction::FirstValue(_)
        | WindowFunction::LastValue(_) => values,
        WindowFunction::Shift(_, default) => values.or(Kind::of(Types::of_form(&default.to_edn()))),
        WindowFunction::Aggregate(aggregate, _) => of_aggregate(*aggregate, values),
        WindowFunction::Percentile(_) => Kind::of(ValueType::Double.into()),
    }
}

/// An element of the literal `collection`.
pub(super) fn of_elements(collection: &Edn) -> Kind {
    match &collection.node {
        Node::Vector(items) | Node::List(items) | Node::Set(items) => {
            one_of(Vec::from_iter(items.iter().map(|item| Kind::of(Types::of_form(item)))).iter())
        }
        _ => Kind::UNKNOWN,
    }
}

/// A value that is one of `values`.
pub(super) fn one_of<'k>(values: impl Iterator<Item = &'k Kind>) -> Kind {
    let present = values.copied().filter(|kind| kind.types() != Types::NONE);
    present.reduce(Kind::or).unwrap_or(Kind::UNKNOWN)
}

/// The type of arithmetic on `args`.
fn widest(args: &[Kind]) -> Types {
    let all_within = |types: Types| args.iter().all(|arg| arg.types().is_within(types));
    let any_within = |types: Types| args.iter().any(|arg| arg.types().is_within(types));
    let decimals = Types::from(ValueType::BigDec);
    if all_within(Types::INTEGERS) {
        ValueType::Long.into()
    } else if any_within(Types::FLOATS) {
        ValueType::Double.into()
    } else if all_within(Types::INTEGERS | decimals) && any_within(decimals) {
        decimals
    } else {
        Types::NUMBERS
    }
}
