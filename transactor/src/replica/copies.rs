//! Copies of a damaged database's novelty, which the leader appends so that the log before them can be purged.
//!
//! A member whose snapshot has replaced the original entries takes the transactions from the copies. A run of copies
//! begins directly after the latest root, and has any number of entries.

use annals_edn::{Code, Error};
use bytes::Bytes;

use super::committed::DatabaseSlot;
use super::ring::Read;
use super::{Inner, Replica, ring_frame};
use crate::engine::Engine;
use crate::machine::{COPY_EPOCH, Command, CommittedTx, Lineage, Section, Tx};

/// The size of the transactions in one entry.
const COPY_BYTES: usize = 256 << 10;

impl<E: Engine> DatabaseSlot<E> {
    /// Returns a copy of the next transactions after `position`, and advances that. Returns `None` at the tip.
    ///
    /// # Errors
    /// `NOT_READY` if this member does not have them.
    pub(crate) fn copy_after(&self, position: &mut (u64, Lineage)) -> Result<Option<Command>, Error> {
        let ((t, prev_lineage), tip) = (*position, self.tip());
        let Read::Frames(frames) = self.ring().read(t, prev_lineage, (tip.t, tip.lineage), COPY_BYTES) else {
            let message = format!("this member does not have transaction {} of '{}'", t + 1, self.name);
            return Err(Error::new(Code::NotReady, message));
        };
        let Some(last) = frames.last() else { return Ok(None) };
        *position = (last.t, last.lineage);
        // Only the state machine needs the scalars, and it ignores a copy.
        let txs =
            frames.into_iter().map(|frame| Tx { instant: 0, next_counter: 0, body: frame.body }).collect();
        let section = Section { incarnation: self.incarnation, first_t: t + 1, prev_lineage, txs };
        Ok(Some(Command::Batch { epoch: COPY_EPOCH, sections: vec![section] }))
    }
}

impl<E: Engine> Replica<E> {
    /// Processes an entry that is a copy.
    pub(super) fn take_copy(&self, inner: &mut Inner<E>, command: &Bytes) {
        let Ok(Command::Batch { sections, .. }) = Command::decode(command.clone()) else { return };
        for section in sections {
            let Some(slot) = self.committed.get(section.incarnation) else { continue };
            if slot.is_stranded() {
                self.refill(inner, &slot, &section);
            }
            // The novelty before a run is in the latest root, which this member may not have adopted.
            let is_first = slot.root().is_some_and(|root| section.first_t <= root.covers_t + 1);
            let count = if is_first { usize::MAX } else { section.txs.len() };
            let later = slot.t().saturating_sub(section.last_t()) as usize;
            self.ledger().move_to_end(slot.incarnation, count, later);
        }
    }

    /// Collects the transactions between the latest root and the feed buffer, and adds them to it once it has all.
    fn refill(&self, inner: &mut Inner<E>, slot: &DatabaseSlot<E>, section: &Section) {
        let id = slot.incarnation;
        let mut frames = inner.refills.remove(&id).unwrap_or_default();
        let first_needed = slot.root().map_or(0, |root| root.covers_t) + 1;
        let first_held = slot.ring().first_t();
        let first_held = first_held.unwrap_or(slot.t() + 1);
        let continues = frames.last().is_some_and(|last| last.t + 1 == section.first_t);
        if first_held <= first_needed || (!continues && section.first_t > first_needed) {
            return;
        }
        if !continues {
            frames.clear();
        }
        let (epoch, mut lineage) = (inner.machine.state().epoch, section.prev_lineage);
        for (t, Tx { instant, body, .. }) in (section.first_t..first_held).zip(section.txs.iter().cloned()) {
            let prev_lineage = lineage;
            lineage = lineage.next(&body);
            let tx = CommittedTx { incarnation: id, epoch, t, prev_lineage, lineage, instant, body };
            frames.push(ring_frame(&tx));
        }
        if section.last_t() + 1 < first_held {
            inner.refills.insert(id, frames);
            return;
        }
        frames.iter().for_each(|frame| self.ledger().add(id, frame.body.len() as u64, 0));
        slot.ring().prepend(frames);
        self.committed.moved([id]);
    }
}

#[cfg(test)]
mod tests;
