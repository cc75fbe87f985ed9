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
use crate::scan::tree::widened;
use crate::segment::{Base, Stats, Tree};
use crate::transaction::TxBody;

/// What a job takes out.
pub(super) struct ExcisedRows<'a> {
    excisions: &'a [Arc<Excision>],
    /// the value with all that goes
    whole: Db,
    /// by index, of the present and of the history
    marks: [[AffectedNodes; 2]; 3],
    /// which leaves of the log have something of it
    log: Vec<bool>,
    /// attributes of which a bound in the statistics goes
    unbounded: FxHashSet<AttrId>,
}

/// The nodes of one tree that have something to lose.
#[derive(Default)]
pub(super) struct AffectedNodes {
    leaves: Vec<bool>,
    /// the border before each leaf
    borders: Vec<bool>,
}

impl AffectedNodes {
    fn of(tree: &Tree) -> AffectedNodes {
        let none = vec![false; tree.entries().len()];
        AffectedNodes { leaves: none.clone(), borders: none }
    }

    fn mark(&mut self, tree: &Tree, fact: &DatomRef<'_>) {
        let key = Key { e: Some(fact.e), a: Some(fact.a), v: Some(fact.v.to_value()) };
        let range = Range::prefix(tree.index(), key);
        let leaves = tree.leaf_range(&widened(&range).unwrap_or(range));
        // Of the borders before it the last was cut from it, or is a part of what lies between them now.
        for at in leaves {
            self.leaves[at] = true;
            self.borders[at] |= tree.entries()[at].sep.may_be_of(fact);
        }
    }

    /// Leaf number `at` must be written anew: it may hold what goes, or lies at a border that does.
    pub(super) fn touches(&self, at: usize) -> bool {
        let is_marked = |marks: &[bool], at: usize| marks.get(at).copied().unwrap_or(false);
        is_marked(&self.leaves, at) || is_marked(&self.borders, at) || is_marked(&self.borders, at + 1)
    }

    /// The border before leaf number `at` goes.
    pub(super) fn cuts(&self, at: usize) -> bool {
        self.borders.get(at).copied().unwrap_or(false)
    }
}

impl<'a> ExcisedRows<'a> {
    /// What `db` has excised and `base`, the root that the job builds upon, still has. `None` where nothing goes.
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

    /// True for a fact that goes, told by its assertion.
    pub(super) fn takes(&self, assertion: &DatomRef<'_>) -> bool {
        takes(self.excisions, assertion)
    }

    pub(super) fn marks(&self, index: Index, history: bool) -> &AffectedNodes {
        &self.marks[index as usize][usize::from(history)]
    }

    /// The last transaction that excises.
    pub(super) fn last(&self) -> T {
        self.excisions.iter().map(|excision| excision.t).max().unwrap_or_default()
    }

    /// Takes what goes out of what became of the novelty.
    pub(super) fn settle(&self, changes: &mut TreeChanges) {
        changes.ended.retain(|interval| !self.takes(&interval.fact()));
        changes.current.retain_mut(|change| {
            if change.live.is_none() || !self.takes(&change.fact()) {
                return true;
            }
            change.live = None;
            // What the trees have of the fact goes, too.
            change.known
        });
        changes.exact_from = changes.exact_from.max(self.last());
    }

    /// What is left of a transaction; `None` where nothing goes.
    pub(super) fn rest(&self, body: &TxBody) -> Result<Option<TxBody>> {
        rest_of(self.excisions, &self.whole, body)
    }

    /// Leaf number `at` of the log loses something.
    pub(super) fn touches_log(&self, at: usize) -> bool {
        self.log.get(at).copied().unwrap_or(false)
    }

    /// Takes out of the statistics how many rows went of each attribute, and bounds that went. `db` is the value that
    /// is indexed.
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
