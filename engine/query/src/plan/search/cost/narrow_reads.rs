//! Adjusts the costs of a run whose reads are recorded, because a subscription runs again whenever they change.
//!
//! A range that many subscriptions read makes all of them run for one change. Such a plan therefore looks up whatever
//! has a bound key, and starts from its arguments unless another start is much faster.

use std::ops::Bound;

use super::{AccessMethod, AccessPath, PatternShape};
use crate::plan::logical::{AttributeTerm, DataPattern, Fixed, LogicalPlan};
use crate::plan::result_order::WantedOrder;
use crate::plan::statistics::Anchors;
use crate::plan::steps::LookupBy;
use crate::values::variable::VarSet;

/// The surcharge in nanoseconds for each degree to which a scan is likely to be shared.
const SHARED_SCAN: f64 = 1e6;
/// The further degree of a scan that also reads the rows after a page. It decides between starts that are both short.
const BEYOND_PAGE: f64 = 0.02;

/// The anchors of a query.
pub(crate) fn anchors(logic: &LogicalPlan, wanted: Option<WantedOrder>) -> Anchors {
    let mut arguments = VarSet::default();
    for (var, from) in &logic.fixed {
        let varies = match from {
            Fixed::Const(_) | Fixed::Absent(_) => false,
            Fixed::Input(..) | Fixed::Given(_) | Fixed::Computed(_) => true,
            Fixed::Identifier(of, _) | Fixed::Typed(of, _) | Fixed::After(of) => arguments.has(*of),
            Fixed::Resolved(of, _) | Fixed::Members(of) => arguments.has(*of),
        };
        arguments.extend(varies.then_some(*var));
    }
    let page_descends = wanted.filter(|order| order.is_bounded).map(|order| order.descending);
    Anchors { arguments, lead: wanted.map(|order| order.lead), page_descends }
}

/// Removes the hash joins among `ways` if a lookup can replace them, and adds the surcharge to the remaining scans.
pub(super) fn prefer(
    anchors: &Anchors,
    pattern: &DataPattern,
    shape: &PatternShape,
    ways: &mut Vec<AccessPath>,
) {
    let is_lookup =
        |way: &AccessPath| matches!(way.choice, AccessMethod::Lookup(by) if by != LookupBy::Attribute);
    if ways.iter().any(is_lookup) {
        ways.retain(|way| !way.choice.is_hash());
    }
    // A scan of the log depends on all values of the attribute.
    if shape.fixed_v.is_some() || shape.bounds != (Bound::Unbounded, Bound::Unbounded) {
        ways.retain(|way| !matches!(way.choice, AccessMethod::LogScan | AccessMethod::LogHash));
    }
    let is_unique = matches!(&pattern.a, AttributeTerm::Known(attribute) if attribute.unique.is_some());
    let is_page = anchors.page_descends.is_some() && pattern.v.is_some() && pattern.v == anchors.lead;
    let degree = match shape.fixed_v {
        // New rows usually have the greatest keys, so every writer changes a descending range.
        None if is_page && anchors.page_descends == Some(false) => 0.0,
        _ if shape.fixed_e.is_some() => 0.0,
        Some(v) if is_unique || anchors.arguments.has(v) => 0.0,
        Some(_) => 1.0,
        None if shape.bounds != (Bound::Unbounded, Bound::Unbounded) => 1.0,
        // Each slice of the result reads only its own part of this scan.
        None if pattern.e.is_some() && pattern.e == anchors.lead => 2.0,
        None => 3.0,
    };
    let degree = degree + if anchors.page_descends.is_some() && !is_page { BEYOND_PAGE } else { 0.0 };
    for way in ways.iter_mut().filter(|way| way.choice.is_scan() || way.choice.is_hash()) {
        way.once += degree * SHARED_SCAN;
    }
}
