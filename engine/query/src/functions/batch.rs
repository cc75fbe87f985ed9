//! Evaluates calls on columns. A function without a kernel ([`super::kernels`]) is evaluated row by row with
//! [`Function::call`].

use annals_db::{Column, Value};
use annals_edn::{Code, Edn, Error};

use super::kernels::TypedOperand;
use super::scalar::Eval;
use super::size::{AnswerMemory, bounded, reserve};
use super::{Evaluated, Function, Nested, Operand, database, math, stops};
use crate::batches::selection::selection;
use crate::batches::text_places::TextPlaces;
use crate::values::compare::{equal, same_number};
use crate::values::datum::{Datum, DatumColumn};

/// The rows that failed and why.
type FailedRows = Vec<(u32, Error)>;

/// The scalar functions whose time and result size are proportional to the size of their arguments.
#[rustfmt::skip]
const CHEAP_FUNCTIONS: &[&str] = &[
    "identity", "not", "if", "and", "or", "inc", "dec", "min", "max", "abs", "quot", "rem", "mod", "long", "int",
    "double", "str", "subs", "name", "keyword", "parse-long", "parse-double", "parse-uuid", "Long/parseLong",
    "clojure.string/lower-case", "clojure.string/upper-case", "clojure.string/trim", "inst-ms", "java.util.Date.",
    ".toInstant", "clojure.instant/read-instant-date", "year", "month", "day", "tx->t", "t->tx", "vector", "list",
    "hash-set", "hash-map", "set", "count", "first", "second", "last", "nth", "get", "nil?", "some?", "date-trunc",
    "date-part", "date-add", "coalesce",
];

impl Function {
    /// Whether the time of a call is at most proportional to the size of its arguments.
    pub(crate) fn is_cheap(self) -> bool {
        match self {
            Function::Scalar(_) => self.is_by_value() || CHEAP_FUNCTIONS.contains(&self.name()),
            Function::Query | Function::Fulltext | Function::TxIds | Function::TxData | Function::Entity => {
                false
            }
            _ => true,
        }
    }

    /// Calls the function once for each of `rows` rows.
    #[must_use]
    pub fn eval_batch(self, args: &[Operand<'_>], rows: usize, nested: &dyn Nested) -> Evaluated {
        if let Some(column) = typed(args, rows).and_then(|args| self.eval_kernel(&args, rows)) {
            return Evaluated { column: column.into_column().into(), errors: FailedRows::new() };
        }
        match self.reads() {
            true => database::eval(self, args, rows, nested),
            false => by_place(self, args, rows, nested).unwrap_or_else(|| by_row(self, args, rows, nested)),
        }
    }

    /// Like [`Function::eval_batch`], for predicates. Returns the rows whose result is neither nil nor false, in
    /// ascending order, and the rows that failed.
    #[must_use]
    pub fn filter_batch(
        self,
        args: &[Operand<'_>],
        rows: usize,
        nested: &dyn Nested,
    ) -> (Vec<u32>, FailedRows) {
        if let Some(truths) = typed(args, rows).and_then(|args| self.test_kernel(&args, rows)) {
            return (selection(&truths), FailedRows::new());
        }
        let Evaluated { column, errors } =
            if !self.reads() && args.iter().any(|arg| matches!(arg, Operand::Column(_))) {
                let Some(evaluated) = by_place(self, args, rows, nested) else {
                    return filter_by_row(self, args, rows, nested);
                };
                evaluated
            } else {
                self.eval_batch(args, rows, nested)
            };
        let failed: rustc_hash::FxHashSet<u32> = errors.iter().map(|(row, _)| *row).collect();
        let truthy = |row: &u32| match &column {
            DatumColumn::Stored(Column::Boolean(truths)) => truths[*row as usize],
            column => column.get(*row as usize).truthy(),
        };
        let selected = (0..rows as u32).filter(|row| truthy(row) && !failed.contains(row)).collect();
        (selected, errors)
    }

    /// Calls a function that does not read a database.
    ///
    /// # Errors
    /// `FUNCTION_FAILED` or a related code.
    pub fn call(self, args: &[Datum]) -> Result<Datum, Error> {
        self.call_within(args, &OutsideRuns)
    }

    /// [`Function::call`], charged to a run.
    pub(crate) fn call_within(self, args: &[Datum], nested: &dyn Nested) -> Result<Datum, Error> {
        match self {
            Function::Compare(comparison) => Ok(Datum::bool(comparison.holds_of(&args[0], &args[1]))),
            Function::Equal => Ok(Datum::bool(args.windows(2).all(|pair| equal(&pair[0], &pair[1])))),
            Function::NotEqual => Ok(Datum::bool(!args.windows(2).all(|pair| equal(&pair[0], &pair[1])))),
            Function::SameNumber => same_numbers(args),
            Function::Arithmetic(operation) => math::arithmetic(operation, args),
            Function::Ground => Ok(args[0].clone()),
            Function::Tuple => Ok(Datum::vector(args.to_vec())),
            Function::Untuple => untuple(&args[0]),
            Function::Members => Ok(super::comparands::members(&args[0])),
            Function::Scalar(scalar) => match scalar.entry().eval {
                Eval::OfValues(eval) => eval(args),
                Eval::Expanding(eval, bytes) => reserve(nested, bytes(args)).and_then(|()| eval(args)),
                Eval::OfFunctions(eval, _) => eval(args, nested),
                Eval::Registered(eval) => eval(args),
            },
            _ => Err(Error::new(Code::Internal, format!("{} is not a pure function", self.name()))),
        }
    }
}

/// The context for calls outside any run.
struct OutsideRuns;

impl Nested for OutsideRuns {
    fn run(&self, _: &Edn, _: &[Operand<'_>]) -> Result<Datum, Error> {
        Err(Error::new(Code::Internal, "a function cannot run a query outside an enclosing query"))
    }
}

fn same_numbers(args: &[Datum]) -> Result<Datum, Error> {
    for pair in args.windows(2) {
        if !same_number(&pair[0], &pair[1])? {
            return Ok(Datum::bool(false));
        }
    }
    Ok(Datum::bool(true))
}

fn untuple(datum: &Datum) -> Result<Datum, Error> {
    match datum {
        Datum::Value(Value::Tuple(_)) | Datum::Vector(_) => Ok(datum.clone()),
        _ => Err(crate::functions::refusal::wrong("untuple", "a tuple", datum)),
    }
}

fn typed<'a>(args: &[Operand<'a>], rows: usize) -> Option<Vec<TypedOperand<'a>>> {
    args.iter().map(|arg| TypedOperand::of_operand(arg, rows)).collect()
}

/// True for an error that ends the query, so that the remaining rows are not evaluated.
fn ends(error: &Error) -> bool {
    stops(error) || matches!(error.code(), Code::RowsBudgetExceeded | Code::MemoryBudgetExceeded)
}

/// Evaluates a call on constants and one low-cardinality string column, once per string address.
fn by_place(
    function: Function,
    operands: &[Operand<'_>],
    rows: usize,
    nested: &dyn Nested,
) -> Option<Evaluated> {
    /// Longer results are not replicated here, where the memory limit would not see the copies.
    const MOST_BYTES: usize = 4096;
    let mut columns =
        operands.iter().enumerate().filter(|(_, operand)| matches!(operand, Operand::Column(_)));
    let (Some((at, Operand::Column(column))), None) = (columns.next(), columns.next()) else { return None };
    let DatumColumn::Stored(Column::Keyword(texts) | Column::String(texts)) = column else { return None };
    let TextPlaces { numbers, first } = TextPlaces::of(texts, 0..rows as u32)?;
    let (some, mut operands) = (column.gather(&first), operands.to_vec());
    operands[at] = Operand::Column(&some);
    let Evaluated { column, errors } = by_row(function, &operands, first.len(), nested);
    let is_long = matches!(&column, DatumColumn::Stored(answers) if answers.text_bytes() > MOST_BYTES);
    (errors.is_empty() && !is_long).then(|| Evaluated { column: column.gather(&numbers), errors })
}

fn by_row(function: Function, operands: &[Operand<'_>], rows: usize, nested: &dyn Nested) -> Evaluated {
    let mut args: Vec<Datum> = operands.iter().map(constant).collect();
    let (mut data, mut errors) = (Vec::with_capacity(rows), FailedRows::new());
    let varies = operands.iter().any(|operand| matches!(operand, Operand::Column(_)));
    if !varies && rows > 0 {
        // One result, shared by all rows.
        return match function.call_within(&args, nested).and_then(bounded) {
            Ok(datum) if datum.is_large() => {
                Evaluated { column: DatumColumn::Any(vec![datum; rows]), errors }
            }
            // A typed column would copy a tuple for every row.
            Ok(datum @ Datum::Value(Value::Tuple(_))) => {
                Evaluated { column: DatumColumn::Any(vec![datum; rows]), errors }
            }
            Ok(datum) => {
                Evaluated { column: DatumColumn::from_data(vec![datum]).gather(&vec![0; rows]), errors }
            }
            Err(error) => {
                let errors = (0..rows as u32).map(|row| (row, error.clone())).collect();
                Evaluated { column: DatumColumn::Any(vec![Datum::Nil; rows]), errors }
            }
        };
    }
    let (mut made, mut ended) = (AnswerMemory::new(nested), None);
    for row in 0..rows {
        let answer = match &ended {
            Some(error) => Err(Error::clone(error)),
            None => {
                refresh(&mut args, operands, row);
                function.call_within(&args, nested).and_then(bounded).and_then(|answer| made.add(answer))
            }
        };
        data.push(answer.unwrap_or_else(|error| {
            ended = ended.take().or_else(|| ends(&error).then(|| error.clone()));
            errors.push((row as u32, error));
            Datum::Nil
        }));
    }
    Evaluated { column: DatumColumn::from_computed(data), errors }
}

fn filter_by_row(
    function: Function,
    operands: &[Operand<'_>],
    rows: usize,
    nested: &dyn Nested,
) -> (Vec<u32>, FailedRows) {
    let mut args: Vec<Datum> = operands.iter().map(constant).collect();
    let (mut selected, mut errors) = (Vec::with_capacity(rows), FailedRows::new());
    for row in 0..rows {
        refresh(&mut args, operands, row);
        match function.call_within(&args, nested) {
            Ok(answer) => selected.extend(answer.truthy().then_some(row as u32)),
            Err(error) if ends(&error) => {
                errors.extend((row as u32..rows as u32).map(|row| (row, error.clone())));
                break;
            }
            Err(error) => errors.push((row as u32, error)),
        }
    }
    (selected, errors)
}

fn constant(operand: &Operand<'_>) -> Datum {
    match operand {
        Operand::Const(datum) | Operand::Relation(datum) => (*datum).clone(),
        _ => Datum::Nil,
    }
}

/// Overwrites the column arguments in `args` with the values of `row`.
pub(super) fn refresh(args: &mut [Datum], operands: &[Operand<'_>], row: usize) {
    for (arg, operand) in args.iter_mut().zip(operands) {
        if let Operand::Column(column) = operand {
            *arg = match column {
                // Cloning shares a tuple or a big number.
                DatumColumn::Stored(Column::Mixed(values)) => Datum::Value(values[row].clone()),
                column => column.get(row),
            };
        }
    }
}
