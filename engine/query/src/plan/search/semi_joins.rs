//! Finds groups of clauses that only test for existence. An example is `[?l :label/country ?c] [?r :release/labels
//! ?l]`, if ?l and ?r are not used elsewhere and only ?c connects the clauses to the rest of the query.
//!
//! As joins, these clauses produce a row for every label and release of a country, for each input row with that
//! country. As one `exists`, they run once per country and produce no rows. The better choice depends on which part of
//! the query is selective, so the search considers both.

use std::ops::Range;

use smallvec::SmallVec;

use crate::plan::logical::extremum::is_plain;
use crate::plan::logical::{ClauseId, Node, OrNode};
use crate::values::variable::{VarId, VarSet};

/// More clauses are not looked through.
const MOST_NODES: usize = 16;
/// More groups are not considered; the largest are.
const MOST_GROUPS: usize = 8;

/// Some nodes of a conjunction, and the same as one node.
#[derive(Clone, Debug)]
pub(crate) struct SemiJoinCandidate {
    /// the only variable that others ask for
    pub key: VarId,
    /// numbers of nodes, ascending
    pub members: SmallVec<[usize; 4]>,
}

impl SemiJoinCandidate {
    /// The members as one node that needs the key.
    pub(crate) fn node(&self, nodes: &[Node]) -> Node {
        let body = self.members.iter().map(|member| nodes[*member].clone()).collect();
        let required = [self.key].into_iter().collect();
        let (join, gives, branches) = (vec![self.key], Vec::new(), vec![body]);
        Node::Or(OrNode { join, required, gives, branches, origin: ClauseId::NONE })
    }
}

/// The groups among `nodes`. Others may ask for what is in `asked`, and for anything but `fixed` variables two nodes share.
pub(crate) fn groups(nodes: &[Node], asked: &VarSet, fixed: &VarSet) -> Vec<SemiJoinCandidate> {
    if !(3..=MOST_NODES).contains(&nodes.len()) {
        return Vec::new();
    }
    let vars: Vec<VarSet> = nodes.iter().map(|node| node.vars().without(fixed)).collect();
    let (mut once, mut shared) = (VarSet::default(), VarSet::default());
    for var in vars.iter().flat_map(VarSet::iter) {
        if !once.add(var) {
            shared.add(var);
        }
    }
    // Somewhere two nodes of a group share what nobody else asks for.
    if shared.without(asked).is_empty() {
        return Vec::new();
    }
    let mut groups = Vec::new();
    for key in shared.iter() {
        let mut left: Vec<usize> = (0..nodes.len()).collect();
        while let Some(first) = left.first() {
            let members = connected(&vars, *first, key);
            left.retain(|node| !members.contains(node));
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
    groups.sort_by_key(|group| std::cmp::Reverse(group.members.len()));
    groups.truncate(MOST_GROUPS);
    groups
}

/// True when somebody asks for one of `vars` that is not `key`.
fn others(vars: &VarSet, key: VarId, asked: &VarSet) -> bool {
    vars.iter().any(|var| var != key && asked.has(var))
}

/// The nodes that are reached from node `first` through variables other than `key`, ascending.
fn connected(vars: &[VarSet], first: usize, key: VarId) -> SmallVec<[usize; 4]> {
    let all: Range<usize> = 0..vars.len();
    let without: VarSet = [key].into_iter().collect();
    let (mut reached, mut members) = (vars[first].without(&without), SmallVec::from_slice(&[first]));
    loop {
        let next = all.clone().find(|node| !members.contains(node) && vars[*node].meets(&reached));
        let Some(next) = next else { break };
        reached.join(&vars[next].without(&without));
        members.push(next);
    }
    members.sort_unstable();
    members
}
