//! Replaces the lost segments and log entries of a standalone store with what a backup has.
//!
//! A backup has transactions, not entries, so the lost entries are written again from the transactions between the
//! last state before them and the first one after them. The lineage proves that those are the same transactions.

use annals_db::layout::Position;
use annals_db::segment::{Hash, Segment};
use annals_db::{Lineage, T};
use annals_edn::Error;
use bytes::Bytes;

use super::Standalone;
use super::format::{Batch, Entry};
use super::log::Log;
use super::log_files::{LogFiles, is_gone};
use super::survey::Survey;
use crate::Result;
use crate::store::Store;
use crate::walk::Walk;

/// The maximum number of consecutive entries that are replaced. Their transactions are held in memory.
const MAX_LOST_ENTRIES: u64 = 4_096;

/// Consecutive entries that are missing or corrupt.
struct Gap {
    positions: Vec<u64>,
    /// the entry after them, unless they end the log
    next: Option<Entry>,
}

impl Standalone {
    /// Replaces missing and corrupt segments and log entries, as far as `backup` has their contents. No other process
    /// may write to a damaged database meanwhile.
    ///
    /// # Errors
    /// Backend errors, and errors from reading `backup`.
    pub fn repair(&self, backup: &Store) -> Result<()> {
        let mut rewritten = Vec::new();
        for name in self.names()? {
            let files = LogFiles::new(self.0.clone(), &name)?;
            if let Some(index) = files.newest_root().ok().and_then(|root| root.index) {
                replace_segments(&files, index.root, backup)?;
            }
            while let (log, Some(_)) = Log::read_intact(files.clone())?
                && let Some(gap) = Gap::after(&log)?
                && let Some(entries) = gap.replacements(&log, backup)?
            {
                // The first one is written last, so that the log stays unreadable until it is complete.
                for (position, entry) in gap.positions.iter().zip(entries).rev() {
                    let text = String::from_utf8_lossy(&entry.encode(*position)).into_owned();
                    replace(&files, &files.entry(*position), &text)?;
                }
                // The entries that a lost root covered leave such a gap.
                if log.position() == log.root().position && gap.next.is_some() {
                    rewritten.push(files.clone());
                }
            }
        }
        self.forget_replaced_roots(&rewritten)
    }

    /// Removes the records of the lost roots of the `rewritten` logs that have all transactions of every index.
    fn forget_replaced_roots(&self, rewritten: &[LogFiles]) -> Result<()> {
        if rewritten.is_empty() {
            return Ok(());
        }
        let survey = Survey::take(self, false)?;
        let is_whole = |name: &str| survey.rolled_back.contains_key(name) && !survey.has_later_index(name);
        rewritten.iter().filter(|files| is_whole(files.name())).try_for_each(LogFiles::forget_missing_roots)
    }
}

/// Adds to the `error` of a log whose last entries are all corrupt how it can continue without them. A repair cannot
/// decide that: an entry holds any number of transactions, so nothing shows that a backup has all of them.
pub(super) fn explain_lost_end(log: &Log, error: Error) -> Result<Error> {
    if Gap::after(log)?.is_none_or(|gap| gap.next.is_some()) {
        return Ok(error);
    }
    let hint = format!(
        "{}; no intact entry follows, so to continue under this name and give up any transactions that a repair \
         has not restored, stop all processes and delete {} and the entries after it",
        error.hint_text().unwrap_or_default(),
        log.files().entry(log.position() + 1)
    );
    Ok(error.hint(hint))
}

impl Gap {
    /// The gap after the readable part of `log`; `None` if the log is damaged in another way.
    fn after(log: &Log) -> Result<Option<Gap>> {
        let (files, first) = (log.files(), log.position() + 1);
        let listing = files.list_all()?;
        let mut gap = Gap { positions: Vec::new(), next: None };
        for position in first..=listing.last().unwrap_or(0) {
            let bytes = files.read_entries(vec![position])?.remove(&position);
            match bytes.and_then(|bytes| Entry::decode(position, &bytes)) {
                None if position - first >= MAX_LOST_ENTRIES => return Ok(None),
                None => gap.positions.push(position),
                Some(entry) if entry.is_void() => {}
                next => {
                    gap.next = next;
                    break;
                }
            }
        }
        let is_gap = listing.root() == log.root().number && gap.positions.first() == Some(&first);
        Ok(is_gap.then_some(gap))
    }

    /// The entries for the first positions of the gap; `None` if `backup` does not have what was lost.
    fn replacements(&self, log: &Log, backup: &Store) -> Result<Option<Vec<Entry>>> {
        let (incarnation, end) = match (&self.next, log.incarnation()) {
            (Some(Entry::Transact(next)), _) => (next.incarnation, Some(next.start)),
            (None, Some(incarnation)) => (incarnation, None),
            _ => return Ok(None),
        };
        let Some((db, lineage)) = backup.open_remaining(incarnation)? else { return Ok(None) };
        // A backup ends where an entry does, so if it has a part of the last entry, it has all of it.
        let end = end.unwrap_or(Position { t: db.basis(), lineage });
        let mut entries = Vec::new();
        let start = match log.head() {
            Some(head) => Position { t: head.db.basis(), lineage: head.lineage },
            None => {
                entries.push(Entry::Create(incarnation, db.options(), Some(log.files().name().to_owned())));
                Position { t: T(0), lineage: Lineage::default() }
            }
        };
        let bodies = match start.t < end.t.min(db.basis()) {
            true => db.log(T(start.t.0 + 1), T(end.t.0 + 1), usize::MAX)?,
            false => Vec::new(),
        };
        let bodies: Vec<Bytes> = bodies.iter().map(|body| body.encode().into()).collect();
        if start.after(&bodies) != end {
            return Ok(None);
        }
        if !bodies.is_empty() {
            entries.push(Entry::Transact(Batch { incarnation, start, is_tentative: false, bodies }));
        }
        // Nothing shows whether the backup has the contents of further entries at the end of the log.
        if self.next.is_some() && entries.len() < self.positions.len() {
            entries.resize(self.positions.len(), Entry::void(Some(end)));
        }
        Ok((1..=self.positions.len()).contains(&entries.len()).then_some(entries))
    }
}

fn replace(files: &LogFiles, file: &str, text: &str) -> Result<()> {
    let backend = files.backend();
    if backend.create_or_get(file, &Bytes::copy_from_slice(text.as_bytes()))? != text {
        backend.replace_text(file, text)?;
    }
    backend.sync(&files.entries_folder())
}

/// Copies the segments below `root` that are missing or corrupt here and intact in `backup`.
fn replace_segments(files: &LogFiles, root: Hash, backup: &Store) -> Result<()> {
    let (mut walk, mut sink) = (Walk::new([root]), files.backend().sink());
    while let Some((hash, height)) = walk.step(1).pop() {
        let stored = files.backend().read(&[hash]).pop().unwrap_or_else(|| Ok(Bytes::new()));
        let segment = match stored.and_then(|stored| Segment::decode(&hash, &stored)) {
            Err(error) if is_gone(&error) => match backup.stored_anywhere(&hash) {
                Ok(stored) => sink.put(hash, &stored).and_then(|()| Segment::decode(&hash, &stored))?,
                Err(error) if is_gone(&error) => continue,
                Err(error) => return Err(error),
            },
            segment => segment?,
        };
        walk.descend(&segment, height);
    }
    sink.flush()
}
