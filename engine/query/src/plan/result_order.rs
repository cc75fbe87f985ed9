//! Determines the required order of the result, and whether a scan can produce it.

use annals_db::schema::TupleKind;
use annals_db::{Attribute, Schema, ValueType};

use crate::batches::sort::SortKey;
use crate::plan::logical::{Fixed, LogicalPlan};
use crate::syntax::check::CheckedQuery;
use crate::values::variable::VarId;

/// What the result requires of the order of rows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WantedOrder {
    /// the first sort variable
    pub lead: VarId,
    /// greatest first
    pub descending: bool,
    /// nil is greater than every value, instead of less
    pub nil_is_greatest: bool,
    /// the sort order of `:order-by` instead of index order
    pub compared: bool,
    /// the offset plus the limit
    pub rows: Option<u64>,
    /// a position may record a value of `lead`, in a form that every release understands
    pub resumable: bool,
    /// a predicate excludes the values of `lead` after the page
    pub is_bounded: bool,
}

/// The order of the result; `None` if rows are aggregated or pass through a window, or if all have the same sort keys.
pub(crate) fn wanted_order(checked: &CheckedQuery, logic: &LogicalPlan) -> Option<WantedOrder> {
    let query = &checked.query;
    if query.aggregates() || !logic.stages.is_empty() {
        return None;
    }
    let rows = query.rows_needed().map(|limit| limit.saturating_add(query.offset));
    let asked = query.sort_keys().map(|key| (query.sorted_var(key.column), key));
    let basis = query.basis();
    let canonical = checked.canonical.iter().map(|key| (basis[key.column], SortKey::index(key.column)));
    let mut resumable = true;
    for (lead, SortKey { descending, compared, nil_is_greatest, .. }) in asked.chain(canonical) {
        match logic.fixed.iter().find(|(fixed, _)| *fixed == lead) {
            None => {
                return Some(WantedOrder {
                    lead,
                    descending,
                    nil_is_greatest,
                    compared,
                    rows,
                    resumable: resumable && !descending,
                    is_bounded: false,
                });
            }
            // Releases that did not evaluate this variable in advance have it as their lead.
            Some((_, from)) => resumable &= !matches!(from, Fixed::Computed(_)),
        }
    }
    None
}

/// True if two values of this type are identical whenever they tie in any order.
pub(crate) fn has_no_ties(ty: Option<ValueType>) -> bool {
    !matches!(ty, None | Some(ValueType::Double | ValueType::Float | ValueType::BigDec | ValueType::Tuple))
}

/// True if the index order of the attribute's values is also their sort order, with ties adjacent.
pub(crate) fn is_indexed_as_sorted(schema: &Schema, attribute: &Attribute) -> bool {
    // The two zeros tie in the sort order, so a later slot decides. In the index, it does not.
    let slot = |ty: Option<ValueType>| has_no_ties(ty) || ty == Some(ValueType::BigDec);
    match &attribute.tuple {
        None => slot(attribute.value_type) || attribute.value_type == Some(ValueType::Double),
        Some(TupleKind::Homogeneous(ty)) => slot(Some(*ty)),
        Some(TupleKind::Heterogeneous(types)) => types.iter().all(|ty| slot(Some(*ty))),
        Some(TupleKind::Composite(parts)) => {
            parts.iter().all(|part| schema.attribute(*part).is_some_and(|part| slot(part.value_type)))
        }
    }
}
