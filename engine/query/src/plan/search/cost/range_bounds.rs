//! Derives bounds on the values and transactions of patterns from comparisons with constants.

use std::ops::Bound;

use rustc_hash::FxHashMap;

use crate::functions::{Comparison, Function};
use crate::optimizations::Optimization;
use crate::plan::logical::{AttributeTerm, Call, CallArg, DataPattern, Node};
use crate::plan::statistics::Statistics;
use crate::values::variable::{VarId, VarSet};

/// Bounds that predicates put on variables, by variable.
pub(crate) type RangeBounds = FxHashMap<VarId, (Bound<VarId>, Bound<VarId>)>;

/// The bounds on values and transactions from comparisons with fixed variables and from prefix tests. `ends` maps each prefix to
/// the end of its range. Of several bounds on one side the last is used, which the rewrites have made the tightest.
pub(crate) fn bounds(nodes: &[Node], fixed: &VarSet, ends: &FxHashMap<VarId, VarId>) -> RangeBounds {
    let mut bounds = RangeBounds::default();
    for node in nodes {
        if let Node::Filter(call) = node
            && let Some((text, prefix)) = call.prefix()
            && let Some(end) = ends.get(&prefix)
        {
            bounds.insert(text, (Bound::Included(prefix), Bound::Excluded(*end)));
        }
        if let Node::Filter(Call { function: Function::Equal, args, .. }) = node
            && let [CallArg::Var(x), CallArg::Var(y)] = args[..]
            && let (tx, limit) = if fixed.has(x) { (y, x) } else { (x, y) }
            && fixed.has(limit)
            && nodes.iter().any(|node| matches!(node, Node::Data(pattern) if pattern.tx == Some(tx)))
        {
            bounds.insert(tx, (Bound::Included(limit), Bound::Included(limit)));
        }
        let Node::Filter(Call { function: Function::Compare(comparison), args, .. }) = node else { continue };
        let [CallArg::Var(left), CallArg::Var(right)] = args.as_slice() else { continue };
        let (var, limit, comparison) = match (fixed.has(*left), fixed.has(*right)) {
            (false, true) => (*left, *right, *comparison),
            (true, false) => (*right, *left, comparison.flipped()),
            _ => continue,
        };
        let entry = bounds.entry(var).or_insert((Bound::Unbounded, Bound::Unbounded));
        match comparison {
            Comparison::Less => entry.1 = Bound::Excluded(limit),
            Comparison::LessOrEqual => entry.1 = Bound::Included(limit),
            Comparison::Greater => entry.0 = Bound::Excluded(limit),
            Comparison::GreaterOrEqual => entry.0 = Bound::Included(limit),
        }
    }
    let terms =
        |node: &Node| if let Node::Data(pattern) = node { [pattern.v, pattern.tx] } else { [None; 2] };
    let values: VarSet = nodes.iter().filter(|_| !bounds.is_empty()).flat_map(terms).flatten().collect();
    bounds.retain(|var, _| Optimization::RangeBounds.applies(values.has(*var)));
    bounds
}

/// The bounds that predicates put on the pattern's value, if the index can use them.
pub(crate) fn value_bounds(
    statistics: &Statistics<'_>,
    bounds: &RangeBounds,
    pattern: &DataPattern,
) -> (Bound<VarId>, Bound<VarId>) {
    let open = (Bound::Unbounded, Bound::Unbounded);
    let (AttributeTerm::Known(attribute), Some(v)) = (&pattern.a, pattern.v) else { return open };
    let usable = |bound: Bound<VarId>| match bound {
        Bound::Included(var) | Bound::Excluded(var)
            if statistics.bounds_values(pattern.source, attribute, var) =>
        {
            bound
        }
        _ => Bound::Unbounded,
    };
    bounds.get(&v).map_or(open, |(start, end)| (usable(*start), usable(*end)))
}

/// The bounds that predicates put on the pattern's transaction.
pub(crate) fn transaction_bounds(
    bounds: &RangeBounds,
    pattern: &DataPattern,
) -> (Bound<VarId>, Bound<VarId>) {
    pattern.tx.and_then(|tx| bounds.get(&tx)).copied().unwrap_or((Bound::Unbounded, Bound::Unbounded))
}
