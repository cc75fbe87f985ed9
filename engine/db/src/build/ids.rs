//! Adds the client ids of new transactions to the trees of ids.
//!
//! Ids that grow with time touch only the last leaf, and stay in one tree. Random ids touch every leaf, so they are
//! gathered in newer levels, like scattered facts.

use super::change_stream::{ChangeStream, rows_of, sorted};
use super::changes::FactChange;
use super::fetches::Wanted;
use super::levels::{self, LevelPolicy};
use super::merge::{DroppedRows, merge};
use super::pace::Pace;
use super::writer::Writer;
use crate::Result;
use crate::database::Db;
use crate::datoms::id::{EntityId, T};
use crate::datoms::order::Index;
use crate::datoms::value::Value;
use crate::segment::base::CLIENT_ID;
use crate::segment::{Base, LevelRef, Tree, TreeRef};

/// The new ids of a job, and the level that they go into.
pub(super) struct NewIds<'b> {
    changes: Vec<FactChange>,
    /// the trees of the previous root, newest first
    trees: &'b [Tree],
    /// the root's references to those
    tops: Vec<Option<&'b TreeRef>>,
    /// `None` for a new level
    into: Option<usize>,
}

/// The client ids in the novelty of `db`, as rows.
pub(super) fn novel(db: &Db, pace: &Pace) -> Result<Vec<FactChange>> {
    let mut rows = Vec::new();
    for t in pace.each(db.base_t().0 + 1..=db.basis().0).map(T) {
        rows.extend(db.transaction(t)?.and_then(|it| it.client_id).map(|id| row(t, id)));
    }
    Ok(rows)
}

/// The row for the id of transaction `t`.
pub(super) fn row(t: T, id: u128) -> FactChange {
    let (e, v) = (EntityId::of_tx(t).0, Value::Uuid(id.into()));
    FactChange { e, a: CLIENT_ID, v, live: Some(t.0), ended: 0, known: false }
}

impl<'b> NewIds<'b> {
    /// Plans to add `changes` to `base`. A root gets its first newer level only if the store `accepts_levels`.
    pub(super) fn new(
        base: Option<&'b Base>,
        changes: Vec<FactChange>,
        policy: LevelPolicy,
        accepts_levels: bool,
    ) -> NewIds<'b> {
        let trees = base.map_or(&[][..], Base::ids);
        let tops = base.map_or_else(Vec::new, |base| base.root.id_trees().collect());
        let into = match accepts_levels || trees.len() > 1 {
            true => levels::target_of_ids(policy, trees, &changes),
            false => trees.len().checked_sub(1),
        };
        NewIds { changes, trees, tops, into }
    }

    /// Adds the first segments that [`NewIds::write`] reads.
    pub(super) fn want(&self, wanted: &mut Wanted) {
        let Some(into) = self.into else { return };
        let tree = &self.trees[into];
        wanted.add(tree.entries(), self.tops[into], levels::sampled_leaves(tree, &self.changes, None));
        self.trees[..into].iter().for_each(|newer| wanted.add_all(newer));
    }

    /// Returns the oldest tree, and the entries of the newer ones among the levels of a root.
    pub(super) fn write(&self, writer: &mut Writer<'_>) -> Result<(Option<TreeRef>, Vec<LevelRef>)> {
        let mut origins = vec![sorted(Index::Avet, self.changes.iter().collect(), &writer.pace)];
        origins.extend(self.trees[..self.into.unwrap_or(0)].iter().map(rows_of));
        let stream = ChangeStream::new(Index::Avet, false, origins)?;
        let old = self.into.map(|into| (&self.trees[into], self.tops[into]));
        let mut tops = Vec::from_iter(merge(writer, old, stream, &DroppedRows::default())?);
        tops.extend(self.tops[self.into.map_or(0, |into| into + 1)..].iter().flatten().map(|top| **top));
        let oldest = tops.pop();
        Ok((oldest, tops.into_iter().map(LevelRef::of_ids).collect()))
    }
}
