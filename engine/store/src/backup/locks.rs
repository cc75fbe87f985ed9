//! Locks between processes that copy to a backup and processes that prune it.
//!
//! A copy relies on existing segments, and a prune removes segments that no root refers to yet, so they must not
//! overlap. Each writes its lock before looking for others, so if two start together at least one sees the other. A
//! copy waits for a prune; a prune fails.
//!
//! ```text
//! busy/copy-<16 hex>, busy/prune-<16 hex>    the time of the last renewal, in milliseconds
//! busy/cut-off                               a prune has begun to delete and has not finished
//! spare                                      reserved space for the lock of a prune on a full disk
//! ```
//! A process renews its lock while it runs, and any process removes an expired one. If the owner was only suspended or
//! disconnected and finds its lock gone, a prune stops and a copy starts again. The lock of a prune that was killed on
//! the same host expires at once; see [`presence`].

mod presence;

use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, SystemTime};

use annals_db::layout::LOST;
use annals_db::segment::Hash;
use annals_edn::{Code, Error};

use crate::Result;
use crate::collect::Collected;
use crate::owned;
use crate::store::Store;
use presence::Presence;

const FOLDER: &str = "busy";
const COPY: &str = "busy/copy";
const PRUNE: &str = "busy/prune";
/// While this marker exists, an inner node may refer to missing segments.
const CUT_OFF: &str = "busy/cut-off";
const SPARE: &str = "spare";
/// A few reserved blocks: enough for the lock directory and one lock file.
const SPARE_BYTES: usize = 16 << 10;

const RENEWED_EVERY: Duration = Duration::from_secs(60);
/// A lock that has not been renewed for this long has expired. By then, a holder that only lost its connection to the
/// bucket has also abandoned its last request.
const DEAD_AFTER: Duration = Duration::from_secs(600);
/// The interval between checks for a running prune.
const PAUSE: Duration = Duration::from_millis(500);

impl Store {
    /// Copies all segments of `root` into this store, which other processes may prune, and then calls `name` to record
    /// the root. `name` is called again if the lock of this process expired in the meantime. Waits for any running
    /// prune.
    ///
    /// # Errors
    /// Errors from [`Store::fill`], from `name` and from the backend.
    pub fn bring(&self, root: Hash, name: impl FnMut() -> Result<()>) -> Result<()> {
        self.bring_all(&[root], false, name)
    }

    /// Like [`Store::bring`], but also checks that every segment that was copied earlier can still be read, and copies
    /// it again if it has been deleted or archived. In a bucket this takes one small request per segment.
    ///
    /// # Errors
    /// Errors from [`Store::bring`].
    pub fn bring_checked(&self, root: Hash, name: impl FnMut() -> Result<()>) -> Result<()> {
        self.bring_all(&[root], true, name)
    }

    /// Like [`Store::bring`] or, with `thorough`, [`Store::bring_checked`], for several roots under one lock.
    ///
    /// # Errors
    /// Errors from [`Store::bring`]. If any root cannot be copied, `name` is not called.
    pub fn bring_all(
        &self,
        roots: &[Hash],
        mut thorough: bool,
        mut name: impl FnMut() -> Result<()>,
    ) -> Result<()> {
        if !self.backend.is_afar() {
            self.backend.put_text(SPARE, &" ".repeat(SPARE_BYTES))?;
        }
        loop {
            let is_named = self.marked(self.mark(COPY, None)?, |mark| {
                thorough |= self.await_prunes()?;
                self.fill_all(roots, thorough)?;
                if !self.is_marked(mark)? {
                    return Ok(false);
                }
                name()?;
                self.is_marked(mark)
            })?;
            if is_named {
                return Ok(());
            }
            // Segments that the copy relied on may have been removed.
            thorough = true;
        }
    }

    /// Whether a prune is running, so that a copy has to wait.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn is_pruned(&self) -> Result<bool> {
        Ok(!self.at_work(&[PRUNE])?.is_empty())
    }

    /// Removes the segments that are not needed by the roots that `keep` selects, except those written within `quiet`.
    /// A dry run only counts them.
    ///
    /// # Errors
    /// `OVERLOADED` while another process copies or prunes; `CONFIG` for the store of a cluster; `DATA_LOSS` if files
    /// have been lost; errors from `keep` and [`Store::collect`].
    pub fn prune(
        &self,
        keep: impl FnOnce() -> Result<Vec<Hash>>,
        quiet: Duration,
        dry_run: bool,
    ) -> Result<Collected> {
        self.refuse_cluster()?;
        self.refuse_losses()?;
        self.refuse_foreign_listing()?;
        if dry_run {
            return self.sweep(&keep()?, &[], quiet, None);
        }
        // The lock of a killed prune can be recognized only while no other prune is running.
        self.is_pruned()?;
        let presence = self.presence().and_then(Presence::announce);
        let mark = match self.mark(PRUNE, presence.as_ref()) {
            Err(error) if error.code() == Code::DiskFull && self.has_spare()? => {
                self.backend.remove(vec![SPARE.to_owned()])?;
                self.mark(PRUNE, presence.as_ref())?
            }
            mark => mark?,
        };
        self.marked(mark, |mark| {
            if let Some(other) = self.at_work(&[COPY, PRUNE])?.iter().find(|other| *other != mark) {
                return Err(occupied(other));
            }
            let databases = self.databases()?;
            let go_on = || {
                self.backend.put_text(CUT_OFF, "")?;
                if self.is_marked(mark)? { Ok(()) } else { Err(taken_for_dead()) }
            };
            let collected = self.sweep(&keep()?, &databases, quiet, Some(&go_on))?;
            self.trim_tails()?;
            self.put_listing()?;
            self.remove_list(LOST)?;
            self.backend.remove(vec![CUT_OFF.to_owned()])?;
            Ok(collected)
        })
    }

    fn has_spare(&self) -> Result<bool> {
        Ok(self.backend.text(SPARE)? == Some(" ".repeat(SPARE_BYTES)))
    }

    /// Whether a prune has started removing files and has not finished.
    pub(crate) fn is_cut_off(&self) -> Result<bool> {
        self.is_marked(CUT_OFF)
    }

    /// Waits until no prune is running. True if one was interrupted.
    fn await_prunes(&self) -> Result<bool> {
        while self.is_pruned()? {
            thread::sleep(PAUSE);
        }
        self.is_cut_off()
    }

    /// The live locks of the given kinds. Removes expired locks, if this process may delete files.
    fn at_work(&self, kinds: &[&str]) -> Result<Vec<String>> {
        let mut living = Vec::new();
        let marks = self.backend.names(FOLDER)?.into_iter().map(|name| format!("{FOLDER}/{name}"));
        for mark in marks.filter(|mark| kinds.iter().any(|kind| owned::is_lock(mark, kind))) {
            let Some(renewed) = self.backend.text(&mark)? else { continue };
            // A dead holder's clock may have been ahead.
            let silent_ms = now_ms().abs_diff(renewed.parse().unwrap_or(0));
            // A bucket's truncated response for a recent time looks like a time long ago.
            let is_truncated = self.backend.is_afar() && now_ms().to_string().starts_with(&renewed);
            if (is_truncated || u128::from(silent_ms) < DEAD_AFTER.as_millis()) && !self.is_abandoned(&mark) {
                living.push(mark);
            } else {
                let _ = self.backend.remove(vec![mark]);
            }
        }
        Ok(living)
    }

    fn presence(&self) -> Option<Presence> {
        Presence::open(self.backend.local_directory()?)
    }

    /// Whether `mark` is the lock of a prune that is known to have ended.
    fn is_abandoned(&self, mark: &str) -> bool {
        self.presence()
            .is_some_and(|it| mark.starts_with(&format!("{PRUNE}-{:08x}", it.scope)) && it.is_vacant())
    }

    /// Creates a lock file and returns its name.
    fn mark(&self, kind: &str, presence: Option<&Presence>) -> Result<String> {
        let scope = presence.map_or_else(|| fastrand::u32(..), |presence| presence.scope);
        let mark = format!("{kind}-{scope:08x}{:08x}", fastrand::u32(..));
        self.backend.put_text(&mark, &now_ms().to_string()).map(|()| mark)
    }

    /// Runs `work` while renewing the lock `mark`, then removes the lock.
    fn marked<T>(&self, mark: String, work: impl FnOnce(&str) -> Result<T>) -> Result<T> {
        let (working, ended) = channel();
        let done = thread::scope(|scope| {
            let mark = mark.as_str();
            scope.spawn(move || self.renew(mark, &ended));
            let done = work(mark);
            drop(working);
            done
        });
        // A lock that cannot be removed expires later.
        let _ = self.backend.remove(vec![mark]);
        done
    }

    fn renew(&self, mark: &str, ended: &Receiver<()>) {
        while ended.recv_timeout(RENEWED_EVERY) == Err(RecvTimeoutError::Timeout) {
            // Do not recreate a lock that another process removed. A failed renewal is retried next time.
            if self.is_marked(mark).unwrap_or(false) {
                let _ = self.backend.replace_text(mark, &now_ms().to_string());
            }
        }
    }

    fn is_marked(&self, mark: &str) -> Result<bool> {
        Ok(self.backend.text(mark)?.is_some())
    }
}

fn now_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |now| now.as_millis() as u64)
}

fn occupied(mark: &str) -> Error {
    let work =
        if mark.starts_with(PRUNE) { "pruned by another process" } else { "written by another process" };
    Error::new(Code::Overloaded, format!("the backup is being {work}: {mark}"))
        .hint("try again later; the lock of a killed process expires after ten minutes")
}

fn taken_for_dead() -> Error {
    Error::new(Code::Overloaded, "the prune lock expired while the process was suspended or disconnected")
        .hint("run the prune again; no required data was removed")
}

#[cfg(test)]
mod tests;
