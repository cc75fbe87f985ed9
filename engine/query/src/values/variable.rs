//! Numbered variables and sets of variables.

use crate::values::bit_set::BitSet;

/// A variable, identified by its number in the query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct VarId(pub u32);

/// A set of variables.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct VarSet(BitSet);

impl VarSet {
    /// True when `var` is in it.
    #[inline]
    pub(crate) fn has(&self, var: VarId) -> bool {
        self.0.has(var.0 as usize)
    }

    /// Inserts `var`; true if it was absent.
    #[inline]
    pub(crate) fn add(&mut self, var: VarId) -> bool {
        self.0.add(var.0 as usize)
    }

    /// Adds all members of `other`.
    #[inline]
    pub(crate) fn join(&mut self, other: &VarSet) {
        self.0.join(&other.0);
    }

    /// The members that are not in `other`.
    pub(crate) fn without(&self, other: &VarSet) -> VarSet {
        VarSet(self.0.without(&other.0))
    }

    /// The members that are also in `other`.
    pub(crate) fn within(&self, other: &VarSet) -> VarSet {
        self.without(&self.without(other))
    }

    /// True if the sets intersect.
    #[inline]
    pub(crate) fn meets(&self, other: &VarSet) -> bool {
        self.0.meets(&other.0)
    }

    /// True if `other` is a subset.
    #[inline]
    pub(crate) fn covers(&self, other: &VarSet) -> bool {
        self.0.covers(&other.0)
    }

    /// Removes all members.
    #[inline]
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// True when empty.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The members in ascending order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = VarId> + '_ {
        self.0.iter().map(|number| VarId(number as u32))
    }
}

impl FromIterator<VarId> for VarSet {
    fn from_iter<I: IntoIterator<Item = VarId>>(vars: I) -> VarSet {
        let mut set = VarSet::default();
        vars.into_iter().for_each(|var| {
            set.add(var);
        });
        set
    }
}

impl Extend<VarId> for VarSet {
    fn extend<I: IntoIterator<Item = VarId>>(&mut self, vars: I) {
        vars.into_iter().for_each(|var| {
            self.add(var);
        });
    }
}
