//! Estimates the fan-out of an `or` or an `optional` without planning its branches.

use annals_edn::Error;
use rustc_hash::FxHashMap;

use super::{AccessMethod, AccessPath, OUT_ROW, PathContext, Pricing, bounds};
use crate::plan::logical::{Call, Node, OrNode};
use crate::values::variable::VarSet;

/// One node of an `optional`, for one row.
const OPTIONAL_NODE: f64 = 80.0;

impl Pricing<'_, '_> {
    pub(super) fn or(
        &mut self,
        or: &OrNode,
        before: PathContext<'_>,
        most: f64,
    ) -> Result<AccessPath, Error> {
        let mut bound = self.fixed.clone();
        bound.extend(or.join.iter().copied().filter(|var| before.bound.has(*var)));
        let open = bound == *self.fixed;
        let unbound: VarSet = or.join.iter().copied().filter(|var| !bound.has(*var)).collect();
        let mut ratio = 0.0;
        for branch in &or.branches {
            ratio +=
                self.guess(branch, PathContext { bound: &bound, unit: open, skewed: false }, &unbound)?;
        }
        let ratio = ratio.min(most);
        let branch = if open && !before.unit { 1e6 } else { 300.0 };
        let each = branch * or.branches.len() as f64 + ratio * OUT_ROW;
        Ok(AccessPath::each(AccessMethod::Plain, ratio, 0.0, each))
    }

    /// The cost of `or`, an `optional` with this body and these outputs. It keeps every row, unless an output is bound.
    pub(super) fn optional(
        &mut self,
        or: &OrNode,
        (body, outputs): (&[Node], VarSet),
        before: PathContext<'_>,
        most: f64,
    ) -> Result<AccessPath, Error> {
        let mut bound = self.fixed.clone();
        bound.join(&or.required);
        let reads = body.iter().any(|node| matches!(node, Node::Data(_)));
        let matches = match reads && !or.is_tested_for_nil(self.nodes) {
            true => self.guess(
                body,
                PathContext { bound: &bound, unit: bound == *self.fixed, skewed: false },
                &outputs,
            )?,
            false => 1.0,
        };
        let ratio = if before.bound.meets(&outputs) { 0.5 } else { matches.clamp(1.0, most) };
        Ok(AccessPath::each(
            AccessMethod::Plain,
            ratio,
            0.0,
            OPTIONAL_NODE * body.len() as f64 + matches * OUT_ROW,
        ))
    }

    /// Estimates the fan-out of a conjunction that binds `outs`. Each connected part has that of its most selective
    /// pattern, and the parts form a cross product.
    fn guess(&mut self, body: &[Node], before: PathContext<'_>, outs: &VarSet) -> Result<f64, Error> {
        let bounds = bounds(body, self.fixed, &FxHashMap::default());
        let (fixed, private, statistics) = (self.fixed, self.private, &mut *self.statistics);
        let mut inner = Pricing { statistics, fixed, bounds: &bounds, private, nodes: body, compared: false };
        let mut parts: Vec<(VarSet, f64)> = Vec::new();
        for node in body {
            let (mut vars, mut least) = (node.vars().without(before.bound), f64::INFINITY);
            if let Node::Data(pattern) = node {
                let ways = inner.data(pattern, before, f64::INFINITY)?;
                least = ways.iter().fold(least, |least, way| least.min(way.rows + way.ratio));
                for list in body {
                    if let (Node::Bind(Call { listed_rows: Some(rows), .. }, _), Some(var)) =
                        (list, list.listed())
                        && vars.has(var)
                        && let values = inner.statistics.values_of(node, var)?
                        && values.is_finite()
                    {
                        least *= (f64::from(*rows) / values).min(1.0);
                    }
                }
            }
            let own = vars.clone();
            for (other, rows) in parts.extract_if(.., |(other, _)| other.meets(&own)) {
                vars.join(&other);
                least = least.min(rows);
            }
            parts.push((vars, least));
        }
        let parts = parts.iter().filter(|(_, rows)| rows.is_finite());
        let rows = parts.map(|(vars, rows)| if vars.meets(outs) { *rows } else { rows.min(1.0) });
        Ok(rows.reduce(|x, y| (x * y).min(super::MOST_ROWS)).map_or(2.0, |rows| rows.max(0.2)))
    }
}
