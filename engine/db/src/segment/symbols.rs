//! Re-sorts the symbols of older trees, which are sorted by code point, when their root is opened.
//!
//! Symbols sort like keywords: those without a namespace come first. Roots of format 1 may use a different order, in
//! which searches would miss some rows. Leaves in which the two orders differ are therefore rebuilt in memory, and
//! replace the stored ones until an index job rewrites them. This costs one pass over the attributes that may contain
//! symbols, and nothing if there are none.

use std::cmp::Ordering;
use std::ops::Range as Rows;
use std::sync::Arc;

use super::leaf::Leaf;
use super::leaf_writer::{LeafRow, OwnedRow, encode_leaf, span};
use super::sep::Sep;
use super::{Entry, Stats, Tree};
use crate::Result;
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::order::Index;
use crate::datoms::range::{Key, Range};
use crate::datoms::value::ValueType;
use crate::schema::{Attribute, Schema, TupleKind, bootstrap};

/// The attributes that may hold symbols, including within tuples.
pub(crate) fn holders(schema: &Schema, stats: &Stats) -> Vec<AttrId> {
    let holds = |attribute: &&Arc<Attribute>| {
        let is_own = attribute.id.0 >= bootstrap::FIRST_ELEMENT;
        may_hold(schema, stats, attribute) && (is_own || stats.attribute(attribute.id).is_some())
    };
    let mut holders: Vec<AttrId> = schema.attributes().filter(holds).map(|attribute| attribute.id).collect();
    holders.compact().sort_unstable();
    holders
}

fn may_hold(schema: &Schema, stats: &Stats, attribute: &Attribute) -> bool {
    let is_symbol = |ty: &ValueType| *ty == ValueType::Symbol;
    match (attribute.value_type, &attribute.tuple) {
        (_, Some(TupleKind::Homogeneous(ty))) => is_symbol(ty),
        (_, Some(TupleKind::Heterogeneous(types))) => types.iter().any(is_symbol),
        (_, Some(TupleKind::Composite(members))) => {
            let types = members.iter().filter_map(|a| schema.attribute(*a)?.value_type);
            types.into_iter().any(|ty| is_symbol(&ty))
        }
        (Some(ty), None) => is_symbol(&ty),
        // Untyped: the minimum and maximum value bound the types that can occur.
        (None, None) => stats.attribute(attribute.id).is_some_and(|known| {
            let rank = |value: &Option<crate::Value>| value.as_ref().map(|value| value.value_type().rank());
            let (least, greatest) = (rank(&known.min).unwrap_or(0), rank(&known.max).unwrap_or(u8::MAX));
            let between = |ty: ValueType| (least..=greatest).contains(&ty.rank());
            between(ValueType::Symbol) || between(ValueType::Tuple)
        }),
    }
}

/// Re-sorts the rows of `holders` in the EAVT, AEVT and AVET trees of one level.
pub(crate) fn put_in_order(trees: &mut [Tree; 3], holders: &[AttrId]) -> Result<()> {
    let mut wrong: [Vec<Rows<usize>>; 3] = Default::default();
    let [eavt, aevt, avet] = &*trees;
    for &a in holders {
        for e in misplaced(aevt, &Range::attr(a))? {
            let key = Key { e: Some(e), a: Some(a), v: None };
            wrong[0].push(eavt.leaf_range(&Range::prefix(Index::Eavt, key.clone())));
            wrong[1].push(aevt.leaf_range(&Range::prefix(Index::Aevt, key)));
        }
        let by_value = Range::prefix(Index::Avet, Key { a: Some(a), ..Key::default() });
        if !misplaced(avet, &by_value)?.is_empty() {
            wrong[2].push(avet.leaf_range(&by_value));
        }
    }
    trees.iter_mut().zip(wrong).try_for_each(|(tree, leaves)| sort(tree, leaves))
}

/// The entities of the rows in `range` that are out of order.
fn misplaced(tree: &Tree, range: &Range) -> Result<Vec<EntityId>> {
    let (mut found, mut last): (Vec<EntityId>, Option<OwnedRow>) = (Vec::new(), None);
    for part in tree.leaves(range) {
        let (leaf, rows) = part?;
        for at in rows {
            let row = OwnedRow::of(&leaf, at);
            let before = last.replace(row);
            let (Some(before), Some(row)) = (before, &last) else { continue };
            if tree.index().cmp_eav(&before.datom(), &row.datom()) == Ordering::Greater {
                found.push(EntityId(row.e));
            }
        }
    }
    found.dedup();
    Ok(found)
}

/// Sorts the rows of some ranges of leaves. Each range begins and ends with complete facts of an attribute, so the
/// separators around it remain valid.
fn sort(tree: &mut Tree, mut stretches: Vec<Rows<usize>>) -> Result<()> {
    if stretches.is_empty() {
        return Ok(());
    }
    stretches.compact().sort_unstable_by_key(|stretch| stretch.start);
    let mut apart: Vec<Rows<usize>> = Vec::new();
    for stretch in stretches {
        match apart.last_mut().filter(|last| stretch.start < last.end) {
            Some(last) => last.end = last.end.max(stretch.end),
            None => apart.push(stretch),
        }
    }
    let mut remade = Vec::new();
    for stretch in apart {
        sort_stretch(tree, stretch, &mut remade)?;
    }
    tree.remake(remade);
    Ok(())
}

fn sort_stretch(
    tree: &Tree,
    stretch: Rows<usize>,
    remade: &mut Vec<(usize, Entry, Arc<Leaf>)>,
) -> Result<()> {
    let (index, mut rows, mut history) = (tree.index(), Vec::new(), false);
    for at in stretch.clone() {
        let leaf = tree.leaf(at)?;
        history = leaf.is_history();
        rows.extend((0..leaf.len()).map(|row| OwnedRow::of(&leaf, row)));
    }
    rows.compact().sort_by(|x, y| index.cmp(&x.datom(), &y.datom()));
    let mut from = 0;
    for at in stretch.clone() {
        let mut entry = tree.entries()[at].clone();
        let to = from + entry.count as usize;
        let own: Vec<LeafRow<'_>> = rows[from..to].iter().map(OwnedRow::row).collect();
        let leaf = Leaf::read(&encode_leaf(index, history, &own))?;
        entry.span = span(&own, history);
        if at > stretch.start {
            entry.sep = Sep::between(index, &rows[from - 1].datom(), &rows[from].datom());
        }
        remade.push((at, entry, Arc::new(leaf)));
        from = to;
    }
    Ok(())
}
