//! Vectorized calls on typed columns, which avoid creating a value per row.
//!
//! A kernel handles either all rows or none. If any row would fail, return nil or overflow, the batch is evaluated row
//! by row, so results and errors are defined in only one place.

mod numbers;
mod texts;

use annals_db::{Column, CompactSort, Decimal, PackedColumn, Value, ValueRef};
use annals_edn::instant::civil_from_days;

use super::methods::DAY_MS;
use super::vectors::Measure;
use super::{Function, Operand, calendar};
use crate::batches::frame::FrameColumn;
use crate::batches::text_places::test_by_place;
use crate::values::compare::equal_values;
use crate::values::datum::{Datum, DatumColumn};

/// An argument of a kernel.
#[derive(Clone, Copy)]
pub(crate) enum TypedOperand<'a> {
    Stored(&'a Column),
    Decimals(&'a [Decimal]),
    Const(&'a Datum),
}

use TypedOperand::{Const, Decimals, Stored};

impl<'a> TypedOperand<'a> {
    pub(crate) fn of_column(col: &'a FrameColumn) -> Option<TypedOperand<'a>> {
        match col {
            FrameColumn::Data(DatumColumn::Stored(column)) => Some(Stored(column)),
            FrameColumn::Decimals(decimals) => Some(Decimals(decimals.rows())),
            FrameColumn::Const(datum) => Some(Const(datum)),
            FrameColumn::Data(DatumColumn::Any(_)) | FrameColumn::Optional(_) | FrameColumn::Absent => None,
        }
    }

    /// Converts `operand`. A column must have exactly `rows` rows.
    pub(super) fn of_operand(operand: &Operand<'a>, rows: usize) -> Option<TypedOperand<'a>> {
        match operand {
            Operand::Column(DatumColumn::Stored(column)) if column.len() == rows => Some(Stored(column)),
            Operand::Const(datum) => Some(Const(datum)),
            _ => None,
        }
    }

    fn value(self, row: usize) -> Option<ValueRef<'a>> {
        match self {
            Stored(column) => Some(column.get(row)),
            Const(datum) => Some(datum.value()?.as_ref()),
            Decimals(_) => None,
        }
    }
}

impl Function {
    /// The results of `rows` calls, if there is a kernel for them.
    pub(crate) fn eval_kernel(self, args: &[TypedOperand<'_>], rows: usize) -> Option<PackedColumn> {
        let column = match (self, args) {
            (Function::Arithmetic(operation), [_, _, ..]) => {
                return numbers::calculate(operation, args, rows);
            }
            (Function::Compare(comparison), [x, y]) => Column::Boolean(
                numbers::compare(comparison, *x, *y, rows)
                    .or_else(|| pairs(*x, *y, rows, |x, y| comparison.holds_of_values(x, y)))?,
            ),
            (Function::Equal | Function::NotEqual, [x, y]) => {
                let mut truths = numbers::equal(*x, *y, rows)
                    .or_else(|| texts::equal(*x, *y))
                    .or_else(|| pairs(*x, *y, rows, equal_values))?;
                truths.iter_mut().for_each(|truth| *truth ^= self == Function::NotEqual);
                Column::Boolean(truths)
            }
            (Function::Scalar(_), [Stored(ids @ (Column::Ref(_) | Column::Long(_)))])
                if self.name() == "identity" =>
            {
                (*ids).clone()
            }
            (Function::Scalar(_), [Const(Datum::Set(items)), Stored(column)])
                if self.name() == "contains?" =>
            {
                Column::Boolean(members(items, column)?)
            }
            (Function::Scalar(_), [_, _, ..]) if calendar::NAMES.contains(&self.name()) => {
                calendar::of_column(self.name(), args)?
            }
            (Function::Scalar(_), [_, _]) if let Some(measure) = Measure::named(self.name()) => {
                measure.of_column(args)?
            }
            (Function::Scalar(_), [Stored(Column::Instant(instants))]) => of_instants(self.name(), instants)?,
            (Function::Scalar(_), [Stored(Column::String(all)), more @ ..]) => {
                texts::eval(self.name(), all, more)?
            }
            (Function::Scalar(_), _) => return numbers::eval(self.name(), args, rows),
            _ => return None,
        };
        Some(column.into())
    }

    /// Whether the result of each of `rows` calls is truthy, if there is a kernel for them.
    pub(crate) fn test_kernel(self, args: &[TypedOperand<'_>], rows: usize) -> Option<Vec<bool>> {
        if let (Function::Scalar(_), [Const(pattern), Stored(Column::String(all))]) = (self, args) {
            return texts::matching(self.name(), pattern, all);
        }
        match self.eval_kernel(args, rows)? {
            PackedColumn::Plain(Column::Boolean(truths)) => Some(truths),
            _ => Some(vec![true; rows]),
        }
    }
}

/// Applies `test` to each pair of stored values, of any type, without copying them.
fn pairs(
    x: TypedOperand<'_>,
    y: TypedOperand<'_>,
    rows: usize,
    test: impl Fn(&ValueRef<'_>, &ValueRef<'_>) -> bool,
) -> Option<Vec<bool>> {
    (0..rows).map(|row| Some(test(&x.value(row)?, &y.value(row)?))).collect()
}

/// Whether each value of `column` is one of `items`.
fn members(items: &[Datum], column: &Column) -> Option<Vec<bool>> {
    let values = items.iter().filter_map(Datum::value).map(Value::as_ref);
    let integers = || {
        let mut integers: Vec<i64> = values.clone().filter_map(|value| value.as_integer()).collect();
        integers.compact().sort_unstable();
        integers
    };
    Some(match column {
        Column::Long(all) => {
            let integers = integers();
            all.iter().map(|x| integers.binary_search(x).is_ok()).collect()
        }
        Column::Ref(all) => {
            let integers = integers();
            all.iter().map(|x| integers.binary_search(&(*x as i64)).is_ok()).collect()
        }
        Column::Keyword(texts) | Column::String(texts) => test_by_place(texts, |row| {
            let wanted = column.get(row);
            values.clone().any(|value| value.identical(&wanted))
        }),
        _ => return None,
    })
}

fn of_instants(function: &str, instants: &[i64]) -> Option<Column> {
    let dates = instants.iter().map(|ms| civil_from_days(ms.div_euclid(DAY_MS)));
    Some(Column::Long(match function {
        "year" => dates.map(|(year, _, _)| year).collect(),
        "month" => dates.map(|(_, month, _)| month).collect(),
        "day" => dates.map(|(_, _, day)| day).collect(),
        ".getYear" => dates.map(|(year, _, _)| year - 1900).collect(),
        ".getMonth" => dates.map(|(_, month, _)| month - 1).collect(),
        "inst-ms" => instants.to_vec(),
        "str" => return texts::of_instants(instants),
        _ => return None,
    }))
}
