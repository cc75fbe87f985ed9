//! Resolves the names of functions and aggregates, and checks their arity.

use annals_edn::counted;
use annals_edn::suggest::nearest;
use annals_edn::{Code, Error, Symbol};

use super::scalar::{self, ALIASES, Eval};
use super::{Aggregate, Arithmetic, Comparison, Function};

/// The minimum and maximum number of arguments.
pub(super) type Arity = (usize, usize);

const ANY: usize = usize::MAX;

/// The functions that are not in the table of scalar functions.
pub(super) const SPECIAL: [(&str, Function, Arity); 28] = [
    ("<", Function::Compare(Comparison::Less), (2, 2)),
    ("<=", Function::Compare(Comparison::LessOrEqual), (2, 2)),
    (">", Function::Compare(Comparison::Greater), (2, 2)),
    (">=", Function::Compare(Comparison::GreaterOrEqual), (2, 2)),
    ("=", Function::Equal, (1, ANY)),
    ("not=", Function::NotEqual, (1, ANY)),
    ("!=", Function::NotEqual, (2, 2)),
    ("==", Function::SameNumber, (1, ANY)),
    ("+", Function::Arithmetic(Arithmetic::Add), (0, ANY)),
    ("-", Function::Arithmetic(Arithmetic::Subtract), (1, ANY)),
    ("*", Function::Arithmetic(Arithmetic::Multiply), (0, ANY)),
    ("/", Function::Arithmetic(Arithmetic::Divide), (2, 2)),
    ("ground", Function::Ground, (1, 1)),
    ("get-else", Function::GetElse, (4, 4)),
    ("get-some", Function::GetSome, (3, ANY)),
    ("missing?", Function::Missing, (3, 3)),
    ("tuple", Function::Tuple, (1, ANY)),
    ("untuple", Function::Untuple, (1, 1)),
    ("q", Function::Query, (1, ANY)),
    ("fulltext", Function::Fulltext, (3, 3)),
    ("tx-ids", Function::TxIds, (3, 3)),
    ("tx-data", Function::TxData, (2, 2)),
    ("ident", Function::Ident, (2, 2)),
    ("entid", Function::Entid, (2, 2)),
    ("entity", Function::Entity, (2, 2)),
    ("basis-t", Function::BasisT, (1, 1)),
    ("annals/principal", Function::Principal, (0, 0)),
    ("annals/claim", Function::Claim, (1, 1)),
];

pub(super) const AGGREGATES: [&str; 11] = [
    "min",
    "max",
    "count",
    "count-distinct",
    "sum",
    "avg",
    "median",
    "variance",
    "stddev",
    "distinct",
    "rand",
];

/// An aggregate that [`Aggregate`] has no variant for. It is [`Aggregate::Stored`], with its fraction as the constant.
pub(crate) const PERCENTILE: &str = "percentile";

/// Functions that are omitted because they are not deterministic.
const CHANGE: [&str; 9] = [
    "java.util.Date.",
    "java.util.UUID/randomUUID",
    "System/currentTimeMillis",
    "squuid",
    "random-uuid",
    "rand",
    "rand-int",
    "rand-nth",
    "shuffle",
];

impl Function {
    /// Resolves a function by name and number of arguments.
    ///
    /// # Errors
    /// `UNKNOWN_FUNCTION` with the most similar name, or `ARGS_MISMATCH`.
    pub fn resolve(name: &Symbol, args: usize) -> Result<Function, Error> {
        // Without an argument this constructor reads the clock.
        if args == 0 && name.as_str() == "java.util.Date." {
            return Err(unknown(name, name.as_str()));
        }
        let (function, arity) = Function::named(name)?;
        check_arity(name, arity, args)?;
        Ok(function)
    }

    /// The function of that name, and how many arguments it takes.
    pub(super) fn named(name: &Symbol) -> Result<(Function, Arity), Error> {
        let plain = plain(name.as_str());
        special(plain)
            .or_else(|| special(name.as_str()))
            .or_else(|| scalar::find(plain).map(|at| (Function::Scalar(at), at.entry().arity)))
            .ok_or_else(|| unknown(name, plain))
    }

    /// Whether the argument at `position` is a function, in a call with `args` arguments.
    #[must_use]
    pub fn takes_function(self, position: usize, args: usize) -> bool {
        match self {
            Function::Scalar(scalar) => {
                matches!(scalar.entry().eval, Eval::OfFunctions(_, places) if places.has(position, args))
            }
            _ => false,
        }
    }

    /// Whether a constant at `position` determines what is read, and is therefore part of the shape of a plan.
    #[must_use]
    pub fn decides_plan(self, position: usize) -> bool {
        match self {
            Function::GetElse | Function::Missing => position == 2,
            Function::GetSome => position >= 2,
            Function::Query => position == 0,
            Function::Fulltext => position == 1,
            _ => false,
        }
    }

    /// Whether the function reads a database or runs a query. Only such functions accept data sources as arguments.
    #[must_use]
    pub fn reads(self) -> bool {
        matches!(
            self,
            Function::GetElse
                | Function::GetSome
                | Function::Missing
                | Function::Ident
                | Function::Entid
                | Function::Entity
                | Function::BasisT
                | Function::Principal
                | Function::Claim
                | Function::Query
                | Function::Fulltext
                | Function::TxIds
                | Function::TxData
                | Function::Identify(_)
                | Function::Resolve
        )
    }

    /// The name of the function, without a namespace.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Function::Scalar(scalar) => scalar.entry().name,
            Function::Identify(_) => "identify",
            Function::Resolve => "resolve",
            Function::Members => "members",
            _ => SPECIAL.iter().find(|(_, function, _)| *function == self).map_or("?", |(name, _, _)| name),
        }
    }
}

fn special(name: &str) -> Option<(Function, Arity)> {
    SPECIAL.iter().find(|(known, _, _)| *known == name).map(|(_, function, arity)| (*function, *arity))
}

/// The name without an optional namespace.
pub(super) fn plain(name: &str) -> &str {
    let stripped = ["clojure.core/", "datomic.api/", "annals/", "java.lang."]
        .iter()
        .find_map(|prefix| name.strip_prefix(prefix));
    match stripped {
        Some(rest) if !rest.is_empty() => rest,
        _ => name,
    }
}

fn unknown(name: &Symbol, plain: &str) -> Error {
    let error = Error::new(Code::UnknownFunction, format!("unknown function {name}")).with("function", name);
    if CHANGE.contains(&plain) {
        return error.hint("queries are deterministic; pass the time or the id as an input");
    }
    if Aggregate::is_named(name) {
        return error.hint(Aggregate::placement_hint(name));
    }
    if let Some(hint) = sql_hint(plain) {
        return error.hint(hint);
    }
    let near = match bare(plain) == plain {
        true => by_bare_name(plain),
        // A namespace alias is valid only where it was declared, so also try the bare name.
        false => nearest(plain, known()).or_else(|| by_bare_name(bare(plain))),
    };
    match near {
        Some(near) => error.hint(format!("did you mean {near}?")),
        None => error.hint("see docs/query-functions.md for the available functions"),
    }
}

/// What replaces a function or an operator of SQL.
fn sql_hint(name: &str) -> Option<&'static str> {
    Some(match name.to_lowercase().as_str() {
        "like" | "ilike" => "use clojure.string/starts-with?, clojure.string/includes?, re-find or fulltext",
        "now" | "current_date" | "current_timestamp" => {
            "queries are deterministic; pass the time as an input"
        }
        "<>" => "use not=",
        "in" => "use contains? with a set: [(contains? #{1 2} ?x)]",
        "between" => "write two comparisons: [(>= ?x 1)] [(<= ?x 9)]",
        "coalesce" | "ifnull" | "nvl" => "use coalesce: [(coalesce ?x 0) ?y]",
        "to_char" | "strftime" | "date_format" => {
            "use date-format: [(date-format \"%F %R\" ?t \"Europe/Berlin\") ?s]"
        }
        "isnull" | "null?" => "use missing?: [(missing? $ ?e :some/attribute)]",
        "date_trunc" | "date_part" | "date_add" => {
            "write the name with a hyphen: [(date-trunc :day ?t) ?day]"
        }
        "extract" => "use date-part: [(date-part :hour ?t \"Europe/Berlin\") ?hour]",
        "row-number" | "row_number" | "rank" | "dense-rank" | "dense_rank" | "lag" | "lead" | "ntile"
        | "first-value" | "first_value" | "last-value" | "last_value" => {
            "enclose a window function in over: [(over (rank) :order-by ?x) ?rank]"
        }
        "lower" => "use clojure.string/lower-case",
        "upper" => "use clojure.string/upper-case",
        _ => return None,
    })
}

/// Every name that a call may have.
fn known() -> impl Iterator<Item = &'static str> {
    let table = scalar::entries().map(|entry| entry.name).chain(ALIASES.iter().map(|(alias, _)| *alias));
    SPECIAL.iter().map(|(name, _, _)| *name).chain(table)
}

/// The name without its namespace.
fn bare(name: &str) -> &str {
    name.rsplit_once('/').filter(|(_, bare)| !bare.is_empty()).map_or(name, |(_, bare)| bare)
}

/// The name most like `name`, whatever its namespace.
fn by_bare_name(name: &str) -> Option<&'static str> {
    let near = nearest(name, known().map(bare))?;
    known().find(|name| *name == near).or_else(|| known().find(|name| bare(name) == near))
}

/// Rejects a call with the wrong number of arguments.
pub(super) fn check_arity(name: &Symbol, arity: Arity, args: usize) -> Result<(), Error> {
    match args < arity.0 || args > arity.1 {
        true => Err(mismatch(name, arity, args)),
        false => Ok(()),
    }
}

fn mismatch(name: &Symbol, (least, most): Arity, args: usize) -> Error {
    let takes = match (least, most) {
        (least, ANY) => format!("at least {}", counted(least, "argument")),
        (least, most) if least == most => counted(least, "argument"),
        (least, most) => format!("{least} to {most} arguments"),
    };
    Error::new(Code::ArgsMismatch, format!("{name} takes {takes}, not {args}"))
        .with("function", name)
        .hint(format!("call {name} with {takes}; see docs/query-functions.md"))
}

impl Aggregate {
    /// Whether a built-in aggregate has that name.
    pub(crate) fn is_named(name: &Symbol) -> bool {
        let plain = plain(name.as_str());
        matches!(plain, "sample" | PERCENTILE) || AGGREGATES.contains(&plain)
    }

    /// The hint for an aggregate that appears outside `:find`.
    pub(crate) fn placement_hint(name: &Symbol) -> String {
        format!(
            "{name} is an aggregate, which is allowed only in :find; to use its result in a clause or a rule, bind \
             it with a nested query: [(q [:find ({name} ?x) . :where …] $) ?result]"
        )
    }

    /// Resolves an aggregate by name, with an optional count before the variable.
    ///
    /// # Errors
    /// `INVALID_AGGREGATE` with the most similar name, or `ARGS_MISMATCH`.
    pub fn resolve(name: &Symbol, number: Option<u64>) -> Result<Aggregate, Error> {
        let plain = plain(name.as_str());
        Ok(match (plain, number) {
            ("min", None) => Aggregate::Min,
            ("max", None) => Aggregate::Max,
            ("min", Some(n)) => Aggregate::MinN(n),
            ("max", Some(n)) => Aggregate::MaxN(n),
            ("count", None) => Aggregate::Count,
            ("count-distinct", None) => Aggregate::CountDistinct,
            ("sum", None) => Aggregate::Sum,
            ("avg", None) => Aggregate::Avg,
            ("median", None) => Aggregate::Median,
            ("variance", None) => Aggregate::Variance,
            ("stddev", None) => Aggregate::Stddev,
            ("distinct", None) => Aggregate::Distinct,
            ("rand", None) => Aggregate::Rand,
            ("rand", Some(n)) => Aggregate::RandN(n),
            ("sample", Some(n)) => Aggregate::Sample(n),
            ("sample", None) => return Err(mismatch(name, (2, 2), 1)),
            _ if AGGREGATES.contains(&plain) => return Err(mismatch(name, (1, 1), 2)),
            _ => return Err(unknown_aggregate(name, plain)),
        })
    }
}

fn unknown_aggregate(name: &Symbol, plain: &str) -> Error {
    let error = Error::new(Code::InvalidAggregate, format!("unknown aggregate {name}"));
    let error = error.with("aggregate", name);
    if Function::named(name).is_ok() {
        return error.hint(format!(
            "{name} is a function; bind its result in :where with [({name} …) ?y], then use ?y in :find"
        ));
    }
    match nearest(plain, AGGREGATES.iter().copied().chain(["sample", PERCENTILE, "pull"])) {
        Some(near) => error.hint(format!("did you mean {near}?")),
        None => {
            error.hint(format!("the available aggregates are {} sample {PERCENTILE}", AGGREGATES.join(" ")))
        }
    }
}
