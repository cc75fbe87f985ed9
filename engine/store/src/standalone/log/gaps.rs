//! Keeps a writer from committing at the position of an entry that is missing. It cannot tell that position from the end
//! of the log unless a listing shows a later entry.
//!
//! A directory is listed before each write, unless the backend knows that it has no later entry. In a bucket that would
//! cost a round trip, so the listing that confirms the write serves, and a writer that finds its entry in a gap removes
//! it without acknowledging it.

use annals_edn::Error;
use bytes::Bytes;

use super::Log;
use crate::Result;
use crate::standalone::format::Entry;
use crate::standalone::log_files::Listing;

impl Log {
    /// Reads the entries that were listed after the tip, which fails at a gap. Returns false if there are none, or if
    /// the write at the next position will lose to one of them.
    pub(super) fn catch_up_with_listed(&mut self) -> Result<bool> {
        let backend = self.files.backend();
        if !self.files.store.policy.is_remote && backend.can_lose_files() {
            if !backend.may_have_after(&self.files.entry(self.tip.position))
                || backend.contains(&self.files.entry(self.tip.position + 1))?
            {
                return Ok(false);
            }
            self.last_listed = self.files.entry_positions()?.last().copied().unwrap_or(0);
        }
        if self.last_listed <= self.tip.position {
            return Ok(false);
        }
        let listing = self.files.list_entries_after(self.root.position)?;
        self.note(&listing);
        self.rollback(&listing)?.map_or(Ok(()), Err)?;
        self.catch_up(listing).map(|_| true).map_err(|error| self.with_recovery_hint(error))
    }

    /// Removes the entry that this writer has created after the tip, and fails, if `listing` shows that it is in a gap.
    pub(super) fn withdraw_from_gap(&self, entry: &Entry, bytes: &Bytes, listing: &Listing) -> Result<()> {
        let position = self.tip.position + 1;
        // Every other entry is written right after a listing.
        let Entry::Transact(own) = entry else { return Ok(()) };
        if own.is_tentative || listing.last().is_none_or(|last| last <= position) {
            return Ok(());
        }
        let next = self.files.read_entries(vec![position + 1])?.remove(&(position + 1));
        let is_continued = match next.and_then(|next| Entry::decode(position + 1, &next)) {
            Some(Entry::Transact(next)) => next.start == own.start.after(&own.bodies),
            Some(Entry::Delete(incarnation)) => incarnation == own.incarnation,
            _ => false,
        };
        // If a root covers the position, either entry may be a stray.
        if is_continued || self.files.newest_root()?.position >= position {
            return Ok(());
        }
        let file = self.files.entry(position);
        // The missing entry may have been put back meanwhile.
        if self.files.read_entries(vec![position])?.get(&position) == Some(bytes) {
            self.files.backend().remove(vec![file.clone()])?;
        }
        Err(self.with_recovery_hint(self.files.lost(&file, "missing")))
    }

    /// Adds to an error about the entry after the confirmed ones how the transactions before it can be recovered.
    pub(super) fn with_recovery_hint(&self, error: Error) -> Error {
        let t = self.head().map(|head| head.db.basis().0).filter(|t| *t > 0);
        let Some(t) = t.filter(|_| super::is_damage(&error)) else { return error };
        let name = self.files.name();
        error.hint(format!(
            "put the file back, or run 'annals verify STORE --repair --from BACKUP'; the database is intact up to t \
             {t}: read it with '--as-of {t}', or continue from there with 'annals --store STORE restore STORE {name} \
             --as NAME --t {t}'"
        ))
    }
}
