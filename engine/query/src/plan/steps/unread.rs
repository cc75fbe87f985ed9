//! Drops the variables that only tell the rows of an aggregate apart.
//!
//! In `[:find (sum ?a) . :with ?l :where [?l :line/amount ?a]]`, the rows are known to be distinct, so nothing reads
//! `?l`. Unpacking it and carrying it through the filters would take as long as the rest of the query.

use std::sync::Arc;

use super::{Pipeline, ScanPattern, Step, StepKind};
use crate::functions::Aggregate;
use crate::syntax::ast::{FindElem, Query};
use crate::values::variable::{VarId, VarSet};

/// The variables of an aggregating query that are only counted, or only in `:with`. A count reads a `nullable` one.
pub(crate) fn unread(query: &Query, nullable: &VarSet) -> VarSet {
    let is_read = |elem: &&FindElem| !matches!(elem, FindElem::Aggregate { aggregate: Aggregate::Count, .. });
    let read: VarSet = query.find.elements.iter().filter(is_read).map(FindElem::var).collect();
    query.basis().into_iter().filter(|var| !read.has(*var) && !nullable.has(*var)).collect()
}

/// The same steps, which drop each of the `unread` variables after its last use.
pub(crate) fn without(pipeline: &Pipeline, mut unread: VarSet, fixed: &VarSet) -> Pipeline {
    let mut steps = pipeline.steps.clone();
    for step in steps.iter_mut().rev() {
        let Some((reads, binds)) = variables(step, &unread, fixed) else { break };
        unread = unread.without(&binds);
        *step = Arc::new(Step { keep: step.keep.without(&unread), ..Step::clone(step) });
        unread = unread.without(&reads);
    }
    Pipeline { steps, ..*pipeline }
}

/// The variables that `step` reads, and those that it may bind. It must keep the latter, or it would become a semi-join.
fn variables(step: &Step, unread: &VarSet, fixed: &VarSet) -> Option<(VarSet, VarSet)> {
    let one = |var: VarId| [var].into_iter().collect::<VarSet>();
    Some(match &step.kind {
        StepKind::Filter(call) => (call.vars().collect(), VarSet::default()),
        StepKind::Bind(bind) => (bind.call.vars().collect(), bind.binding.vars().collect()),
        StepKind::Lookup(lookup) => {
            (one(lookup.key), lookup.pattern.vars().filter(|var| *var != lookup.key).collect())
        }
        StepKind::Scan(scan) => {
            let ScanPattern::Data(pattern) = &scan.pattern else { return None };
            let is_open = |var: Option<VarId>| var.is_some_and(|var| !fixed.has(var));
            let has_values =
                is_open(pattern.v) && pattern.v.is_some_and(|v| step.keep.has(v) && !unread.has(v));
            let all = pattern.vars().collect();
            (
                all,
                pattern
                    .vars()
                    .filter(|var| !(has_values && is_open(pattern.e) && pattern.e == Some(*var)))
                    .collect(),
            )
        }
        _ => return None,
    })
}
