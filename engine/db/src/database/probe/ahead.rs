//! Fetches the leaves of a batched lookup together, in all levels.

use std::cell::{OnceCell, RefCell};

use super::source::LookupKeys;
use crate::datoms::id::AttrId;
use crate::scan::tree::TreeRole;
use crate::segment::{ReadAhead, Tree};

/// The trees and keys of one lookup. Their leaves are listed only after one has been missed.
pub(super) struct LookupAhead<'a> {
    pub(super) trees: &'a [(&'a Tree, TreeRole)],
    a: AttrId,
    keys: &'a LookupKeys<'a>,
    /// for each tree, the positions of the leaves that the keys need
    plans: OnceCell<Vec<(Vec<usize>, RefCell<ReadAhead>)>>,
}

impl<'a> LookupAhead<'a> {
    pub(super) fn new(
        trees: &'a [(&'a Tree, TreeRole)],
        a: AttrId,
        keys: &'a LookupKeys<'a>,
    ) -> LookupAhead<'a> {
        LookupAhead { trees, a, keys, plans: OnceCell::new() }
    }

    /// Called before leaf `at` of tree `number` is requested from the port.
    #[cold]
    pub(super) fn advance(&self, number: usize, at: usize) {
        let (tree, _) = self.trees[number];
        if self.plans.get().is_some() {
            if tree.entry_to_fetch(at).is_some() {
                self.move_to(number, at);
            }
            return;
        }
        let Some(_missed) = tree.start_fetch(at) else { return };
        let plan = |(tree, _): &(&Tree, _)| {
            (super::tree::leaves_of(tree, self.a, self.keys), RefCell::new(ReadAhead::complete()))
        };
        let plans = self.plans.get_or_init(|| self.trees.iter().map(plan).collect());
        self.move_to(number, at);
        for (other, (tree, _)) in self.trees.iter().enumerate().filter(|(other, _)| *other != number) {
            if let Some(first) = plans[other].0.iter().find(|at| tree.entry_to_fetch(**at).is_some()) {
                self.move_to(other, *first);
            }
        }
    }

    fn move_to(&self, number: usize, at: usize) {
        let Some((positions, ahead)) = self.plans.get().map(|plans| &plans[number]) else { return };
        let steps = positions.partition_point(|position| *position < at)..positions.len();
        self.trees[number].0.read_ahead(&mut ahead.borrow_mut(), steps, |step| Some(positions[step]));
    }
}
