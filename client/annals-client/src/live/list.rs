//! A list whose versions share their unchanged parts, so that editing it and comparing two versions both take time
//! proportional to the number of blocks plus the size of the blocks that differ.

use std::collections::{HashMap, HashSet};
use std::hash::Hash;
use std::sync::Arc;

/// The maximum number of items in a block.
const BLOCK_ITEMS: usize = 128;

type Block<T> = Arc<[Arc<T>]>;

/// A sequence of non-empty, immutable blocks. Cloning it takes constant time.
#[derive(Debug)]
pub(super) struct List<T> {
    blocks: Arc<Vec<Block<T>>>,
    len: usize,
}

/// The position of an item. Only in the last block can the offset equal the block's length.
#[derive(Clone, Copy, Default)]
pub(super) struct Position {
    block: usize,
    offset: usize,
}

impl<T> Default for List<T> {
    fn default() -> Self {
        List { blocks: Arc::default(), len: 0 }
    }
}

impl<T> Clone for List<T> {
    fn clone(&self) -> Self {
        List { blocks: self.blocks.clone(), len: self.len }
    }
}

impl<T> List<T> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Arc<T>> {
        self.blocks.iter().flat_map(|block| block.iter())
    }

    pub(super) fn get(&self, at: Position) -> Option<&T> {
        self.blocks.get(at.block)?.get(at.offset).map(Arc::as_ref)
    }

    pub(super) fn position(&self, index: usize) -> Position {
        let mut at = Position { block: 0, offset: index };
        while at.block + 1 < self.blocks.len() && at.offset >= self.blocks[at.block].len() {
            at = Position { block: at.block + 1, offset: at.offset - self.blocks[at.block].len() };
        }
        at
    }

    /// In a sorted list, the position of the first item for which `is_before` is false.
    pub(super) fn search(&self, is_before: impl Fn(&T) -> bool) -> Position {
        let Some((_, all_but_last)) = self.blocks.split_last() else { return Position::default() };
        let block = all_but_last.partition_point(|block| block.last().is_some_and(|last| is_before(last)));
        Position { block, offset: self.blocks[block].partition_point(|item| is_before(item)) }
    }

    /// Replaces `removed` items, which must exist, with `inserted`.
    pub(super) fn splice(&mut self, at: Position, removed: usize, inserted: impl IntoIterator<Item = T>) {
        let blocks = Arc::make_mut(&mut self.blocks);
        let (mut items, mut end) = (Vec::new(), at.block);
        // Small blocks are merged with their successors, so that removals do not fragment the list.
        while end < blocks.len() && items.len() < (at.offset + removed).max(removed + BLOCK_ITEMS / 4) {
            items.extend_from_slice(&blocks[end]);
            end += 1;
        }
        self.len -= items.len();
        items.splice(at.offset..at.offset + removed, inserted.into_iter().map(Arc::new));
        self.len += items.len();
        let block_len = items.len().div_ceil(items.len().div_ceil(BLOCK_ITEMS).max(1)).max(1);
        blocks.splice(at.block..end, items.chunks(block_len).map(Arc::from));
    }

    /// The items of `old` and of this list that the two do not visibly share, in order.
    pub(super) fn unshared<'a>(&'a self, old: &'a List<T>) -> (Vec<&'a Arc<T>>, Vec<&'a Arc<T>>) {
        let (old, new) = trimmed(&old.blocks[..], &self.blocks[..], Arc::ptr_eq);
        let (old, new) = (items_outside(old, new), items_outside(new, old));
        let (old, new) = trimmed(&old[..], &new[..], |a, b| Arc::ptr_eq(a, b));
        (old.to_vec(), new.to_vec())
    }
}

/// The items of the `blocks` that are not among the `others`.
fn items_outside<'a, T>(blocks: &'a [Block<T>], others: &[Block<T>]) -> Vec<&'a Arc<T>> {
    let others: HashSet<*const Arc<T>> = others.iter().map(|block| block.as_ptr()).collect();
    blocks.iter().filter(|block| !others.contains(&block.as_ptr())).flat_map(|block| block.iter()).collect()
}

/// Two slices without their common prefix and suffix.
fn trimmed<'a, T>(a: &'a [T], b: &'a [T], is_same: impl Fn(&T, &T) -> bool) -> (&'a [T], &'a [T]) {
    let prefix = a.iter().zip(b).take_while(|(a, b)| is_same(a, b)).count();
    let (a, b) = (&a[prefix..], &b[prefix..]);
    let suffix = a.iter().rev().zip(b.iter().rev()).take_while(|(a, b)| is_same(a, b)).count();
    (&a[..a.len() - suffix], &b[..b.len() - suffix])
}

/// The items of `from` that remain after removing one equal item for each of `others`, in order.
pub(super) fn without<'a, T: Eq + Hash>(from: &[&'a T], others: &[&'a T]) -> Vec<&'a T> {
    if from.is_empty() || others.is_empty() {
        return from.to_vec();
    }
    let mut counts: HashMap<&T, usize> = HashMap::new();
    others.iter().for_each(|item| *counts.entry(*item).or_default() += 1);
    let remains = |item: &&T| match counts.get_mut(*item) {
        Some(count) if *count > 0 => {
            *count -= 1;
            false
        }
        _ => true,
    };
    from.iter().copied().filter(remains).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sorted<'a>(items: impl IntoIterator<Item = &'a Arc<u16>>) -> Vec<u16> {
        let mut items: Vec<u16> = items.into_iter().map(|item| **item).collect();
        items.sort_unstable();
        items
    }

    #[test]
    fn random_splices_match_a_vector_and_versions_differ_by_their_unshared_items() {
        let mut random = fastrand::Rng::with_seed(1);
        let (mut list, mut model) = (List::default(), Vec::new());
        for _ in 0..200 {
            let old = list.clone();
            for _ in 0..random.usize(1..4) {
                let (at, most) = (random.usize(..=model.len()), [2, 2, 300][random.usize(..3)]);
                let removed = random.usize(..=(model.len() - at).min(most));
                let inserted: Vec<u16> = (0..random.usize(..=most)).map(|_| random.u16(..50)).collect();
                list.splice(list.position(at), removed, inserted.clone());
                model.splice(at..at + removed, inserted);
            }
            assert!(list.iter().map(Arc::as_ref).eq(&model) && list.len() == model.len());
            assert!(list.blocks.len() <= model.len() / (BLOCK_ITEMS / 4) + 1);
            let (before, after) = list.unshared(&old);
            let (removed, added) = (without(&before, &after), without(&after, &before));
            assert!(removed.iter().all(|item| !added.contains(item)));
            assert_eq!(sorted(old.iter().chain(added)), sorted(list.iter().chain(removed)));
        }
    }

    #[test]
    fn one_edit_of_a_long_list_leaves_one_item_unshared() {
        let mut list = List::default();
        list.splice(Position::default(), 0, (0..10_000).map(|n| n * 2));
        let old = list.clone();
        list.splice(list.search(|item| *item < 777), 0, [777]);
        assert_eq!(list.unshared(&old), (vec![], vec![&Arc::new(777)]));
        assert_eq!(list.get(list.position(389)), Some(&777));
        assert_eq!(list.get(list.search(|_| true)), None);
    }
}
