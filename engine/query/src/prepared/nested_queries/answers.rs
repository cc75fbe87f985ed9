//! The results of a nested query for a sequence of argument tuples, stored in columns.

use std::ops::Range;

use annals_db::Value;
use annals_edn::{Edn, Error};

use crate::batches::frame::{DataFrame, FrameColumn};
use crate::prepared::Prepared;
use crate::result::builder::pick;
use crate::result::rows::RowBatch;
use crate::result::shaper::Shaper;
use crate::run::budget::QueryCtx;
use crate::syntax::ast::{Binding, FindShape, Query};
use crate::values::argument::Argument;
use crate::values::datum::{Datum, DatumColumn};

/// How results are stored.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AnswerForm {
    /// each result is one value, which may be nil or a collection
    Values,
    /// each result is its rows, which have this many columns
    Rows(usize),
}

/// Results, numbered from 0. A failed one has one row, which is nil or [`Datum::Failed`] depending on the form.
pub(super) struct Answers {
    form: AnswerForm,
    rows: DataFrame,
    /// by result: the end of its rows
    ends: Vec<u32>,
    /// sorted by result number
    errors: Vec<(u32, Error)>,
    bytes: usize,
}

/// The rows that a run returned, and their division into results.
pub(super) struct FoundRows {
    /// by find element
    pub frame: DataFrame,
    /// the rows of the first result, then those of the second, and so on; `None` for all rows in order
    pub order: Option<Vec<u32>>,
    /// by result: the end of its rows in that order
    pub ends: Vec<u32>,
}

impl AnswerForm {
    /// The form of rows, if `binding` would only take the result of `query` apart again.
    pub(super) fn rows_for(query: &Query, binding: &Binding) -> Option<AnswerForm> {
        let width = query.find.elements.len();
        let fits = match (query.find.shape, binding) {
            (FindShape::Scalar, Binding::Scalar(_)) | (FindShape::Collection, Binding::Collection(_)) => true,
            (FindShape::Tuple, Binding::Tuple(slots)) | (FindShape::Relation, Binding::Relation(slots)) => {
                slots.len() <= width
            }
            _ => false,
        };
        (fits && !query.needs_shaping()).then_some(AnswerForm::Rows(width))
    }
}

impl Answers {
    /// No results.
    pub(super) fn new(form: AnswerForm) -> Answers {
        Answers { form, rows: DataFrame::empty(0), ends: Vec::new(), errors: Vec::new(), bytes: 0 }
    }

    /// The results in `found`. `prepared` is the query for one result, and `args` are its arguments.
    pub(super) fn of(
        form: AnswerForm,
        prepared: &Prepared,
        args: &[Argument],
        ctx: QueryCtx<'_>,
        found: FoundRows,
    ) -> Result<Answers, Error> {
        let FoundRows { frame, order, ends } = found;
        let rows = order.map(|order| frame.gather_all(&order)).unwrap_or(frame);
        if form != AnswerForm::Values {
            let bytes = rows.bytes() + rows.cols.iter().map(FrameColumn::pinned_bytes).sum::<usize>();
            return Ok(Answers {
                form,
                bytes: bytes + size_of_val(&ends[..]),
                rows,
                ends,
                errors: Vec::new(),
            });
        }
        let values = values(prepared, args, ctx, &rows, &ends)?;
        let (rows, bytes) = (values.len(), values.iter().map(parts).sum::<usize>() * size_of::<Datum>());
        let rows =
            DataFrame { rows, cols: vec![FrameColumn::Data(DatumColumn::Any(values))], marks: Vec::new() };
        Ok(Answers { form, ends: (1..=rows.rows as u32).collect(), rows, errors: Vec::new(), bytes })
    }

    pub(super) fn form(&self) -> AnswerForm {
        self.form
    }

    /// The number of results.
    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    /// The approximate size in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Appends `more`, or `count` failed results.
    pub(super) fn append(&mut self, more: Result<Answers, Error>, count: usize) {
        let (results, rows) = (self.len() as u32, self.rows.rows as u32);
        let more = more.unwrap_or_else(|error| {
            self.errors.extend((results..).take(count).map(|number| (number, error.clone())));
            Answers::failed(self.form, count)
        });
        self.errors.extend(more.errors.into_iter().map(|(number, error)| (results + number, error)));
        self.ends.extend(more.ends.iter().map(|end| rows + end));
        self.bytes += more.bytes;
        if more.rows.rows > 0 {
            self.rows.append(more.rows);
        }
    }

    /// Makes the results `numbers` fail. They are ascending, have one row each, and are the first to fail.
    pub(super) fn fail(&mut self, numbers: &[u32], error: impl FnOnce() -> Error) {
        if numbers.is_empty() {
            return;
        }
        let (failed, error) = (self.rows.rows as u32, error());
        let mut order = Vec::from_iter(0..failed);
        for number in numbers {
            let rows = self.rows_of(*number);
            debug_assert_eq!(rows.len(), 1, "a failed result has one row");
            order[rows.start as usize] = failed;
            self.errors.push((*number, error.clone()));
        }
        self.rows.append(Answers::failed(self.form, 1).rows);
        self.rows = self.rows.gather_all(&order);
        self.bytes += numbers.len() * size_of::<(u32, Error)>();
    }

    fn failed(form: AnswerForm, count: usize) -> Answers {
        let (datum, width) = match form {
            AnswerForm::Values => (Datum::Nil, 1),
            AnswerForm::Rows(width) => (Datum::Failed, width),
        };
        let cols = vec![FrameColumn::Data(DatumColumn::Any(vec![datum; count])); width];
        let rows = DataFrame { rows: count, cols, marks: Vec::new() };
        let bytes = count * (size_of::<(u32, Error)>() + width * size_of::<Datum>());
        Answers { rows, ends: (1..=count as u32).collect(), bytes, ..Answers::new(form) }
    }

    /// The error of result `number`, if it failed.
    pub(super) fn error(&self, number: u32) -> Option<&Error> {
        let at = self.errors.binary_search_by_key(&number, |(number, _)| *number).ok()?;
        Some(&self.errors[at].1)
    }

    /// The rows of result `number`.
    pub(super) fn rows_of(&self, number: u32) -> Range<u32> {
        let start = number.checked_sub(1).map_or(0, |before| self.ends[before as usize]);
        start..self.ends[number as usize]
    }

    /// One column of the rows of all results; `None` if there are no rows.
    pub(super) fn column(&self, at: usize) -> Option<&FrameColumn> {
        self.rows.cols.get(at)
    }
}

/// The approximate number of values in a result.
fn parts(answer: &Datum) -> usize {
    match answer {
        Datum::Value(Value::Tuple(slots)) => 1 + slots.len(),
        Datum::Vector(items) | Datum::Set(items) => 1 + items.iter().map(parts).sum::<usize>(),
        Datum::Map(entries) => {
            1 + entries.iter().map(|(key, value)| parts(key) + parts(value)).sum::<usize>()
        }
        _ => 1,
    }
}

/// One value for each range of the rows of `found`. As in Datomic, a relation with aggregates, pulls or return maps is
/// a vector, so that its rows can be read by position.
fn values(
    prepared: &Prepared,
    args: &[Argument],
    ctx: QueryCtx<'_>,
    found: &DataFrame,
    ends: &[u32],
) -> Result<Vec<Datum>, Error> {
    let query = &prepared.checked().query;
    let ranges = std::iter::once(&0).chain(ends).zip(ends).map(|(start, end)| *start as usize..*end as usize);
    if query.needs_shaping() {
        let all: Vec<u32> = (0..found.rows as u32).collect();
        let column = |at: usize| found.cols.get(at).map_or_else(DatumColumn::empty, |col| pick(col, &all));
        let columns = (0..query.find.elements.len()).map(column).collect();
        let mut shaper = Shaper::new(prepared.checked(), args)?.within(&ctx);
        let mut cells = shaper.rows(&RowBatch { rows: found.rows, columns })?.into_iter();
        let answer = |rows: Range<usize>| {
            let rows = cells.by_ref().take(rows.len());
            match query.find.shape {
                FindShape::Relation => Edn::vector(rows.map(|cells| shaper.row(cells)).collect()),
                _ => shaper.shape(rows.collect()),
            }
        };
        return ranges.map(answer).map(|answer| Datum::from_edn(&answer)).collect();
    }
    let cell = |row: usize| found.cols[0].get(row);
    let is_stored = found.cols.iter().all(|col| !matches!(col, FrameColumn::Data(DatumColumn::Any(_))));
    let tuple =
        |row: usize| Value::Tuple(found.cols.iter().map(|col| col.get(row).value().cloned()).collect());
    let cells = |row: usize| match is_stored {
        true => Datum::Value(tuple(row)),
        false => Datum::vector(found.cols.iter().map(|col| col.get(row)).collect()),
    };
    let answer = |mut rows: Range<usize>| match query.find.shape {
        FindShape::Relation if query.is_set() && !query.aggregates() => Datum::set(rows.map(cells).collect()),
        FindShape::Relation if is_stored => Value::Tuple(rows.map(|row| Some(tuple(row))).collect()).into(),
        FindShape::Relation => Datum::vector(rows.map(cells).collect()),
        FindShape::Collection => Datum::vector(rows.map(cell).collect()),
        FindShape::Tuple => rows.next().map_or(Datum::Nil, cells),
        FindShape::Scalar => rows.next().map_or(Datum::Nil, cell),
    };
    Ok(ranges.map(answer).collect())
}
