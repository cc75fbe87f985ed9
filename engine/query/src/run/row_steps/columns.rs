//! Calls on whole columns that have no kernel, because their values have no single stored type.

use annals_db::{Column, Value};

use crate::batches::frame::{DataFrame, FrameColumn};
use crate::batches::nils;
use crate::plan::logical::{Call, CallArg};
use crate::values::datum::{Datum, DatumColumn};

/// The results of `call`, if it is such a call. None of them is nil or a failure.
pub(super) fn evaluate(call: &Call, frame: &DataFrame) -> Option<FrameColumn> {
    match call.args[..] {
        [CallArg::Var(value), CallArg::Var(default)] if matches!(call.function.name(), "or" | "coalesce") => {
            with_default(frame.col(value), frame.constant(default)?, call.function.name() == "or")
        }
        [CallArg::Var(collection)] if call.function.name() == "count" => sizes(frame.col(collection)),
        _ => None,
    }
}

/// `col` with `default` in place of nil, and with `replaces_false`, of false.
fn with_default(col: &FrameColumn, default: &Datum, replaces_false: bool) -> Option<FrameColumn> {
    // `coalesce` converts an integer to the type of such a default.
    let converts = !replaces_false && matches!(default.value(), Some(Value::Double(_) | Value::BigDec(_)));
    let is_handled = match col.without_nils() {
        FrameColumn::Data(DatumColumn::Stored(Column::Long(_) | Column::Mixed(_))) if converts => false,
        FrameColumn::Data(DatumColumn::Stored(Column::Boolean(_) | Column::Mixed(_))) => !replaces_false,
        FrameColumn::Data(DatumColumn::Stored(_)) | FrameColumn::Decimals(_) => true,
        _ => false,
    };
    (is_handled && default.value().is_some() && !default.is_large()).then(|| nils::filled(col, default))
}

/// The sizes of sets, such as the one that a window shares between the rows of a partition.
fn sizes(col: &FrameColumn) -> Option<FrameColumn> {
    let FrameColumn::Data(DatumColumn::Any(sets)) = col else { return None };
    let size = |set: &Datum| if let Datum::Set(items) = set { Some(items.len() as i64) } else { None };
    Some(Column::Long(sets.iter().map(size).collect::<Option<_>>()?).into())
}
