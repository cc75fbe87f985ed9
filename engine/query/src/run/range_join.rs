//! Joins each row with the range of an index that its values bound.

use std::sync::Arc;

use annals_edn::{Code, Error};

use crate::batches::frame::DataFrame;
use crate::plan::steps::RangeStep;
use crate::run::context::Execution;
use crate::run::pipeline::BatchOperator;
use crate::values::variable::VarSet;

/// The operator of a [`RangeStep`].
pub(crate) struct RangeJoin;

impl RangeJoin {
    /// Creates the operator for step `id`.
    pub(crate) fn new(_id: usize, _step: Arc<RangeStep>) -> RangeJoin {
        RangeJoin
    }
}

impl BatchOperator for RangeJoin {
    fn apply(&mut self, _: Execution<'_, '_>, _: DataFrame, _: &VarSet) -> Result<DataFrame, Error> {
        Err(Error::new(Code::Internal, "no plan has this step"))
    }
}
