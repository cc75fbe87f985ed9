//! How many rows a query counts and returns, beyond what its text says. The validation of a native query decides it.

use annals_db::Db;
use annals_edn::{Code, Dialect, Error};

use crate::functions::Aggregate;
use crate::syntax::ast::{FindElem, FindShape, Query, VarId};
use crate::values::argument::Argument;
use crate::values::datum::Datum;

/// The inputs and the results of the validation that decides which rows of a query count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Multiplicity {
    /// The view of each input. One that is not listed has the default.
    pub(crate) views: Vec<ViewShape>,
    /// The relation input that stands for the scalar inputs of many runs of a nested query.
    pub(crate) batched_input: Option<usize>,
    /// The list inputs whose equal elements are counted separately, each with the variable for their positions.
    pub(crate) positions: Vec<(usize, VarId)>,
    /// Whether it asks for one row, and may find a second.
    pub(crate) rejects_second_row: bool,
}

/// The properties of a database value, other than its schema, that decide whether a query is valid.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct ViewShape {
    pub is_history: bool,
    /// It may contain facts that violate the constraints of its schema.
    pub is_loose: bool,
    pub is_schema_on_write: bool,
}

impl Multiplicity {
    pub(crate) fn set_views(&mut self, args: &[Argument]) {
        let view = |arg: &Argument| {
            if let Argument::Db(db) = arg { ViewShape::of(db) } else { ViewShape::default() }
        };
        self.views = args.iter().map(view).collect();
    }

    /// The variable for the position of an element of `input`, if it has one.
    #[must_use]
    pub fn position(&self, input: usize) -> Option<VarId> {
        self.positions.iter().find(|(numbered, _)| *numbered == input).map(|(_, var)| *var)
    }
}

impl ViewShape {
    fn of(db: &Db) -> ViewShape {
        ViewShape {
            is_history: db.view().history,
            // If this cannot be read, assume no constraints. The run will report the store error.
            is_loose: db.is_older_than_constraints().unwrap_or(true),
            is_schema_on_write: db.options().schema_on_write,
        }
    }
}

impl FindElem {
    pub(crate) fn aggregate(&self) -> Option<Aggregate> {
        if let FindElem::Aggregate { aggregate, .. } = self { Some(*aggregate) } else { None }
    }
}

impl Query {
    /// Whether its result is one value or one tuple.
    pub(crate) fn wants_one_row(&self) -> bool {
        matches!(self.find.shape, FindShape::Scalar | FindShape::Tuple)
    }

    /// The greatest number of rows in its result.
    pub(crate) fn rows_returned(&self) -> u64 {
        self.limit.unwrap_or(u64::MAX).min(if self.wants_one_row() { 1 } else { u64::MAX })
    }

    /// The number of rows after the offset that a run must find, unless it needs all.
    pub(crate) fn rows_needed(&self) -> Option<u64> {
        if self.wants_one_row() {
            Some(1 + u64::from(self.multiplicity.rejects_second_row))
        } else {
            self.limit
        }
    }

    /// The row that it returns if nothing matches. Only a count without grouping columns has one.
    pub(crate) fn row_of_no_matches(&self) -> Option<Vec<Datum>> {
        let aggregates = self.find.elements.iter().map(FindElem::aggregate);
        let has_count =
            aggregates.clone().flatten().any(|it| matches!(it, Aggregate::Count | Aggregate::CountDistinct));
        if !has_count || self.dialect != Dialect::Native {
            return None;
        }
        aggregates.map(|aggregate| aggregate.map(Aggregate::of_no_values)).collect()
    }

    /// The error of a query for one row that has found a second.
    pub(crate) fn too_many_rows(&self) -> Error {
        let (FindElem::Var(_, at) | FindElem::Pull { at, .. } | FindElem::Aggregate { at, .. }) =
            &self.find.elements[0];
        let (wanted, all) = match self.find.shape {
            FindShape::Scalar => ("value", "omit the dot"),
            _ => ("tuple", "omit the brackets"),
        };
        let choose = if self.order_by.is_empty() { ":order-by and :limit 1" } else { ":limit 1" };
        Error::new(Code::TooManyRows, format!("the query asks for one {wanted}, but has found several"))
            .at(at.0)
            .hint(format!("to choose one, add {choose}; to return all, {all} in :find"))
    }
}
