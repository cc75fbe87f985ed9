//! The argument tuples that one call of a nested query has received in a run, and their results.

use std::sync::Arc;

use annals_db::{Column, Value, ValueRef};
use annals_edn::{Edn, Error};

use super::answers::{AnswerForm, Answers};
use crate::batches::frame::FrameColumn;
use crate::batches::identity::{packed, scales};
use crate::batches::key_table::KeyTable;
use crate::functions::Operand;
use crate::values::datum::{Datum, DatumColumn};

/// Cached results may use the query's memory limit divided by this.
pub(super) const SHARE: usize = 4;

/// The argument tuples of a call so far and their results.
pub(super) struct CallCache {
    query: Edn,
    arguments: Vec<ArgumentIdentity>,
    questions: KeyTable,
    /// by key of `questions`: the number of its result
    numbers: Vec<u32>,
    pub answers: Answers,
}

/// The cache identity of an argument across rows.
enum ArgumentIdentity {
    /// differs from row to row; scales are part of the key if it has decimals or tuples
    Varies {
        scaled: bool,
    },
    Value(Datum),
    /// the address of a source or a form, which is stable while the outer query runs
    Address(usize),
}

/// The result number of each row.
pub(super) struct NumberedRows {
    pub of_row: Vec<u32>,
    /// the rows whose results must be appended to the cache, in this order
    pub new: Vec<u32>,
    /// the number of leading rows of `new` that can be evaluated in a batch
    pub batched: usize,
}

impl ArgumentIdentity {
    fn new(arg: &Operand<'_>) -> ArgumentIdentity {
        match arg {
            Operand::Column(column) => ArgumentIdentity::Varies { scaled: has_scales(column) },
            Operand::Const(datum) => ArgumentIdentity::Value((*datum).clone()),
            Operand::Db(db) => ArgumentIdentity::Address(std::ptr::from_ref(*db).addr()),
            Operand::Relation(datum) => ArgumentIdentity::Address(std::ptr::from_ref(*datum).addr()),
            Operand::Form(form) => ArgumentIdentity::Address(std::ptr::from_ref(*form).addr()),
        }
    }

    fn is(&self, arg: &Operand<'_>) -> bool {
        use ArgumentIdentity::{Address, Value, Varies};
        match (self, ArgumentIdentity::new(arg)) {
            (Varies { scaled: known }, Varies { scaled: given }) => *known == given,
            (Value(known), Value(given)) => is_same(known, &given),
            (Address(known), Address(given)) => *known == given,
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

impl CallCache {
    /// Creates an empty cache for `query` with arguments like `args`.
    pub(super) fn new(query: &Edn, args: &[Operand<'_>], form: AnswerForm) -> CallCache {
        let arity = columns(args).count() + usize::from(columns(args).any(has_scales));
        CallCache {
            query: query.clone(),
            arguments: args.iter().map(ArgumentIdentity::new).collect(),
            questions: KeyTable::new(arity),
            numbers: Vec::new(),
            answers: Answers::new(form),
        }
    }

    /// True if this is the cache of the same call.
    pub(super) fn is_of(&self, query: &Edn, args: &[Operand<'_>], form: AnswerForm) -> bool {
        self.answers.form() == form
            && self.query == *query
            && self.arguments.len() == args.len()
            && self.arguments.iter().zip(args).all(|(known, arg)| known.is(arg))
    }

    /// Assigns a result number to each of `rows` rows. Rows with a value that cannot be stored get their own: a
    /// collection is not worth hashing, and nil must be rejected row by row.
    pub(super) fn number(&mut self, args: &[Operand<'_>], rows: usize) -> NumberedRows {
        let known = self.answers.len() as u32;
        if columns(args).next().is_none() {
            let new = if known == 0 && rows > 0 { vec![0] } else { Vec::new() };
            return NumberedRows { of_row: vec![0; rows], new, batched: 0 };
        }
        let is_stored = |row: &u32| columns(args).all(|column| column.get_ref(*row as usize).is_some());
        let (shared, alone): (Vec<u32>, Vec<u32>) =
            match columns(args).all(|column| matches!(column, DatumColumn::Stored(_))) {
                true => ((0..rows as u32).collect(), Vec::new()),
                false => (0..rows as u32).partition(is_stored),
            };
        let mut keys: Vec<FrameColumn> = columns(args).map(|column| packed(column.gather(&shared))).collect();
        if columns(args).any(has_scales) {
            let scales = scales(&keys.iter().collect::<Vec<_>>(), shared.len());
            keys.push(scales);
        }
        let (mut of_row, mut new, numbers) = (vec![0; rows], Vec::new(), &mut self.numbers);
        self.questions.insert(&keys.iter().collect::<Vec<_>>(), 0..shared.len(), |at, id, is_new| {
            if is_new {
                numbers.push(known + new.len() as u32);
                new.push(shared[at]);
            }
            of_row[shared[at] as usize] = numbers[id as usize];
        });
        let batched = new.len();
        for row in alone {
            of_row[row as usize] = known + new.len() as u32;
            new.push(row);
        }
        NumberedRows { of_row, new, batched }
    }

    /// The approximate size in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.answers.bytes() + self.questions.bytes() + size_of_val(&self.numbers[..])
    }

    /// The rows whose results are errors.
    pub(super) fn errors(&self, of_row: &[u32]) -> Vec<(u32, Error)> {
        let error =
            |(row, number): (u32, &u32)| Some((row, self.answers.error(*number)?.clone().with("row", row)));
        (0..).zip(of_row).filter_map(error).collect()
    }
}

/// The arguments that differ from row to row.
pub(super) fn columns<'o>(args: &[Operand<'o>]) -> impl Iterator<Item = &'o DatumColumn> {
    args.iter().filter_map(|arg| match arg {
        Operand::Column(column) => Some(*column),
        _ => None,
    })
}

/// True if identical values in the column can be distinguishable, as decimals of different scales are.
pub(super) fn has_scales(column: &DatumColumn) -> bool {
    let is_scaled = |row| matches!(column.get_ref(row), Some(ValueRef::BigDec(_) | ValueRef::Tuple(_)));
    matches!(column, DatumColumn::Any(_) | DatumColumn::Stored(Column::Mixed(_)))
        && (0..column.len()).any(is_scaled)
}
