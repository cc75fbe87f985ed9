//! The argument tuples of one nested query call and their results, and the conversion of rows to such results.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use annals_db::{Value, ValueRef};
use annals_edn::{Edn, Error};

use crate::batches::frame::FrameColumn;
use crate::batches::key_table::KeyTable;
use crate::functions::{Evaluated, Operand};
use crate::prepared::Prepared;
use crate::result::rows::RowBatch;
use crate::result::shaper::Shaper;
use crate::syntax::ast::FindShape;
use crate::values::argument::Argument;
use crate::values::datum::{Datum, DatumColumn};

/// The number of an argument tuple whose result is not cached.
const ALONE: u32 = u32::MAX;

/// Cached results may use the query's memory limit divided by this.
pub(super) const SHARE: usize = 4;

/// The argument tuples of a call so far and their results, by number.
pub(super) struct NumberedAnswers {
    query: Edn,
    /// for each argument, its value if that is the same in every row
    fixed: Vec<FixedArgument>,
    questions: KeyTable,
    answers: Vec<Result<Datum, Error>>,
    /// the approximate number of values in the results
    parts: usize,
}

/// The cache identity of an argument across rows.
enum FixedArgument {
    /// differs from row to row
    Varies,
    Value(Datum),
    /// the address of a source or a form, which is stable while the outer query runs
    Place(usize),
}

impl FixedArgument {
    fn new(arg: &Operand<'_>) -> FixedArgument {
        match arg {
            Operand::Column(_) => FixedArgument::Varies,
            Operand::Const(datum) => FixedArgument::Value((*datum).clone()),
            Operand::Db(db) => FixedArgument::Place(std::ptr::from_ref(*db).addr()),
            Operand::Relation(datum) => FixedArgument::Place(std::ptr::from_ref(*datum).addr()),
            Operand::Form(form) => FixedArgument::Place(std::ptr::from_ref(*form).addr()),
        }
    }

    fn is(&self, arg: &Operand<'_>) -> bool {
        match (self, FixedArgument::new(arg)) {
            (FixedArgument::Varies, FixedArgument::Varies) => true,
            (FixedArgument::Value(known), FixedArgument::Value(given)) => is_same(known, &given),
            (FixedArgument::Place(known), FixedArgument::Place(given)) => *known == given,
            _ => false,
        }
    }
}

/// True if the values are indistinguishable. Collections are compared by address.
fn is_same(known: &Datum, given: &Datum) -> bool {
    match (known, given) {
        (Datum::Value(Value::Tuple(x)), Datum::Value(Value::Tuple(y))) => Arc::ptr_eq(x, y),
        (Datum::Vector(x), Datum::Vector(y)) | (Datum::Set(x), Datum::Set(y)) => Arc::ptr_eq(x, y),
        (Datum::Map(x), Datum::Map(y)) => Arc::ptr_eq(x, y),
        (Datum::Value(Value::BigDec(_)), _) => known == given && known.to_edn() == given.to_edn(),
        _ => known == given,
    }
}

/// The argument tuple number of each row.
pub(super) struct NumberedRows {
    of_row: Vec<u32>,
    /// the first row of each new tuple, in order of tuple number
    pub new: Vec<u32>,
}

impl NumberedAnswers {
    /// Creates an empty cache for `query` with arguments like `args`.
    pub(super) fn new(query: &Edn, args: &[Operand<'_>]) -> NumberedAnswers {
        let fixed: Vec<FixedArgument> = args.iter().map(FixedArgument::new).collect();
        let varying = fixed.iter().filter(|arg| matches!(arg, FixedArgument::Varies)).count();
        let (questions, answers) = (KeyTable::new(varying), Vec::new());
        NumberedAnswers { query: query.clone(), fixed, questions, answers, parts: 0 }
    }

    /// True if this is the cache of the same call.
    pub(super) fn are_of(&self, query: &Edn, args: &[Operand<'_>]) -> bool {
        self.query == *query
            && self.fixed.len() == args.len()
            && self.fixed.iter().zip(args).all(|(known, arg)| known.is(arg))
    }

    /// Numbers the argument tuples of `rows` rows. Clears the cache first if it exceeds its share of `bytes`.
    pub(super) fn number(&mut self, args: &[Operand<'_>], rows: usize, bytes: usize) -> NumberedRows {
        let columns: Vec<&DatumColumn> = columns(args).collect();
        if self.bytes() > bytes / SHARE {
            self.questions = KeyTable::new(columns.len());
            (self.answers, self.parts) = (Vec::new(), 0);
        }
        if columns.is_empty() {
            let new = if self.answers.is_empty() && rows > 0 { vec![0] } else { Vec::new() };
            return NumberedRows { of_row: vec![0; rows], new };
        }
        let alone = |row: &u32| columns.iter().any(|column| !prints_alone(column, *row as usize));
        let (alone, shared): (Vec<u32>, Vec<u32>) = (0..rows as u32).partition(alone);
        let gathered = |column: &&DatumColumn| match alone.is_empty() {
            true => FrameColumn::Data((*column).clone()),
            false => FrameColumn::Data(column.gather(&shared)),
        };
        let keys: Vec<FrameColumn> = columns.iter().map(gathered).collect();
        let (mut of_row, mut new) = (vec![ALONE; rows], Vec::new());
        self.questions.insert(&keys.iter().collect::<Vec<_>>(), 0..shared.len(), |at, id, is_new| {
            of_row[shared[at] as usize] = id;
            new.extend(is_new.then_some(shared[at]));
        });
        NumberedRows { of_row, new }
    }

    /// Adds the results for the new tuples.
    pub(super) fn add(&mut self, answers: Vec<Result<Datum, Error>>) {
        self.parts += answers.iter().flatten().map(parts).sum::<usize>();
        self.answers.extend(answers);
    }

    /// The approximate size of the results in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.parts * size_of::<Datum>()
    }

    /// The result for each row. Uncached rows are evaluated with `ask`.
    pub(super) fn of(
        &self,
        asked: &NumberedRows,
        mut ask: impl FnMut(u32) -> Result<Datum, Error>,
    ) -> Evaluated {
        let (mut data, mut errors) = (Vec::with_capacity(asked.of_row.len()), Vec::new());
        for (row, id) in (0..).zip(&asked.of_row) {
            let answer = if *id == ALONE { ask(row) } else { self.answers[*id as usize].clone() };
            data.push(answer.unwrap_or_else(|error| {
                errors.push((row, error.with("row", row)));
                Datum::Nil
            }));
        }
        Evaluated { column: DatumColumn::from_computed(data), errors }
    }
}

/// The arguments that differ from row to row.
pub(super) fn columns<'o>(args: &[Operand<'o>]) -> impl Iterator<Item = &'o DatumColumn> {
    args.iter().filter_map(|arg| match arg {
        Operand::Column(column) => Some(*column),
        _ => None,
    })
}

/// True if the value can be a cache key: no identical value prints differently, as decimals of another scale do. Nil is
/// excluded, so that it is rejected row by row.
fn prints_alone(column: &DatumColumn, row: usize) -> bool {
    column.get_ref(row).is_some_and(|value| !matches!(value, ValueRef::BigDec(_) | ValueRef::Tuple(_)))
}

/// The approximate number of values in a result.
pub(super) fn parts(answer: &Datum) -> usize {
    match answer {
        Datum::Value(Value::Tuple(slots)) => 1 + slots.len(),
        Datum::Vector(items) | Datum::Set(items) => 1 + items.iter().map(parts).sum::<usize>(),
        Datum::Map(entries) => {
            1 + entries.iter().map(|(key, value)| parts(key) + parts(value)).sum::<usize>()
        }
        _ => 1,
    }
}

/// A result for each group of the rows of `found`. As in Datomic, a relation with aggregates, pulls or return maps is a
/// vector, so that its rows can be read by position. `prepared` is the query for one group, `args` its arguments.
pub(super) fn taken_apart(
    prepared: &Prepared,
    args: &[Argument],
    cancel: &AtomicBool,
    found: &RowBatch,
    groups: &[&[u32]],
) -> Result<Vec<Datum>, Error> {
    let query = &prepared.checked().query;
    if query.needs_shaping() {
        let picked = groups.concat();
        let gathered = |column: &DatumColumn| column.gather(&picked);
        let column = |at: usize| found.columns.get(at).map_or_else(DatumColumn::empty, gathered);
        let columns = (0..query.find.elements.len()).map(column).collect();
        let mut shaper = Shaper::new(prepared.checked(), args)?.cancelled_by(cancel);
        let mut cells = shaper.rows(&RowBatch { rows: picked.len(), columns })?.into_iter();
        let answer = |rows: &&[u32]| {
            let rows = cells.by_ref().take(rows.len());
            match query.find.shape {
                FindShape::Relation => Edn::vector(rows.map(|cells| shaper.row(cells)).collect()),
                _ => shaper.shape(rows.collect()),
            }
        };
        return groups.iter().map(answer).map(|answer| Datum::from_edn(&answer)).collect();
    }
    let cell = |row: u32| found.columns[0].get(row as usize);
    let cells = |row: u32| Datum::vector(found.columns.iter().map(|col| col.get(row as usize)).collect());
    let answer = |rows: &&[u32]| match query.find.shape {
        FindShape::Relation if query.is_set() && !query.aggregates() => {
            Datum::set(rows.iter().copied().map(cells).collect())
        }
        FindShape::Relation => Datum::vector(rows.iter().copied().map(cells).collect()),
        FindShape::Collection => Datum::vector(rows.iter().copied().map(cell).collect()),
        FindShape::Tuple => rows.first().copied().map_or(Datum::Nil, cells),
        FindShape::Scalar => rows.first().copied().map_or(Datum::Nil, cell),
    };
    Ok(groups.iter().map(answer).collect())
}
