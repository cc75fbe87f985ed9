//! Turns the edges that close a cycle into intersections.
//!
//! A join order expands one edge to all neighbors and then tests the other edges for each of them. Intersecting the
//! adjacency lists instead takes time proportional to the shortest list, which makes the join worst-case optimal.

use annals_db::Cardinality;

use super::{LookupBy, LookupStep};
use crate::plan::logical::{AttributeTerm, DataPattern, Node};
use crate::plan::search::Search;
use crate::plan::search::cost::{AccessMethod, PricedPath, is_edge};
use crate::values::variable::{VarId, VarSet};

impl Search<'_, '_> {
    /// Moves each edge test to the lookup that binds one of its ends, as a further side of that lookup.
    pub(super) fn with_intersections(
        &self,
        nodes: &[Node],
        picks: &[PricedPath],
        seeds: &VarSet,
    ) -> Vec<PricedPath> {
        let (mut picks, mut bound) = (picks.to_vec(), seeds.clone());
        bound.join(&self.fixed);
        for at in 0..picks.len() {
            if let Some(var) = self.expanded(&nodes[picks[at].node], picks[at].choice, &bound) {
                let mut end = at + 1;
                for later in at + 1..picks.len() {
                    // A page plan passes few rows through the steps after its order step.
                    if picks[later - 1..=later].iter().any(|pick| pick.page_rows.is_some()) {
                        break;
                    }
                    if self.closes(&nodes[picks[later].node], var, &bound) {
                        make_side(&mut picks[end - 1..=later]);
                        end += 1;
                    }
                }
            }
            bound.join(&nodes[picks[at].node].vars());
        }
        picks
    }

    /// The variable that `node` binds, if it is a lookup of the neighbors of a bound entity.
    fn expanded(&self, node: &Node, choice: AccessMethod, bound: &VarSet) -> Option<VarId> {
        let (pattern, AccessMethod::Lookup(by)) = (self.edge(node)?, choice) else { return None };
        let var = match by {
            LookupBy::Entity if is_many(pattern) => pattern.v,
            LookupBy::Value => pattern.e,
            _ => None,
        };
        var.filter(|var| !bound.has(*var))
    }

    /// True if `node` connects `var` to a bound variable. A single value is cheaper to look up than a list.
    fn closes(&self, node: &Node, var: VarId, bound: &VarSet) -> bool {
        let side = self.edge(node).filter(|pattern| is_many(pattern)).and_then(|pattern| side(pattern, var));
        side.is_some_and(|side| bound.has(side.key))
    }

    fn edge<'n>(&self, node: &'n Node) -> Option<&'n DataPattern> {
        let Node::Data(pattern) = node else { return None };
        is_edge(self.statistics, pattern).then_some(pattern)
    }
}

/// Moves the last of `picks` behind the first, and applies its selectivity to the picks that it passes.
fn make_side(picks: &mut [PricedPath]) {
    let [.., before, test] = picks else { return };
    let passing = (test.rows / before.rows.max(f64::MIN_POSITIVE)).min(1.0);
    *test = PricedPath { choice: AccessMethod::Side, cost: 0.0, sorts: None, ..*test };
    picks[1..].rotate_right(1);
    (picks[1].rows, picks[1].distinct) = (picks[0].rows, f64::INFINITY);
    picks[1..].iter_mut().for_each(|pick| pick.rows *= passing);
}

/// `pattern` as a lookup of `var` by its other end.
pub(super) fn side(pattern: &DataPattern, var: VarId) -> Option<LookupStep> {
    let (by, key) = match (pattern.e?, pattern.v?) {
        (e, v) if v == var => (LookupBy::Entity, e),
        (e, v) if e == var => (LookupBy::Value, v),
        _ => return None,
    };
    Some(LookupStep { pattern: pattern.clone(), by, key, many: true, keys: 0.0, entity_cost: None })
}

fn is_many(pattern: &DataPattern) -> bool {
    matches!(&pattern.a, AttributeTerm::Known(attribute) if attribute.cardinality == Cardinality::Many)
}
