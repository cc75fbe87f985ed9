//! Finds when facts of novelty were asserted in the trees of the previous root.
//!
//! EAVT and AEVT have the same rows, so each level is searched in the one that needs fewer bytes. All leaves are known
//! from the directories, and are fetched together.

use std::ops::Range as Rows;

use super::fetches::EarlyFetches;
use super::writer::Writer;
use crate::Result;
use crate::datoms::order::Index;
use crate::novelty::Event;
use crate::segment::boundary::Boundary;
use crate::segment::{Base, Tree};

/// A fact, and its position among those that are sought.
type Sought<'a> = (usize, &'a Event);

/// The lookups in one leaf.
struct LeafLookups<'a> {
    tree: &'a Tree,
    at: usize,
    facts: &'a [Sought<'a>],
}

/// For each of `facts`, which are in EAVT order, the t of its assertion if it is live in `base`. Values are matched
/// exactly: decimals of another scale are different rows.
pub(super) fn asserted_at(
    base: &Base,
    facts: &[&Event],
    writer: &mut Writer<'_>,
    early: &mut EarlyFetches,
) -> Result<Vec<Option<u64>>> {
    let by_entity: Vec<Sought<'_>> = facts.iter().copied().enumerate().collect();
    let mut by_attribute = by_entity.clone();
    writer.pace.sort(&mut by_attribute, |(_, x), (_, y)| x.a().cmp(&y.a()));
    let mut lookups = Vec::new();
    for (level, number) in base.levels.iter().zip(1..) {
        let mut pairs = vec![(level.current(Index::Eavt), level.current(Index::Aevt))];
        // The history of the oldest level ends no fact that another tree lists as current.
        if number < base.levels.len() {
            pairs.push((level.history(Index::Eavt), level.history(Index::Aevt)));
        }
        for (eavt, aevt) in pairs.into_iter().filter(|(eavt, _)| !eavt.is_empty()) {
            let (eavt, aevt) = (plan(eavt, &by_entity, writer), plan(aevt, &by_attribute, writer));
            lookups.extend(if stored_bytes(&eavt) <= stored_bytes(&aevt) { eavt } else { aevt });
        }
    }
    // The last assertion of each fact in a current tree, and its last retraction in a newer level.
    let (mut added, mut ended) = (vec![0_u64; facts.len()], vec![0_u64; facts.len()]);
    let (leaves, pace) = (Vec::from_iter(lookups.iter().map(|it| (it.tree, it.at))), writer.pace.clone());
    early.read(writer, &leaves, |step, leaf| {
        for &(number, fact) in pace.each(lookups[step].facts) {
            let rows = leaf.prefix_rows(None, &start_of(leaf.index(), fact));
            for row in rows.filter(|row| leaf.v(*row).cmp_index(&fact.v()).is_eq()) {
                match leaf.ended(row) {
                    Some(t) => ended[number] = ended[number].max(t.0),
                    None => added[number] = added[number].max(leaf.t(row).0),
                }
            }
        }
    })?;
    // Within one transaction, the assertion takes effect after the retraction.
    Ok(added.into_iter().zip(ended).map(|(added, ended)| (added >= ended.max(1)).then_some(added)).collect())
}

/// The leaves of `tree` that may have `facts`, which are in its order.
fn plan<'a>(tree: &'a Tree, facts: &'a [Sought<'a>], writer: &Writer<'_>) -> Vec<LeafLookups<'a>> {
    let (mut leaves, mut first) = (Vec::<(usize, Rows<usize>)>::new(), 0);
    for (number, (_, fact)) in writer.pace.each(facts).enumerate() {
        let start = start_of(tree.index(), fact);
        first = tree.leaf_from(first, &start);
        let more = (first + 1..).take_while(|at| tree.starts_before(*at, &start.end()));
        for at in std::iter::once(first).chain(more) {
            // The previous fact may have the same value in another scale, and have continued beyond this leaf.
            match leaves.iter_mut().rev().take_while(|(leaf, _)| *leaf >= at).last() {
                Some((_, numbers)) => numbers.end = number + 1,
                None => leaves.push((at, number..number + 1)),
            }
        }
    }
    leaves.into_iter().map(|(at, numbers)| LeafLookups { tree, at, facts: &facts[numbers] }).collect()
}

fn start_of(index: Index, fact: &Event) -> Boundary<'_> {
    Boundary { index, e: Some(fact.e), a: Some(fact.a()), v: Some(fact.v()), after: false }
}

fn stored_bytes(lookups: &[LeafLookups<'_>]) -> u64 {
    lookups.iter().map(|it| it.tree.entries()[it.at].stored).sum()
}
