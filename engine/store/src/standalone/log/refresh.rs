//! Reads what other processes have committed: first the files, and then the listing that confirms them.

use std::collections::BTreeMap;

use annals_db::segment::Base;
use annals_edn::Error;
use bytes::Bytes;

use super::state::State;
use super::{Log, MAX_ATTEMPTS};
use crate::Result;
use crate::standalone::format::{Entry, RootFile};
use crate::standalone::log_files::{LOGS, Listing};
use crate::standalone::start::Start;
use crate::standalone::{both, catalog};

/// The number of entries that a writer requests from a bucket at once after it has lost.
const READ_AHEAD: u64 = 8;

/// Files that no listing has confirmed yet.
struct Unconfirmed {
    /// a root that is newer than the log's; an error counts only if the root is still the newest afterwards
    root: Result<Option<RootFile>>,
    /// the consecutive entries after the tip, or after that root if it replaces the tip
    entries: Vec<Bytes>,
}

impl Log {
    /// Advances the head to include everything that was acknowledged before the call. Never writes. In a bucket it takes
    /// one round trip if nothing is new, and otherwise three.
    ///
    /// # Errors
    /// `DATA_LOSS` or `DIVERGED` if files are missing, corrupt or replaced; backend errors.
    pub fn refresh(&mut self) -> Result<()> {
        let listing = self.files.list_after(self.root.position)?;
        self.note(&listing);
        self.rollback(&listing)?.map_or(Ok(()), Err)?;
        if listing.root() == self.root.number && listing.last().is_some_and(|last| last <= self.tip.position)
        {
            return self.confirm(Vec::new()).map(drop);
        }
        self.catch_up(listing).map(drop)
    }

    /// The first read. It lists the entries even in a directory, so that a gap is not mistaken for the end of the log.
    pub(super) fn load(&mut self) -> Result<()> {
        if self.files.store.policy.is_remote {
            return self.load_from(self.files.start()?);
        }
        // In a directory, this shows that the log has had files.
        let roots = self.files.roots_folder();
        let was_indexed = self.files.backend().contains(&roots)?;
        let listing = self.files.list_all()?;
        if was_indexed && listing.is_empty() {
            return Err(self.files.lost(&roots, "empty"));
        }
        self.load_listed(listing)
    }

    /// The first read in a bucket, which takes two round trips if the log has this `start`.
    fn load_from(&mut self, start: Start) -> Result<()> {
        let files = self.files.clone();
        let root_names = Vec::from_iter((start.root > 0).then(|| files.root(start.root)));
        let (listing, root) = both(
            files.backend(),
            || files.list_entries_after(start.position),
            || files.backend().get_tagged(&root_names),
        );
        let listing = listing?;
        let root = match root_names.first() {
            None => Some(RootFile::default()),
            Some(file) => listing
                .unchanged(file, root.unwrap_or_default().pop().flatten())
                .and_then(|bytes| RootFile::decode(start.root, &bytes)),
        };
        let root = root.filter(|root| Start::of(root) == start && listing.root() == start.root);
        if let Some(root) = root.filter(|_| !listing.is_empty())
            && self.load_unchanged(root, &listing)?
        {
            return Ok(());
        }
        if start.position == 0 {
            return self.load_listed(listing);
        }
        if listing.root() > 0 {
            self.load_listed(listing)?;
        }
        if self.root.position < start.position {
            // The log is older than the start, so the listings have skipped entries that count.
            self.load_listed(files.list_entries_after(self.root.position)?)?;
        }
        Ok(())
    }

    /// Reads the index of the newest `root` of `listing` and the entries after it, in one round trip. Returns false, and
    /// changes nothing, unless their tags show that they are the files that were listed.
    fn load_unchanged(&mut self, root: RootFile, listing: &Listing) -> Result<bool> {
        let (files, listed) =
            (&self.files, listing.entries.as_ref().map_or(0, |entries| entries.len() as u64));
        let names = Vec::from_iter((1..=listed).map(|count| files.entry(root.position + count)));
        if !names.iter().all(|name| listing.has_tag(name)) {
            return Ok(false);
        }
        let open = || root.index.as_ref().map(|index| files.open(index)).transpose();
        let (read, base) = both(files.backend(), || files.backend().get_tagged(&names), open);
        let entries = names.iter().zip(read?).map(|(name, read)| listing.unchanged(name, read));
        let (Some(entries), Ok(base)) = (entries.collect(), base) else { return Ok(false) };
        self.note(listing);
        self.install(root, base)?;
        self.confirm(entries).map(|_| true)
    }

    fn load_listed(&mut self, listing: Listing) -> Result<()> {
        self.note(&listing);
        if listing.is_empty() { self.expect_no_lost_log() } else { self.catch_up(listing).map(drop) }
    }

    /// Fails if the log has no files although the catalog has a database of this name.
    pub(super) fn expect_no_lost_log(&mut self) -> Result<()> {
        if self.tip.position > 0 || catalog::undeleted(&self.files.records()?).next().is_none() {
            return Ok(());
        }
        // The database may have been created since the last listing.
        let listing = self.files.list_all()?;
        if listing.is_empty() {
            return Err(self.files.lost(&format!("the content of {LOGS}/{}", self.files.name()), "missing"));
        }
        self.catch_up(listing).map(drop)
    }

    /// Remembers what the next write needs to know of a listing.
    pub(super) fn note(&mut self, listing: &Listing) {
        (self.priority.is_listed, self.last_listed) = (listing.has_priority, listing.last().unwrap_or(0));
    }

    /// Reads and confirms the files in `listing`. Returns the entries that took effect.
    pub(super) fn catch_up(&mut self, mut listing: Listing) -> Result<Vec<Bytes>> {
        for _ in 0..MAX_ATTEMPTS {
            let Unconfirmed { root, entries } = self.fetch(&listing)?;
            let files = &self.files;
            let index = root.as_ref().ok().and_then(|root| root.as_ref()?.index.as_ref());
            let after = listing.after.max(self.root.position);
            let list = || files.list_after(after);
            let (later, base) = match index {
                Some(index) => both(files.backend(), list, || files.open(index).map(Some)),
                None => (list(), Ok(None)),
            };
            // The index may have been collected after that listing.
            let later = if base.is_err() { list()? } else { later? };
            if later.root() == listing.root() {
                if let Some(root) = root? {
                    let base = base.map_err(|error| files.unreadable_index(error))?;
                    self.install(root, base)?;
                }
                let applied = self.confirm(entries)?;
                let position = self.confirmed.position;
                if listing.last().is_some_and(|last| last > position) {
                    return Err(self.files.lost(&self.files.entry(position + 1), "missing"));
                }
                return Ok(applied);
            }
            listing = later;
        }
        Err(self.contended())
    }

    /// The error for a store that has lost the newest file that this log knows, because it was emptied or replaced.
    pub(super) fn rollback(&self, listing: &Listing) -> Result<Option<Error>> {
        if listing.root() < self.root.number {
            return Ok(Some(self.files.lost(&self.files.root(self.root.number), "missing")));
        }
        if listing.root() > self.root.number || self.tip.position == self.root.position {
            return Ok(None);
        }
        let file = self.files.entry(self.tip.position);
        let is_explained = match &listing.entries {
            Some(entries) => entries.contains(&self.tip.position),
            None => {
                self.files.backend().contains(&file)? || self.files.newest_root_number()? > self.root.number
            }
        };
        Ok((!is_explained).then(|| self.files.lost(&file, "missing")))
    }

    /// Confirms the tip and the `entries` after it, once a later listing has shown that the log's root is the newest.
    /// Returns the entries that took effect.
    pub(super) fn confirm(&mut self, entries: Vec<Bytes>) -> Result<Vec<Bytes>> {
        self.confirmed = self.tip.clone();
        let mut applied = Vec::new();
        for bytes in entries {
            if self.apply(&bytes)? {
                applied.push(bytes);
            }
            self.confirmed = self.tip.clone();
        }
        Ok(applied)
    }

    /// Advances the tip to the end of the log, without confirming it.
    pub(super) fn read_ahead(&mut self) -> Result<()> {
        let width = if self.files.store.policy.is_remote { READ_AHEAD } else { 1 };
        loop {
            let positions = self.tip.position + 1..=self.tip.position + width;
            let mut found = self.files.read_entries(positions.clone().collect())?;
            for position in positions {
                // An entry that cannot be applied may be a stray. If it is not, the next append reports it.
                if found.remove(&position).is_none_or(|bytes| self.apply(&bytes).is_err()) {
                    return Ok(());
                }
            }
        }
    }

    /// Reads the newest root of `listing` and the entries after it, in one round trip if it lists them.
    fn fetch(&self, listing: &Listing) -> Result<Unconfirmed> {
        let files = &self.files;
        let listed = listing.entries.iter().flat_map(|all| all.range(self.tip.position + 1..));
        let listed: Vec<u64> = listed.copied().collect();
        let read_listed = || files.read_entries(listed);
        let (root, found) = match listing.root() {
            number if number == self.root.number => (Ok(None), read_listed()),
            number if number < self.root.number => {
                (Err(files.lost(&files.root(self.root.number), "missing")), Ok(BTreeMap::new()))
            }
            number => both(files.backend(), || files.read_root(number).map(Some), read_listed),
        };
        let (mut found, mut entries) = (found?, Vec::new());
        let start = match &root {
            Ok(Some(root)) if root.position > self.confirmed.position => root.position,
            Ok(_) => self.tip.position,
            Err(_) => return Ok(Unconfirmed { root, entries }),
        };
        for position in start + 1..=listing.last().unwrap_or(u64::MAX) {
            let bytes = match found.remove(&position) {
                None => files.read_entries(vec![position])?.remove(&position),
                listed => listed,
            };
            let Some(bytes) = bytes else { break };
            entries.push(bytes);
        }
        Ok(Unconfirmed { root, entries })
    }

    /// Moves to a confirmed root. If it covers more than the confirmed entries, the tip may contain strays and is dropped.
    fn install(&mut self, root: RootFile, base: Option<Base>) -> Result<()> {
        if root.position > self.confirmed.position {
            self.tip = State::of_root(&root, base);
            self.unindexed.clear();
        } else {
            self.tip.adopt(&root, base)?;
            self.unindexed.retain(|(position, _)| *position > root.position);
        }
        self.unindexed_bytes = self.unindexed.iter().map(|(_, body)| body.len() as u64).sum();
        (self.root, self.confirmed) = (root, self.tip.clone());
        Ok(())
    }

    /// Applies the entry after the tip, and returns false if it is void.
    fn apply(&mut self, bytes: &[u8]) -> Result<bool> {
        let position = self.tip.position + 1;
        let entry = Entry::decode(position, bytes);
        let entry = entry.ok_or_else(|| self.files.lost(&self.files.entry(position), "corrupt"))?;
        let files = &self.files;
        let open = |index: &_| files.open(index);
        let has_effect =
            self.tip.apply(&entry, open).map_err(|error| error.with("database", files.name()))?;
        if let (true, Entry::Transact(batch)) = (has_effect, entry) {
            self.unindexed_bytes += batch.bodies.iter().map(|body| body.len() as u64).sum::<u64>();
            self.unindexed.extend(batch.bodies.into_iter().map(|body| (position, body)));
        }
        Ok(has_effect)
    }
}
