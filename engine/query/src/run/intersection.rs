//! Joins on graph edges by intersecting sorted adjacency lists.

use std::sync::Arc;

use annals_edn::{Code, Error};

use crate::batches::frame::DataFrame;
use crate::plan::steps::IntersectStep;
use crate::run::context::Execution;
use crate::run::pipeline::BatchOperator;
use crate::values::variable::VarSet;

/// The operator of a [`IntersectStep`].
pub(crate) struct IntersectJoin;

impl IntersectJoin {
    /// Creates the operator for step `id`.
    pub(crate) fn new(_id: usize, _step: Arc<IntersectStep>) -> IntersectJoin {
        IntersectJoin
    }
}

impl BatchOperator for IntersectJoin {
    fn apply(&mut self, _: Execution<'_, '_>, _: DataFrame, _: &VarSet) -> Result<DataFrame, Error> {
        Err(Error::new(Code::Internal, "no plan has this step"))
    }
}
