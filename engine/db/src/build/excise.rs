//! Applies excisions: finds the nodes of the old trees that contain excised data.
//!
//! The log is the reference, because it contains every fact ever asserted, including those that the trees have dropped.
//! For each excised fact, the job marks the leaves that may contain it and the separators derived from its value.
//! Marked leaves are rewritten without the fact, and marked separators are recomputed from the remaining rows, so that
//! none of its bytes remain. O(log size), regardless of how much is excised.

use std::sync::Arc;

use rustc_hash::{FxHashMap, FxHashSet};

use super::changes::TreeChanges;
use crate::Result;
use crate::database::{Db, rest_of};
use crate::datoms::datom::{Datom, DatomRef};
use crate::datoms::id::{AttrId, T};
use crate::datoms::order::Index;
use crate::datoms::range::{Batch, Columns, Key, Range};
use crate::excision::Excision;
use crate::segment::{Base, Stats, Tree};
use crate::transaction::TxBody;

/// The data that an index job excises.
pub(super) struct ExcisedRows<'a> {
    excisions: &'a [Arc<Excision>],
    /// the database value with the excised data still visible
    whole: Db,
    /// per index, for the current tree and the history tree
    marks: [[AffectedNodes; 2]; 3],
    /// which log leaves contain excised data
    log: Vec<bool>,
    /// attributes whose minimum or maximum in the statistics is excised
    unbounded: FxHashSet<AttrId>,
}

/// The nodes of one tree that contain excised data.
#[derive(Default)]
pub(super) struct AffectedNodes {
    leaves: Vec<bool>,
    /// the separator before each leaf
    borders: Vec<bool>,
}

impl AffectedNodes {
    fn of(tree: &Tree) -> AffectedNodes {
        let none = vec![false; tree.entries().len()];
        AffectedNodes { leaves: none.clone(), borders: none }
    }

    fn mark(&mut self, tree: &Tree, fact: &DatomRef<'_>) {
        // AVET sorts equal decimals by scale before entity.
        let e = Some(fact.e).filter(|_| tree.index() != Index::Avet || !fact.v.has_scale());
        let key = Key { e, a: Some(fact.a), v: Some(fact.v.to_value()) };
        let leaves = tree.leaf_range(&Range::prefix(tree.index(), key));
        // The last separator before the fact may have been derived from it, or be a prefix of the current boundary.
        for at in leaves {
            self.leaves[at] = true;
            self.borders[at] |= tree.entries()[at].sep.may_be_of(fact);
        }
    }

    /// Whether leaf `at` must be rewritten: it, or an adjacent separator, may contain excised data.
    pub(super) fn touches(&self, at: usize) -> bool {
        let is_marked = |marks: &[bool], at: usize| marks.get(at).copied().unwrap_or(false);
        is_marked(&self.leaves, at) || is_marked(&self.borders, at) || is_marked(&self.borders, at + 1)
    }

    /// Whether the separator before leaf `at` must be replaced.
    pub(super) fn cuts(&self, at: usize) -> bool {
        self.borders.get(at).copied().unwrap_or(false)
    }
}

impl<'a> ExcisedRows<'a> {
    /// Finds the data that `db` has excised but `base`, the previous root, still contains. `None` if nothing is
    /// excised.
    pub(super) fn of(db: &'a Db, base: Option<&Base>) -> Result<Option<ExcisedRows<'a>>> {
        if !db.has_excised() {
            return Ok(None);
        }
        let marks = |index: Index| match base.map(Base::base_level) {
            Some(level) => [AffectedNodes::of(level.current(index)), AffectedNodes::of(level.history(index))],
            None => Default::default(),
        };
        let mut removal = ExcisedRows {
            excisions: db.excisions(),
            whole: db.with_excised(),
            marks: Index::ALL.map(marks),
            log: Vec::new(),
            unbounded: FxHashSet::default(),
        };
        if let Some(base) = base {
            removal.find(base)?;
        }
        Ok(Some(removal))
    }

    fn find(&mut self, base: &Base) -> Result<()> {
        let excisions = self.excisions;
        for at in 0..base.log.entries().len() {
            let (leaf, mut loses) = (base.log.leaf(at)?, false);
            for row in 0..leaf.len() {
                let body = leaf.body(row)?;
                let asserted = body.datoms.iter().filter(|datom| datom.added).map(Datom::as_ref);
                asserted.filter(|fact| takes(excisions, fact)).for_each(|fact| self.mark(base, &fact));
                loses |= rest_of(self.excisions, &self.whole, &body)?.is_some();
            }
            self.log.push(loses);
        }
        Ok(())
    }

    fn mark(&mut self, base: &Base, fact: &DatomRef<'_>) {
        let level = base.base_level();
        for index in Index::ALL {
            let [current, history] = &mut self.marks[index as usize];
            current.mark(level.current(index), fact);
            history.mark(level.history(index), fact);
        }
        if base.stats.is_bound(fact.a, &fact.v) {
            self.unbounded.insert(fact.a);
        }
    }

    /// True if the fact with this assertion is excised.
    pub(super) fn takes(&self, assertion: &DatomRef<'_>) -> bool {
        takes(self.excisions, assertion)
    }

    pub(super) fn marks(&self, index: Index, history: bool) -> &AffectedNodes {
        &self.marks[index as usize][usize::from(history)]
    }

    /// The t of the last excision.
    pub(super) fn last(&self) -> T {
        self.excisions.iter().map(|excision| excision.t).max().unwrap_or_default()
    }

    /// Removes excised data from the net changes of novelty.
    pub(super) fn settle(&self, changes: &mut TreeChanges) {
        changes.ended.retain(|interval| !self.takes(&interval.fact()));
        changes.current.retain_mut(|change| {
            if change.live.is_none() || !self.takes(&change.fact()) {
                return true;
            }
            change.live = None;
            // The fact must be deleted from the trees too.
            change.known
        });
        changes.exact_from = changes.exact_from.max(self.last());
    }

    /// A transaction without its excised data; `None` if it has none.
    pub(super) fn rest(&self, body: &TxBody) -> Result<Option<TxBody>> {
        rest_of(self.excisions, &self.whole, body)
    }

    /// Whether log leaf `at` contains excised data.
    pub(super) fn touches_log(&self, at: usize) -> bool {
        self.log.get(at).copied().unwrap_or(false)
    }

    /// Subtracts the excised rows from the statistics, and recomputes excised bounds from `db`, the value being
    /// indexed.
    pub(super) fn settle_stats(
        &self,
        db: &Db,
        gone: &FxHashMap<AttrId, u64>,
        stats: &mut Stats,
    ) -> Result<()> {
        gone.iter().for_each(|(a, rows)| stats.remove_some(*a, *rows));
        for &a in &self.unbounded {
            let (mut batch, mut scan) = (Batch::new(None), db.scan(&Range::attr(a), Columns::V));
            stats.forget_bounds(a);
            while scan.next(&mut batch)? {
                (0..batch.rows).for_each(|row| stats.widen(a, &batch.v.get(row)));
            }
        }
        Ok(())
    }
}

fn takes(excisions: &[Arc<Excision>], assertion: &DatomRef<'_>) -> bool {
    excisions.iter().any(|excision| excision.takes(assertion))
}
