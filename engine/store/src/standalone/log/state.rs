//! The state of a database name at a log position, and the effect of an entry or a root on it. No I/O except for
//! segments.

use std::sync::Arc;

use annals_db::layout::Position;
use annals_db::segment::Base;
use annals_db::{Db, Lineage, TxBody};
use annals_edn::{Code, Error};

use crate::Result;
use crate::standalone::format::{Batch, Entry};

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
}

impl State {
    /// The state that a root at `position` records.
    pub(super) fn of_root(position: u64, base: Option<Base>) -> State {
        let head = base.map(|base| Head { lineage: Lineage(base.root.lineage), db: Db::open(base) });
        State { position, head }
    }

    /// Moves to a root that covers no more than this state, unless it belongs to an earlier database of this name.
    pub(super) fn adopt(&mut self, base: Option<Base>) -> Result<()> {
        if let (Some(head), Some(base)) = (&mut self.head, base)
            && head.db.incarnation() == base.incarnation()
        {
            head.db = head.db.adopt(base)?;
        }
        Ok(())
    }

    /// Applies the next entry, and returns false if it is void. An error leaves the state unchanged.
    pub(super) fn apply(&mut self, entry: &Entry) -> Result<bool> {
        self.head = match (entry, &self.head) {
            (Entry::Create(incarnation, options), None) => {
                Some(Head { db: Db::empty(*incarnation, *options), lineage: Lineage::default() })
            }
            (Entry::Delete(incarnation), Some(head)) if head.db.incarnation() == *incarnation => None,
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
    fn precedes(&self, batch: &Batch) -> bool {
        batch.incarnation == self.db.incarnation()
            && batch.start == Position { t: self.db.basis(), lineage: self.lineage }
    }

    fn after(&self, batch: &Batch) -> Result<Head> {
        let mut db = self.db.clone();
        for body in &batch.bodies {
            db = db.apply(&Arc::new(TxBody::decode(body)?))?;
        }
        Ok(Head { db, lineage: batch.start.after(&batch.bodies).lineage })
    }
}
