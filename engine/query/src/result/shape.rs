//! Derives from a query and its plan how the result rows are sorted, and whether a scan produces that order.

use std::sync::Arc;

use crate::batches::frame::DataFrame;
use crate::batches::sort::SortKey;
use crate::optimizations::Optimization;
use crate::plan::steps::{Pipeline, Plan, unread};
use crate::syntax::ast::FindElem;
use crate::syntax::check::CheckedQuery;
use crate::values::variable::{VarId, VarSet};

/// A plan and the result shape derived from it. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct ShapedPlan {
    pub plan: Arc<Plan>,
    pub shape: Arc<ResultShape>,
}

impl ShapedPlan {
    /// Derives the result shape for `plan`.
    pub(crate) fn new(checked: &CheckedQuery, nullable: &VarSet, plan: Plan) -> ShapedPlan {
        let shape = Arc::new(ResultShape::new(checked, nullable, &plan));
        ShapedPlan { plan: Arc::new(plan), shape }
    }
}

/// How rows become the result.
#[derive(Clone, Debug)]
pub(crate) struct ResultShape {
    pub basis: Vec<VarId>,
    /// the sort keys of the basis
    pub keys: Vec<SortKey>,
    /// basis column of each find element
    pub find: Vec<usize>,
    pub elements: Vec<FindElem>,
    /// by find element: the fraction of a percentile
    pub fractions: Vec<Option<f64>>,
    /// the variables whose nil an aggregate skips
    pub nullable: VarSet,
    /// with aggregates: the basis columns of the find elements that are not aggregated
    pub group_by: Vec<usize>,
    /// the sort keys of the groups, as indexes of find elements
    pub group_order: Vec<SortKey>,
    pub aggregates: bool,
    pub distinct: bool,
    pub mode: Mode,
    /// the pipeline for aggregating in memory, which omits the columns that only tell rows apart
    pub lean: Option<Pipeline>,
    /// for a batched nested query: only this many rows are needed for each value of this many leading find elements
    pub group_limit: Option<(usize, usize)>,
}

/// How the result order is produced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// rows arrive sorted by this lead column, with one row per value
    Pass(usize),
    /// rows arrive sorted by this lead column, and rows with equal lead values are sorted afterwards
    ByLead(usize),
    /// all rows are materialized and sorted
    Whole,
}

impl ResultShape {
    /// Derives the result shape for `plan`.
    pub(super) fn new(checked: &CheckedQuery, nullable: &VarSet, plan: &Plan) -> ResultShape {
        let query = &checked.query;
        let basis = query.basis();
        let at = |var: VarId| basis.iter().position(|known| *known == var).unwrap_or(0);
        let find: Vec<usize> = query.find.elements.iter().map(|elem| at(elem.var())).collect();
        let aggregates = query.aggregates();
        let mut keys = Vec::new();
        if !aggregates {
            keys.extend(
                query.sort_keys().map(|key| SortKey { column: at(query.sorted_var(key.column)), ..key }),
            );
        }
        let canonical: Vec<usize> = checked.canonical.iter().map(|key| key.column).collect();
        keys.extend(canonical.iter().map(|column| SortKey::index(*column)));
        let mode = match plan.lead {
            Some(lead) if plan.single => Mode::Pass(at(lead)),
            Some(lead) => Mode::ByLead(at(lead)),
            None => Mode::Whole,
        };
        let elements = query.find.elements.clone();
        let (mut group_by, mut group_order) = (Vec::new(), Vec::new());
        if aggregates {
            let plain = || (0..find.len()).filter(|at| !matches!(elements[*at], FindElem::Aggregate { .. }));
            group_by.extend(plain().map(|at| find[at]));
            group_order.extend(query.sort_keys());
            for column in canonical {
                group_order.extend(plain().filter(|at| find[*at] == column).map(SortKey::index));
            }
        }
        ResultShape {
            basis,
            keys,
            find,
            fractions: elements.iter().map(|element| query.percentile(element)).collect(),
            nullable: nullable.clone(),
            elements,
            group_by,
            group_order,
            aggregates,
            distinct: plan.distinct,
            mode,
            lean: Optimization::UnreadVariables
                .applies(aggregates && plan.distinct)
                .then(|| unread::without(&plan.root, unread::unread(query, nullable), &plan.fixed)),
            group_limit: None,
        }
    }

    /// Projects `frame` onto the basis columns, in basis order.
    pub(crate) fn basis_of(&self, mut frame: DataFrame) -> DataFrame {
        let cols = self.basis.iter().map(|var| std::mem::take(&mut frame.cols[var.0 as usize])).collect();
        DataFrame { cols, ..frame }
    }
}
