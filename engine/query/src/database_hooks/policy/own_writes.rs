//! The read policy of a serializable transaction that has written something.
//!
//! Only the datoms of its new entities, and references to them, are judged with its writes applied. It therefore reads
//! what it creates, but cannot make existing data visible without committing.

use annals_db::database::Restriction;
use annals_db::{AttrId, Batch, Columns, Db, EntityId, T, ValueRef};
use annals_edn::Error;

use super::read::ReadPolicy;

/// One policy, bound to the snapshot and to the branch with the writes.
pub(super) struct OwnWrites {
    pub(super) committed: ReadPolicy,
    pub(super) written: ReadPolicy,
    pub(super) branch: Db,
    pub(super) snapshot: T,
}

impl OwnWrites {
    fn choose(
        &self,
        is_new: impl Fn(usize) -> bool,
        keep: impl Fn(&ReadPolicy) -> Result<Vec<bool>, Error>,
    ) -> Result<Vec<bool>, Error> {
        let mut kept = keep(&self.committed)?;
        if (0..kept.len()).any(&is_new) {
            let written = keep(&self.written)?;
            (0..written.len()).filter(|row| is_new(*row)).for_each(|row| kept[row] = written[row]);
        }
        Ok(kept)
    }

    fn is_new(&self, e: u64) -> bool {
        self.branch.is_provisional(EntityId(e)) || EntityId(e).as_t().is_some_and(|t| t > self.snapshot)
    }
}

impl Restriction for OwnWrites {
    fn columns(&self) -> Columns {
        if self.committed.reads(Columns::T) {
            Columns::ALL
        } else {
            self.committed.columns().with(Columns::E)
        }
    }

    fn selects_by(&self, a: AttrId) -> bool {
        self.committed.selects_by(a)
    }

    fn keep(&self, rows: &Batch) -> Result<Vec<bool>, Error> {
        let has_values = self.columns().has(Columns::V);
        let refers = |row| has_values && matches!(rows.v.get(row), ValueRef::Ref(e) if self.is_new(e.0));
        // An assertion refers to its transaction. A retraction or a composite would also show an earlier value.
        let (has_time, composites) = (self.committed.reads(Columns::T), self.branch.schema().composites());
        let is_asserted = |row: usize| {
            has_time
                && rows.t[row] > self.snapshot.0
                && rows.added[row]
                && !composites.contains(&AttrId(rows.a[row]))
        };
        self.choose(
            |row| self.is_new(rows.e[row]) || refers(row) || is_asserted(row),
            |policy| policy.keep(rows),
        )
    }

    fn keep_entities(&self, entities: &[u64]) -> Result<Vec<bool>, Error> {
        self.choose(|row| self.is_new(entities[row]), |policy| policy.keep_entities(entities))
    }

    fn keep_entity(&self, e: u64) -> Result<bool, Error> {
        if self.is_new(e) { &self.written } else { &self.committed }.keep_entity(e)
    }
}
