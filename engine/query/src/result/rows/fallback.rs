//! Switches from a page plan to its fallback. Every plan has the same result, so the fallback skips the rows that have
//! already been returned.

use std::sync::Arc;

use super::{ResultState, Rows};
use crate::batches::frame::DataFrame;
use crate::result::early_distinct::EarlyDistinct;
use crate::result::shape::{Mode, ResultShape};
use crate::run::pipeline::RunningPipeline;

impl Rows<'_> {
    /// Continues with the fallback of the running plan; false if there is none.
    pub(super) fn fall_back(&mut self) -> bool {
        let Some(plan) = self.running.fallback.clone() else { return false };
        let group_limit = self.shape.group_limit;
        self.shape = Arc::new(ResultShape {
            group_limit,
            ..ResultShape::new(&self.checked, &self.logic.nullable.vars, &plan)
        });
        self.pipe = (self.shape.mode != Mode::Whole)
            .then(|| RunningPipeline::new(&plan.root, self.context.constants.clone(), None));
        self.running = plan;
        self.repeats = EarlyDistinct::new(self.shape.distinct);
        self.state = ResultState::Pulling(DataFrame::empty(0));
        self.skip = self.checked.query.offset + self.position.rows;
        (self.start, self.position.lead, self.position.with_lead) = (None, None, 0);
        self.context.errors.take();
        // An abandoned attempt counts only toward the time limit.
        let mut counters = self.budget.counters.borrow_mut();
        (counters.datoms, counters.produced) = (0, 0);
        true
    }
}
