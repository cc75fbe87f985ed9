//! The built-in functions, predicates and aggregates, with their arities and implementations.
//!
//! Reading order: [`names`] (name resolution), [`scalar`] and the files by topic (scalar functions), [`refusal`]
//! (errors and limits), [`callee`] (function arguments), [`database`] (functions that read a database), [`batch`]
//! (calls on columns), [`kernels`] (calls on typed columns), [`aggregate`] and [`window`]. A program adds
//! its own functions with [`register`].
//!
//! Names are resolved when a query is parsed, so a call needs no lookup at run time. A failed call marks its row
//! ([`Evaluated::errors`]) and execution continues, so the error that a query reports does not depend on its plan.

pub(crate) mod aggregate;
mod batch;
mod bits;
pub(crate) mod by_value;
mod calendar;
mod callee;
mod collections;
pub(crate) mod comparands;
pub(crate) mod conditionals;
pub(crate) mod conversion;
mod database;
mod decimals;
mod format;
mod higher_order;
mod java_regex;
pub(crate) mod kernels;
#[cfg(test)]
mod list;
mod maps;
mod math;
mod methods;
mod names;
pub(crate) mod policies;
mod reading;
mod refusal;
mod regexes;
mod registered;
mod scalar;
pub(crate) mod search;
mod sequences;
mod size;
#[cfg(test)]
mod tests;
mod text;
mod text_builder;
mod vectors;
pub(crate) mod window;
pub(crate) mod zones;

use annals_db::Db;
use annals_edn::{Code, Edn, Error};

pub use crate::values::compare::{self, Comparison};
use crate::values::datum::{Datum, DatumColumn};
use crate::values::identify::Role;
pub use crate::values::number::{self, Arithmetic};

pub use registered::{has_registered, register};

pub(crate) use callee::{check as check_callee, makes as makes_callee};
pub(crate) use database::{get_else_column, no_transactions};
pub(crate) use decimals::{MATH_CONTEXT, constant as decimal_constant};
pub(crate) use names::PERCENTILE;
pub(crate) use text::plain as plain_text;

/// The result of a function for one row.
pub(crate) type CallResult = Result<Datum, Error>;

/// A function or predicate in a clause. Those that the planner or executor treats specially have their own variant, and
/// all others are [`Function::Scalar`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Function {
    /// `< <= > >=`: two arguments, any types; may become bounds of a scan
    Compare(Comparison),
    /// `=`: any number of arguments
    Equal,
    /// `not=` (any number) and `!=` (two)
    NotEqual,
    /// `==`: numbers by value
    SameNumber,
    /// `+ - * /`
    Arithmetic(Arithmetic),
    /// `(ground constant)`
    Ground,
    /// `(get-else $ ?e :a default)`
    GetElse,
    /// `(get-some $ ?e :a …)`
    GetSome,
    /// `(missing? $ ?e :a)`
    Missing,
    /// `(ident $ ?e)`
    Ident,
    /// `(entid $ ?identifier)`
    Entid,
    /// `(entity $ ?e)`
    Entity,
    /// `(basis-t $)`
    BasisT,
    /// `(annals/principal)`; the parser adds the default data source as the first argument
    Principal,
    /// `(annals/claim "name")`; the parser adds the default data source as the first argument
    Claim,
    /// `(tuple ?a …)`
    Tuple,
    /// `(untuple ?t)`
    Untuple,
    /// `(q query $ …)`
    Query,
    /// `(fulltext $ :a "words")`
    Fulltext,
    /// `(tx-ids ?log start end)`
    TxIds,
    /// `(tx-data ?log ?tx)`
    TxData,
    /// Resolves a value for a position of a database pattern. Only the planner creates this call.
    Identify(Role),
    /// Resolves the identifiers in a value that is compared with a reference. Only validation creates this call.
    Resolve,
    /// Makes a vector a set, so that `contains?` tests its elements. Only validation creates this call.
    Members,
    /// Any other pure function.
    Scalar(Scalar),
}

/// A pure function, as an index into the table of scalar functions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Scalar(pub(crate) u16);

/// An aggregate with its constant argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Aggregate {
    /// `(min ?x)`
    Min,
    /// `(max ?x)`
    Max,
    /// `(min n ?x)`: vector, ascending
    MinN(u64),
    /// `(max n ?x)`: vector, descending
    MaxN(u64),
    /// `(count ?x)`
    Count,
    /// `(count-distinct ?x)`
    CountDistinct,
    /// `(sum ?x)`
    Sum,
    /// `(avg ?x)`
    Avg,
    /// `(median ?x)` of the compatible dialect, which drops the fraction for integers
    Median,
    /// `(median ?x)` once a native query is validated
    ExactMedian,
    /// A stored query function, as the index of the constant that holds its definition.
    Stored(u32),
    /// `(variance ?x)`, of the population
    Variance,
    /// `(stddev ?x)`, of the population
    Stddev,
    /// `(distinct ?x)`: set
    Distinct,
    /// `(rand ?x)`
    Rand,
    /// `(rand n ?x)`: vector of n, with repeats
    RandN(u64),
    /// `(sample n ?x)`: vector of at most n, distinct
    Sample(u64),
}

/// One argument of a batch of calls.
#[derive(Clone, Copy)]
pub enum Operand<'a> {
    /// One value per row.
    Column(&'a DatumColumn),
    /// one value for all rows
    Const(&'a Datum),
    /// a database
    Db(&'a Db),
    /// a relation given as input: its rows
    Relation(&'a Datum),
    /// The query of a nested `q` as written, because a datum does not distinguish lists from vectors.
    Form(&'a Edn),
}

impl Operand<'_> {
    /// Its value in one row; nil for a database or a form.
    pub(crate) fn at(&self, row: usize) -> Datum {
        match self {
            Operand::Column(column) => column.get(row),
            Operand::Const(datum) | Operand::Relation(datum) => (*datum).clone(),
            Operand::Db(_) | Operand::Form(_) => Datum::Nil,
        }
    }

    /// The operand for a single row, in which a column has the value `held`.
    pub(crate) fn of_one_row<'o>(&'o self, held: &'o Datum) -> Operand<'o> {
        if let Operand::Column(_) = self { Operand::Const(held) } else { *self }
    }
}

/// The results of a batch of calls.
#[derive(Debug)]
pub struct Evaluated {
    /// One value per row. The value of a failed row is nil.
    pub column: DatumColumn,
    /// The rows that failed, in ascending order, with their errors.
    pub errors: Vec<(u32, Error)>,
}

/// True for an error of a nested call that also ends the outer query, so that no further calls are needed.
pub(crate) fn stops(error: &Error) -> bool {
    matches!(error.code(), Code::Cancelled | Code::DeadlineExceeded)
}

/// The services that the executor provides to functions: running nested queries, and counting the calls that functions
/// make. `query` is the query form and `args` are its arguments.
pub trait Nested {
    /// Runs `query` and returns its result.
    ///
    /// # Errors
    /// Any error of the nested query.
    fn run(&self, query: &Edn, args: &[Operand<'_>]) -> Result<Datum, Error>;

    /// Counts the `calls` that a function makes to others as rows of the query, and checks `bytes`, the size of its
    /// results so far, against the memory limit.
    ///
    /// # Errors
    /// `ROWS_BUDGET_EXCEEDED`, `MEMORY_BUDGET_EXCEEDED`, and errors that stop the query.
    fn called(&self, calls: usize, bytes: usize) -> Result<(), Error> {
        let _ = (calls, bytes);
        Ok(())
    }

    /// Evaluates `query` for each of `rows` rows of arguments. Implementations can override the default of one run per
    /// row.
    fn run_each(&self, query: &Edn, args: &[Operand<'_>], rows: usize) -> Evaluated {
        let (mut data, mut errors) = (Vec::with_capacity(rows), Vec::new());
        for row in 0..rows {
            let held: Vec<Datum> = args.iter().map(|arg| arg.at(row)).collect();
            let args = args.iter().zip(&held);
            let args: Vec<Operand<'_>> = args.map(|(arg, held)| arg.of_one_row(held)).collect();
            data.push(self.run(query, &args).unwrap_or_else(|error| {
                errors.push((row as u32, error));
                Datum::Nil
            }));
        }
        Evaluated { column: DatumColumn::from_data(data), errors }
    }
}
