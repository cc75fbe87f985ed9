//! The state of a database name at a log position, and the effect of an entry or a root on it. No I/O except for
//! segments.

use annals_db::layout::{Position, apply};
use annals_db::segment::Base;
use annals_db::{Db, Incarnation, Lineage};
use annals_edn::{Code, Error};

use crate::Result;
use crate::standalone::format::{Batch, Entry, Index, RootFile};

/// A database value and its lineage.
#[derive(Clone)]
pub struct Head {
    /// the value
    pub db: Db,
    /// the lineage at its basis
    pub lineage: Lineage,
}

#[derive(Clone, Default)]
pub(super) struct State {
    /// the last entry that was applied
    pub(super) position: u64,
    /// `None` if the name has no database
    pub(super) head: Option<Head>,
    /// the recorded name of that database
    pub(super) origin: Option<String>,
    /// the deletions that no root covers
    pub(super) deletions: Vec<Deletion>,
}

/// An entry that has deleted a database.
#[derive(Clone)]
pub(in crate::standalone) struct Deletion {
    position: u64,
    pub(in crate::standalone) incarnation: Incarnation,
    /// the recorded name of the database
    pub(in crate::standalone) origin: Option<String>,
}

impl State {
    /// The state that a root records.
    pub(super) fn of_root(root: &RootFile, base: Option<Base>) -> State {
        let (head, origin) = (base.map(Head::of), root.origin.clone());
        State { position: root.position, head, origin, deletions: Vec::new() }
    }

    /// Moves to a root that covers no more than this state, unless it belongs to an earlier database of this name or
    /// precedes a bulk load.
    pub(super) fn adopt(&mut self, root: &RootFile, base: Option<Base>) -> Result<()> {
        if let (Some(head), Some(base)) = (&mut self.head, base)
            && head.db.incarnation() == base.incarnation()
            && head.db.base().is_none_or(|own| own.t() <= base.t())
        {
            head.db = head.db.adopt(base)?;
            self.origin.clone_from(&root.origin);
        }
        self.deletions.retain(|deletion| deletion.position > root.position);
        Ok(())
    }

    /// Applies the next entry, and returns false if it is void. An error leaves the state unchanged. `open` is needed
    /// only for a restore.
    pub(super) fn apply(&mut self, entry: &Entry, open: impl FnOnce(&Index) -> Result<Base>) -> Result<bool> {
        self.head = match (entry, &self.head) {
            (Entry::Create(incarnation, options, origin), None) => {
                self.origin.clone_from(origin);
                Some(Head { db: Db::empty(*incarnation, *options), lineage: Lineage::default() })
            }
            (Entry::Restore(index, origin), None) => {
                let base = open(index)?;
                self.origin.clone_from(origin);
                Some(Head::of(base))
            }
            (Entry::Restore(index, _), Some(head)) if head.db.incarnation() == index.incarnation => {
                Some(Head::of(open(index)?))
            }
            (&Entry::Delete(incarnation), Some(head)) if head.db.incarnation() == incarnation => {
                let (position, origin) = (self.position + 1, self.origin.take());
                self.deletions.push(Deletion { position, incarnation, origin });
                None
            }
            (Entry::Transact(batch), Some(head)) if head.precedes(batch) => Some(head.after(batch)?),
            (Entry::Transact(batch), _) if batch.is_tentative => {
                self.position += 1;
                return Ok(false);
            }
            _ => {
                let message = format!("log entry {} does not follow the previous entry", self.position + 1);
                return Err(Error::new(Code::Diverged, message)
                    .hint("files of the store were replaced or lost; restore the database from a backup"));
            }
        };
        self.position += 1;
        Ok(true)
    }
}

impl Head {
    fn of(base: Base) -> Head {
        Head { lineage: Lineage(base.root.lineage), db: Db::open(base) }
    }

    fn precedes(&self, batch: &Batch) -> bool {
        batch.incarnation == self.db.incarnation()
            && batch.start == Position { t: self.db.basis(), lineage: self.lineage }
    }

    fn after(&self, batch: &Batch) -> Result<Head> {
        let lineage = batch.start.after(&batch.bodies).lineage;
        Ok(Head { db: apply(self.db.clone(), &batch.bodies)?, lineage })
    }
}
