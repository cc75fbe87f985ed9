//! The table of scalar functions, one per line: name, arity and implementation.

use std::cmp::Ordering;

use annals_edn::{Code, Error, Symbol};

use super::by_value::{self, Idents};
use super::conversion::{self, Relation};
use super::higher_order::{self as higher, FunctionArguments};
use super::vectors::Measure;
use super::{
    Comparison, Function, Nested, Scalar, bits, calendar, callee, collections as coll, conditionals,
    decimals, format, maps, math, methods, policies, reading, regexes, registered, search, sequences as seqs,
    text,
};
use crate::values::datum::Datum;
use crate::values::number::{Arithmetic, IntegerDivision};

/// How a function is called.
#[derive(Clone, Copy)]
pub(super) enum Eval {
    /// a pure function of values
    OfValues(fn(&[Datum]) -> Result<Datum, Error>),
    /// a pure function whose result can be far larger than its arguments, and the result's approximate size in bytes
    Expanding(fn(&[Datum]) -> Result<Datum, Error>, fn(&[Datum]) -> usize),
    /// a higher-order function, with the positions of its function arguments
    OfFunctions(fn(&[Datum], &dyn Nested) -> Result<Datum, Error>, FunctionArguments),
    /// a function of the embedding program
    Registered(&'static (dyn Fn(&[Datum]) -> Result<Datum, Error> + Sync)),
}

/// One function of the table.
pub(super) struct Entry {
    pub(super) name: &'static str,
    pub(super) arity: (usize, usize),
    pub(super) eval: Eval,
}

const ANY: usize = usize::MAX;

const fn entry(
    name: &'static str,
    least: usize,
    most: usize,
    eval: fn(&[Datum]) -> Result<Datum, Error>,
) -> Entry {
    Entry { name, arity: (least, most), eval: Eval::OfValues(eval) }
}

const fn expands(
    name: &'static str,
    arity: (usize, usize),
    eval: fn(&[Datum]) -> Result<Datum, Error>,
    bytes: fn(&[Datum]) -> usize,
) -> Entry {
    Entry { name, arity, eval: Eval::Expanding(eval, bytes) }
}

const fn takes(
    name: &'static str,
    (least, most): (usize, usize),
    places: FunctionArguments,
    eval: fn(&[Datum], &dyn Nested) -> Result<Datum, Error>,
) -> Entry {
    Entry { name, arity: (least, most), eval: Eval::OfFunctions(eval, places) }
}

/// Finds a function in the table by name or alias.
pub(super) fn find(name: &str) -> Option<Scalar> {
    let name = ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, name)| name);
    // The static methods of Math have the names of clojure.math.
    let math = name.strip_prefix("Math/");
    let is_named = |known: &str| match math {
        Some(method) => known.strip_prefix("clojure.math/") == Some(method),
        None => known == name,
    };
    entries().position(|entry| is_named(entry.name)).map(|at| Scalar(at as u16))
}

/// The table, followed by the registered functions.
pub(super) fn entries() -> impl Iterator<Item = &'static Entry> {
    TABLE.iter().chain(registered::entries())
}

impl Scalar {
    pub(super) fn entry(self) -> &'static Entry {
        let at = usize::from(self.0);
        let marker = || MARKERS.get(usize::from(u16::MAX - self.0));
        TABLE.get(at).or_else(marker).unwrap_or_else(|| registered::at(at - TABLE.len()))
    }
}

impl Function {
    /// Whether the embedding program defines it.
    pub(super) fn is_registered(self) -> bool {
        matches!(self, Function::Scalar(scalar) if matches!(scalar.entry().eval, Eval::Registered(_)))
    }
}

/// The functions that validation and lowering add to a query. A query cannot name them.
impl Function {
    /// Binds the variables of an `optional` that has no match. If it has arguments, one of them must be nil.
    pub(crate) const NO_MATCH: Function = Function::Scalar(Scalar(u16::MAX));
    /// Stands for a window while names are resolved. Its arguments are the variables that the window reads.
    pub(crate) const WINDOW: Function = Function::Scalar(Scalar(u16::MAX - 1));
    /// The condition under which a `given` does not apply.
    pub(crate) const IS_ABSENT: Function = Function::Scalar(Scalar(u16::MAX - 2));
    /// Keeps an optional value from reaching a clause as nil.
    pub(crate) const IS_PRESENT: Function = Function::Scalar(Scalar(u16::MAX - 3));

    /// Returns its first argument, unless that is written for the type of the second ([`conversion::require_like`]).
    pub(crate) const REQUIRE_LIKE: Function = Function::Scalar(Scalar(u16::MAX - 6));

    /// Converts its first argument to the type of the second ([`conversion::like`]).
    pub(crate) const fn convert_like(relation: Relation) -> Function {
        Function::Scalar(Scalar(u16::MAX - 4 - relation as u16))
    }

    /// Whether it prepares an operand for a comparison, so that its result stands for that operand.
    pub(crate) fn is_adaptation(self) -> bool {
        matches!(self, Function::Resolve | Function::Members)
            || [Relation::Equality, Relation::Order].map(Function::convert_like).contains(&self)
    }

    /// The variant of a comparison for operands whose types can differ ([`by_value`]), if it has one.
    pub(crate) fn by_value(self, idents: Idents) -> Option<Function> {
        let mut variants = (FIRST_BY_VALUE..MARKERS.len()).filter(|at| MARKERS[*at].name == self.name());
        let at = if idents == Idents::Resolved { variants.next() } else { variants.next_back() }?;
        Some(Function::Scalar(Scalar(u16::MAX - at as u16)))
    }

    /// The comparison of which it is the variant by value.
    pub(crate) fn plain(self) -> Function {
        Function::resolve(&Symbol::new(self.name()), 2).expect("a variant has the name of its comparison")
    }

    /// Whether it is a result of [`Function::by_value`].
    pub(crate) fn is_by_value(self) -> bool {
        matches!(self, Function::Scalar(Scalar(at))
            if (FIRST_BY_VALUE..MARKERS.len()).contains(&usize::from(u16::MAX - at)))
    }
}

/// The markers from this index on are comparisons. Of two with one name, the first is for resolved idents.
const FIRST_BY_VALUE: usize = 7;

static MARKERS: [Entry; 17] = [
    entry("no-match", 0, ANY, |_| Err(Error::new(Code::Internal, "an optional was planned as an or"))),
    entry("over", 1, ANY, |_| Err(Error::new(Code::Internal, "a window was planned as a function"))),
    entry("nil?", 1, 1, |args| Ok(Datum::bool(matches!(args[0], Datum::Nil)))),
    entry("some?", 1, 1, |args| Ok(Datum::bool(!matches!(args[0], Datum::Nil)))),
    entry("convert", 2, 2, |args| conversion::like(&args[0], &args[1], Relation::Equality)),
    entry("convert", 2, 2, |args| conversion::like(&args[0], &args[1], Relation::Order)),
    entry("check-type", 2, 2, |args| conversion::require_like(&args[0], &args[1])),
    entry("=", 1, ANY, |args| by_value::all_equal(args, Idents::Resolved).map(Datum::bool)),
    entry("=", 1, ANY, |args| by_value::all_equal(args, Idents::Unresolved).map(Datum::bool)),
    entry("not=", 1, ANY, |args| Ok(Datum::bool(!by_value::all_equal(args, Idents::Resolved)?))),
    entry("not=", 1, ANY, |args| Ok(Datum::bool(!by_value::all_equal(args, Idents::Unresolved)?))),
    entry("distinct?", 1, ANY, |args| by_value::all_distinct(args, Idents::Resolved)),
    entry("distinct?", 1, ANY, |args| by_value::all_distinct(args, Idents::Unresolved)),
    entry("<", 2, 2, |args| by_value::compare(Comparison::Less, args)),
    entry("<=", 2, 2, |args| by_value::compare(Comparison::LessOrEqual, args)),
    entry(">", 2, 2, |args| by_value::compare(Comparison::Greater, args)),
    entry(">=", 2, 2, |args| by_value::compare(Comparison::GreaterOrEqual, args)),
];

/// Alternative names, each with its canonical name.
pub(super) const ALIASES: &[(&str, &str)] = &[
    ("mapv", "map"),
    ("filterv", "filter"),
    ("Long/toString", "str"),
    ("String/valueOf", "str"),
    ("Integer/parseInt", "Long/parseLong"),
    ("Integer/valueOf", "Long/parseLong"),
    ("Long/valueOf", "Long/parseLong"),
    ("Double/valueOf", "Double/parseDouble"),
    ("java.util.UUID/fromString", "parse-uuid"),
    ("Math/floorMod", "mod"),
    (".charAt", "nth"),
    (".concat", "str"),
    (".toString", "str"),
    (".isEmpty", "empty?"),
    (".isBlank", "clojure.string/blank?"),
    (".strip", "clojure.string/trim"),
    (".split", "clojure.string/split"),
    (".replace", "clojure.string/replace"),
    (".replaceAll", "re-replace"),
    (".subSequence", "subs"),
    (".getName", "name"),
    (".getNamespace", "namespace"),
    (".intValue", "int"),
    (".longValue", "long"),
    (".doubleValue", "double"),
    (".floatValue", "float"),
    (".toBigInteger", "bigint"),
    ("biginteger", "bigint"),
    (".abs", "abs"),
    ("java.math.BigDecimal.", "BigDecimal."),
    ("java.math.BigDecimal/valueOf", "BigDecimal/valueOf"),
    ("java.time.Instant/ofEpochMilli", "java.util.Date."),
    ("java.util.Date/from", ".toInstant"),
    (".toEpochMilli", "inst-ms"),
    (".length", "count"),
    (".trim", "clojure.string/trim"),
    (".substring", "subs"),
    (".getTime", "inst-ms"),
    ("Math/abs", "abs"),
    ("Math/max", "max"),
    ("Math/min", "min"),
    (".startsWith", "clojure.string/starts-with?"),
    (".endsWith", "clojure.string/ends-with?"),
    (".contains", "clojure.string/includes?"),
    (".toUpperCase", "clojure.string/upper-case"),
    (".toLowerCase", "clojure.string/lower-case"),
];

/// All scalar functions.
#[rustfmt::skip]
pub(super) static TABLE: &[Entry] = &[
    entry("identity", 1, 1, |args| Ok(args[0].clone())),
    entry("not", 1, 1, |args| Ok(Datum::bool(!args[0].truthy()))),
    entry("boolean", 1, 1, |args| Ok(Datum::bool(args[0].truthy()))),
    entry("nil?", 1, 1, |args| Ok(Datum::bool(matches!(args[0], Datum::Nil)))),
    entry("some?", 1, 1, |args| Ok(Datum::bool(!matches!(args[0], Datum::Nil)))),
    entry("true?", 1, 1, |args| Ok(Datum::bool(args[0] == Datum::bool(true)))),
    entry("false?", 1, 1, |args| Ok(Datum::bool(args[0] == Datum::bool(false)))),
    entry("if", 2, 3, |args| conditionals::choose(true, args)),
    entry("if-not", 2, 3, |args| conditionals::choose(false, args)),
    entry("when", 1, ANY, |args| conditionals::when(true, args)),
    entry("when-not", 1, ANY, |args| conditionals::when(false, args)),
    entry("and", 0, ANY, conditionals::and),
    entry("or", 0, ANY, conditionals::or),
    entry("cond", 0, ANY, conditionals::cond),
    entry(conditionals::COALESCE, 1, ANY, conditionals::coalesce),
    entry("compare", 2, 2, methods::compare_any),
    entry("comparable?", 2, ANY, policies::is_comparable),
    entry("comparable", 2, ANY, policies::comparable),
    entry("replace-keywords", 2, 2, policies::replace_keywords),
    entry("quot", 2, 2, math::quot),
    entry("rem", 2, 2, math::rem),
    entry("mod", 2, 2, math::modulo),
    entry("inc", 1, 1, math::inc),
    entry("dec", 1, 1, math::dec),
    entry("min", 1, ANY, math::min),
    entry("max", 1, ANY, math::max),
    entry("abs", 1, 1, math::abs),
    entry("zero?", 1, 1, math::is_zero),
    entry("pos?", 1, 1, math::is_positive),
    entry("neg?", 1, 1, math::is_negative),
    entry("even?", 1, 1, math::is_even),
    entry("odd?", 1, 1, math::is_odd),
    entry("long", 1, 1, math::long),
    entry("int", 1, 1, math::int),
    entry("double", 1, 1, math::double),
    entry("float", 1, 1, math::float),
    entry("bigint", 1, 1, decimals::bigint),
    entry("bigdec", 1, 1, decimals::bigdec),
    entry("BigDecimal.", 1, 1, decimals::construct),
    entry("BigDecimal/valueOf", 1, 2, decimals::value_of),
    entry(decimals::MATH_CONTEXT, 1, 2, decimals::make_context),
    entry("java.math.RoundingMode/valueOf", 1, 1, decimals::rounding_mode_named),
    entry(".setScale", 2, 3, decimals::set_scale),
    entry(".round", 2, 2, decimals::round),
    entry(".add", 2, 3, |args| decimals::arithmetic(".add", Arithmetic::Add, args)),
    entry(".subtract", 2, 3, |args| decimals::arithmetic(".subtract", Arithmetic::Subtract, args)),
    entry(".multiply", 2, 3, |args| decimals::arithmetic(".multiply", Arithmetic::Multiply, args)),
    entry(".divide", 2, 4, decimals::divide),
    entry(".divideToIntegralValue", 2, 2, |args| {
        decimals::divide_whole(".divideToIntegralValue", IntegerDivision::Quot, args)
    }),
    entry(".remainder", 2, 2, |args| decimals::divide_whole(".remainder", IntegerDivision::Rem, args)),
    entry(".pow", 2, 3, decimals::pow),
    entry(".min", 2, 2, |args| decimals::extreme(".min", Ordering::Less, args)),
    entry(".max", 2, 2, |args| decimals::extreme(".max", Ordering::Greater, args)),
    entry(".negate", 1, 1, decimals::negate),
    entry(".signum", 1, 1, decimals::signum),
    entry(".scale", 1, 1, decimals::scale),
    entry(".precision", 1, 1, decimals::precision),
    entry(".unscaledValue", 1, 1, decimals::unscaled_value),
    entry(".stripTrailingZeros", 1, 1, decimals::strip_trailing_zeros),
    entry(".toPlainString", 1, 1, decimals::to_plain_string),
    entry(".movePointLeft", 2, 2, |args| decimals::move_point(".movePointLeft", -1, args)),
    entry(".movePointRight", 2, 2, |args| decimals::move_point(".movePointRight", 1, args)),
    entry(".scaleByPowerOfTen", 2, 2, decimals::scale_by_power_of_ten),
    entry(".intValueExact", 1, 1, |args| decimals::exactly(".intValueExact", math::int, args)),
    entry(".longValueExact", 1, 1, |args| decimals::exactly(".longValueExact", math::long, args)),
    entry(".toBigIntegerExact", 1, 1, |args| decimals::exactly(".toBigIntegerExact", math::bigint, args)),
    entry("bit-not", 1, 1, bits::not),
    entry("bit-and-not", 2, ANY, bits::and_not),
    entry("bit-test", 2, 2, bits::test),
    entry("bit-set", 2, 2, bits::set),
    entry("bit-clear", 2, 2, bits::clear),
    entry("bit-flip", 2, 2, bits::flip),
    entry("unsigned-bit-shift-right", 2, 2, bits::unsigned_shift_right),
    entry("bit-and", 2, ANY, bits::and),
    entry("bit-or", 2, ANY, bits::or),
    entry("bit-xor", 2, ANY, bits::xor),
    entry("bit-shift-left", 2, 2, bits::shift_left),
    entry("bit-shift-right", 2, 2, bits::shift_right),
    entry("clojure.math/sqrt", 1, 1, |args| math::on_double(args, f64::sqrt)),
    entry("clojure.math/floor", 1, 1, |args| math::on_double(args, f64::floor)),
    entry("clojure.math/ceil", 1, 1, |args| math::on_double(args, f64::ceil)),
    entry("clojure.math/cbrt", 1, 1, |args| math::on_double(args, libm::cbrt)),
    entry("clojure.math/rint", 1, 1, |args| math::on_double(args, f64::round_ties_even)),
    entry("clojure.math/exp", 1, 1, |args| math::on_double(args, libm::exp)),
    entry("clojure.math/log", 1, 1, |args| math::on_double(args, libm::log)),
    entry("clojure.math/log10", 1, 1, |args| math::on_double(args, libm::log10)),
    entry("clojure.math/signum", 1, 1, |args| math::on_double(args, math::signum)),
    entry("clojure.math/sin", 1, 1, |args| math::on_double(args, libm::sin)),
    entry("clojure.math/cos", 1, 1, |args| math::on_double(args, libm::cos)),
    entry("clojure.math/tan", 1, 1, |args| math::on_double(args, libm::tan)),
    entry("clojure.math/asin", 1, 1, |args| math::on_double(args, libm::asin)),
    entry("clojure.math/acos", 1, 1, |args| math::on_double(args, libm::acos)),
    entry("clojure.math/atan", 1, 1, |args| math::on_double(args, libm::atan)),
    entry("clojure.math/atan2", 2, 2, math::atan2),
    entry("clojure.math/hypot", 2, 2, math::hypot),
    entry("clojure.math/round", 1, 1, math::round),
    entry("clojure.math/pow", 2, 2, math::pow),
    entry("number?", 1, 1, math::is_number),
    entry("integer?", 1, 1, math::is_integer),
    entry("int?", 1, 1, math::is_int),
    entry("double?", 1, 1, math::is_double),
    entry("decimal?", 1, 1, math::is_decimal),
    entry("float?", 1, 1, math::is_float),
    entry("rational?", 1, 1, math::is_rational),
    entry("nat-int?", 1, 1, math::is_natural),
    entry("pos-int?", 1, 1, math::is_positive_int),
    entry("neg-int?", 1, 1, math::is_negative_int),
    entry("infinite?", 1, 1, math::is_infinite),
    entry("NaN?", 1, 1, math::is_not_a_number),
    entry("string?", 1, 1, text::is_string),
    entry("keyword?", 1, 1, text::is_keyword),
    entry("symbol?", 1, 1, text::is_symbol),
    entry("boolean?", 1, 1, text::is_boolean),
    entry("inst?", 1, 1, text::is_inst),
    entry("uuid?", 1, 1, text::is_uuid),
    entry("uri?", 1, 1, text::is_uri),
    entry("bytes?", 1, 1, text::is_bytes),
    entry("char?", 1, 1, text::is_char),
    entry("ident?", 1, 1, text::is_ident),
    entry("simple-ident?", 1, 1, text::is_simple_ident),
    entry("qualified-ident?", 1, 1, text::is_qualified_ident),
    entry("simple-keyword?", 1, 1, text::is_simple_keyword),
    entry("qualified-keyword?", 1, 1, text::is_qualified_keyword),
    entry("simple-symbol?", 1, 1, text::is_simple_symbol),
    entry("qualified-symbol?", 1, 1, text::is_qualified_symbol),
    entry("parse-long", 1, 1, reading::parse_long),
    entry("parse-double", 1, 1, reading::parse_double),
    entry("parse-boolean", 1, 1, reading::parse_boolean),
    entry("parse-uuid", 1, 1, reading::parse_uuid),
    entry("Long/parseLong", 1, 1, reading::long_of),
    entry("Double/parseDouble", 1, 1, reading::double_of),
    entry("pr-str", 0, ANY, reading::pr_str),
    entry("clojure.edn/read-string", 1, 1, reading::read_string),
    entry("inst-ms", 1, 1, text::inst_ms),
    entry("java.util.Date.", 1, 1, methods::instant_of_millis),
    entry(".toInstant", 1, 1, methods::to_instant),
    entry("format", 1, ANY, format::format),
    entry("str", 0, ANY, text::str),
    entry("subs", 2, 3, text::subs),
    entry("name", 1, 1, text::name),
    entry("namespace", 1, 1, text::namespace),
    entry("keyword", 1, 2, text::keyword),
    entry("symbol", 1, 2, text::symbol),
    entry("clojure.string/starts-with?", 2, 2, text::starts_with),
    entry("clojure.string/ends-with?", 2, 2, text::ends_with),
    entry("clojure.string/includes?", 2, 2, text::includes),
    entry("clojure.string/upper-case", 1, 1, text::upper_case),
    entry("clojure.string/lower-case", 1, 1, text::lower_case),
    entry("sort-key", 1, 1, text::sort_key),
    entry("clojure.string/capitalize", 1, 1, text::capitalize),
    entry("clojure.string/trim", 1, 1, text::trim),
    entry("clojure.string/triml", 1, 1, text::triml),
    entry("clojure.string/trimr", 1, 1, text::trimr),
    entry("clojure.string/blank?", 1, 1, text::is_blank),
    entry("clojure.string/reverse", 1, 1, text::reverse),
    expands("clojure.string/join", (1, 2), text::join, text::join_bytes),
    entry("clojure.string/split", 2, 3, regexes::split),
    entry("clojure.string/split-lines", 1, 1, text::split_lines),
    entry("clojure.string/trim-newline", 1, 1, text::trim_newline),
    entry("clojure.string/replace-first", 3, 3, regexes::replace_first),
    entry("clojure.string/last-index-of", 2, 2, text::last_index_of),
    entry("clojure.string/replace", 3, 3, regexes::replace),
    entry("clojure.string/index-of", 2, 3, text::index_of),
    entry("re-pattern", 1, 1, regexes::re_pattern),
    entry("re-find", 2, 2, regexes::re_find),
    entry("re-matches", 2, 2, regexes::re_matches),
    entry("re-seq", 2, 2, regexes::re_seq),
    entry("re-replace", 3, 3, regexes::re_replace),
    entry(".replaceFirst", 3, 3, regexes::re_replace_first),
    entry(".matches", 2, 2, regexes::matches),
    entry(".equals", 2, 2, methods::equals),
    entry(".equalsIgnoreCase", 2, 2, methods::equals_ignoring_case),
    entry(".compareTo", 2, 2, methods::compare_to),
    entry(".compareToIgnoreCase", 2, 2, methods::compare_ignoring_case),
    entry(".indexOf", 2, 3, methods::index),
    entry(".lastIndexOf", 2, 2, methods::last_index),
    entry("year", 1, 1, methods::year),
    entry("month", 1, 1, methods::month),
    entry("day", 1, 1, methods::day),
    entry(calendar::TRUNC, 2, 3, |args| calendar::call(calendar::TRUNC, args)),
    entry(calendar::PART, 2, 3, |args| calendar::call(calendar::PART, args)),
    entry(calendar::ADD, 3, 4, |args| calendar::call(calendar::ADD, args)),
    entry(calendar::FORMAT, 2, 3, calendar::format),
    entry(".getYear", 1, 1, methods::get_year),
    entry(".getMonth", 1, 1, methods::get_month),
    entry(".getDate", 1, 1, methods::day),
    entry(".getDay", 1, 1, methods::get_day),
    entry(".getHours", 1, 1, |args| methods::part(".getHours", args, 86_400_000, 3_600_000)),
    entry(".getMinutes", 1, 1, |args| methods::part(".getMinutes", args, 3_600_000, 60_000)),
    entry(".getSeconds", 1, 1, |args| methods::part(".getSeconds", args, 60_000, 1000)),
    entry(".before", 2, 2, methods::before),
    entry(".after", 2, 2, methods::after),
    entry("clojure.instant/read-instant-date", 1, 1, methods::read_instant),
    entry("tx->t", 1, 1, methods::t_of_tx),
    entry("t->tx", 1, 1, methods::tx_of_t),
    entry("vector", 0, ANY, |args| Ok(Datum::vector(args.to_vec()))),
    entry("list", 0, ANY, |args| Ok(Datum::vector(args.to_vec()))),
    entry("hash-set", 0, ANY, |args| Ok(Datum::set(args.to_vec()))),
    entry("hash-map", 0, ANY, maps::hash_map),
    entry("vec", 1, 1, coll::vec),
    entry("set", 1, 1, coll::set),
    entry("count", 1, 1, coll::count),
    entry("empty?", 1, 1, coll::is_empty),
    entry("first", 1, 1, coll::first),
    entry("second", 1, 1, coll::second),
    entry("last", 1, 1, coll::last),
    entry("rest", 1, 1, coll::rest),
    entry("nth", 2, 3, coll::nth),
    entry("get", 2, 3, coll::get),
    entry("get-in", 2, 3, coll::get_in),
    entry("contains?", 2, 2, coll::contains),
    entry("keys", 1, 1, maps::keys),
    entry("vals", 1, 1, maps::vals),
    entry("conj", 1, ANY, seqs::conj),
    entry("concat", 0, ANY, coll::concat),
    entry("distinct", 1, 1, coll::distinct),
    entry("reverse", 1, 1, coll::reverse),
    entry("take", 2, 2, coll::take),
    entry("drop", 2, 2, coll::drop),
    expands("range", (1, 3), coll::range, coll::range_bytes),
    entry("vector?", 1, 1, coll::is_vector),
    entry("map?", 1, 1, coll::is_map),
    entry("set?", 1, 1, coll::is_set),
    entry("find", 2, 2, maps::find),
    entry("assoc", 3, ANY, maps::assoc),
    entry("dissoc", 1, ANY, maps::dissoc),
    entry("merge", 0, ANY, maps::merge),
    entry("select-keys", 2, 2, maps::select_keys),
    entry("zipmap", 2, 2, maps::zipmap),
    entry("frequencies", 1, 1, maps::frequencies),
    entry("disj", 1, ANY, maps::disj),
    entry("clojure.set/union", 0, ANY, maps::union),
    entry("clojure.set/intersection", 1, ANY, maps::intersection),
    entry("clojure.set/difference", 1, ANY, maps::difference),
    entry("clojure.set/subset?", 2, 2, maps::is_subset),
    entry("clojure.set/superset?", 2, 2, maps::is_superset),
    entry("seq", 1, 1, seqs::seq),
    entry("not-empty", 1, 1, seqs::not_empty),
    entry("next", 1, 1, seqs::next),
    entry("ffirst", 1, 1, seqs::ffirst),
    entry("butlast", 1, 1, seqs::butlast),
    entry("cons", 2, 2, seqs::cons),
    entry("into", 2, 2, seqs::into),
    entry("distinct?", 1, ANY, seqs::is_distinct),
    entry("take-last", 2, 2, seqs::take_last),
    entry("drop-last", 1, 2, seqs::drop_last),
    entry("take-nth", 2, 2, seqs::take_nth),
    expands("repeat", (2, 2), seqs::repeat, seqs::repeat_bytes),
    entry("interleave", 1, ANY, seqs::interleave),
    entry("interpose", 2, 2, seqs::interpose),
    entry("partition", 2, 2, seqs::partition),
    entry("partition-all", 2, 2, seqs::partition_all),
    entry("flatten", 1, 1, seqs::flatten),
    entry("subvec", 2, 3, seqs::subvec),
    entry("peek", 1, 1, seqs::peek),
    entry("pop", 1, 1, seqs::pop),
    entry("empty", 1, 1, seqs::empty),
    entry("sequential?", 1, 1, seqs::is_sequential),
    entry("associative?", 1, 1, seqs::is_associative),
    entry("coll?", 1, 1, coll::is_coll),
    takes("map", (2, ANY), FunctionArguments::First, higher::map),
    takes("mapcat", (2, ANY), FunctionArguments::First, higher::mapcat),
    takes("map-indexed", (2, 2), FunctionArguments::First, higher::map_indexed),
    takes("keep", (2, 2), FunctionArguments::First, higher::keep),
    takes("filter", (2, 2), FunctionArguments::First, higher::filter),
    takes("remove", (2, 2), FunctionArguments::First, higher::remove),
    takes("take-while", (2, 2), FunctionArguments::First, higher::take_while),
    takes("drop-while", (2, 2), FunctionArguments::First, higher::drop_while),
    takes("some", (2, 2), FunctionArguments::First, higher::some),
    takes("every?", (2, 2), FunctionArguments::First, higher::is_every),
    takes("not-any?", (2, 2), FunctionArguments::First, higher::is_not_any),
    takes("not-every?", (2, 2), FunctionArguments::First, higher::is_not_every),
    takes("apply", (2, ANY), FunctionArguments::First, higher::apply),
    takes("reduce", (2, 3), FunctionArguments::First, higher::reduce),
    takes("group-by", (2, 2), FunctionArguments::First, higher::group_by),
    takes("partition-by", (2, 2), FunctionArguments::First, higher::partition_by),
    takes("sort", (1, 2), FunctionArguments::AllButLast, higher::sort),
    takes("sort-by", (2, 3), FunctionArguments::AllButLast, higher::sort_by),
    takes("max-key", (2, ANY), FunctionArguments::First, higher::max_key),
    takes("min-key", (2, ANY), FunctionArguments::First, higher::min_key),
    takes("update", (3, ANY), FunctionArguments::Third, higher::update),
    takes("update-vals", (2, 2), FunctionArguments::Second, higher::update_vals),
    takes("update-keys", (2, 2), FunctionArguments::Second, higher::update_keys),
    takes("partial", (1, ANY), FunctionArguments::First, |args, _| callee::make("partial", args)),
    takes("comp", (1, ANY), FunctionArguments::All, |args, _| callee::make("comp", args)),
    takes("juxt", (1, ANY), FunctionArguments::All, |args, _| callee::make("juxt", args)),
    takes("complement", (1, 1), FunctionArguments::All, |args, _| callee::make("complement", args)),
    entry("fulltext-positions", 2, 2, search::positions),
    entry("cosine", 2, 2, |args| Measure::Cosine.call(args)),
    entry("dot", 2, 2, |args| Measure::Dot.call(args)),
    entry("l2", 2, 2, |args| Measure::Distance.call(args)),
];
