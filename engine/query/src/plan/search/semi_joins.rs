//! Finds groups of clauses that only test for existence. An example is `[?l :label/country ?c] [?r :release/labels
//! ?l]`, if ?l and ?r are not used elsewhere and only ?c connects the clauses to the rest of the query.
//!
//! As joins, these clauses produce a row for every label and release of a country, for each input row with that
//! country. As one `exists`, they run once per country and produce no rows. The better choice depends on which part of
//! the query is selective, so the search considers both.

use annals_db::CompactSort;
use smallvec::SmallVec;

use crate::plan::logical::extremum::is_plain;
use crate::plan::logical::{ClauseId, MAX_WORK, Node, OrNode};
use crate::values::variable::{VarId, VarSet};

/// The maximum number of groups considered; the largest are kept.
const MOST_GROUPS: usize = 8;

/// Nodes of a conjunction that can be combined into one semi-join.
#[derive(Clone, Debug)]
pub(crate) struct SemiJoinCandidate {
    /// the only variable that is used outside the group
    pub key: VarId,
    /// node indexes, ascending
    pub members: SmallVec<usize, 4>,
}

impl SemiJoinCandidate {
    /// The members as one node that requires the key.
    pub(crate) fn node(&self, nodes: &[Node]) -> Node {
        let body = self.members.iter().map(|member| nodes[*member].clone()).collect();
        let required = [self.key].into_iter().collect();
        let (join, gives, branches) = (vec![self.key], Vec::new(), vec![body]);
        Node::Or(OrNode { join, required, gives, branches, origin: ClauseId::NONE })
    }
}

/// The candidate groups among `nodes`. A variable is used outside a group if it is in `asked`, or is shared with
/// another node and not `fixed`.
pub(crate) fn groups(nodes: &[Node], asked: &VarSet, fixed: &VarSet) -> Vec<SemiJoinCandidate> {
    if nodes.len() < 3 {
        return Vec::new();
    }
    let vars: Vec<VarSet> = nodes.iter().map(|node| node.vars().without(fixed)).collect();
    let (mut once, mut shared) = (VarSet::default(), VarSet::default());
    for var in vars.iter().flat_map(VarSet::iter) {
        if !once.add(var) {
            shared.add(var);
        }
    }
    // A group needs two nodes that share a variable outside `asked`.
    if shared.without(asked).is_empty() {
        return Vec::new();
    }
    let mut groups = Vec::new();
    for key in shared.iter().take(MAX_WORK / nodes.len().pow(2)) {
        let mut left: Vec<usize> = (0..nodes.len()).collect();
        while !left.is_empty() {
            let members = take_connected(&vars, &mut left, key);
            let reads = |member: &&usize| matches!(nodes[**member], Node::Data(_));
            let is_group = members.len() < nodes.len()
                && members.iter().filter(reads).count() > 1
                && members.iter().any(|member| vars[*member].has(key))
                && members
                    .iter()
                    .all(|member| is_plain(&nodes[*member]) && !others(&vars[*member], key, asked));
            if is_group {
                groups.push(SemiJoinCandidate { key, members });
            }
        }
    }
    groups.compact().sort_by_key(|group| std::cmp::Reverse(group.members.len()));
    groups.truncate(MOST_GROUPS);
    groups
}

/// True if `asked` contains any of `vars` other than `key`.
fn others(vars: &VarSet, key: VarId, asked: &VarSet) -> bool {
    vars.iter().any(|var| var != key && asked.has(var))
}

/// Removes the first of the `left` nodes and those that it reaches through variables other than `key`. Returns them in
/// ascending order.
fn take_connected(vars: &[VarSet], left: &mut Vec<usize>, key: VarId) -> SmallVec<usize, 4> {
    let (first, without) = (left.remove(0), [key].into_iter().collect::<VarSet>());
    let (mut reached, mut members) = (vars[first].without(&without), SmallVec::from([first]));
    while let Some(at) = left.iter().position(|node| vars[*node].meets(&reached)) {
        let next = left.remove(at);
        reached.join(&vars[next].without(&without));
        members.push(next);
    }
    members.compact().sort_unstable();
    members
}
