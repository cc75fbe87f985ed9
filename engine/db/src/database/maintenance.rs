//! Background maintenance of the structures that reads use: sorted runs, their columns, and folds.
//!
//! The engine has no threads of its own. By default, the reader that needs one of these structures builds it. An owner
//! of a timeline that wants short reads to stay short attaches a background thread that calls [`Db::maintain`].

use std::sync::Arc;

use super::Db;

impl Db {
    /// Attaches a maintainer to this timeline: a background thread that calls [`Db::maintain`] on the newest value
    /// after each call of `wake`. From then on, a reader sorts at most a few hundred events and builds no more than it
    /// reads. [`Db::apply`] and [`Db::adopt`], which keep the maintainer attached, sort any larger amount before they
    /// return.
    ///
    /// Readers and the writer call `wake`, so it must not block. It returns false once the maintainer has stopped,
    /// after which readers do the work again. Only the first call on a timeline has an effect.
    pub fn attach_maintainer(&self, wake: Arc<dyn Fn() -> bool + Send + Sync>) {
        let committed = self.sources.committed();
        committed.layer.sort(committed.end);
        committed.layer.maintainer.attach(wake);
    }

    /// The alternative to [`Db::attach_maintainer`] for a writer, which calls it before it evaluates each transaction.
    /// If it returns true, [`Db::maintain`] must be called on this value, preferably on another thread. Reads then do
    /// not merge or build anything large, and indexes that they never use are not sorted.
    #[must_use]
    pub fn poll_maintenance(&self) -> bool {
        self.sources.committed().layer.maintainer.poll()
    }

    /// Leaves the work to the readers of this value again, because the maintainer now serves another timeline.
    pub fn detach_maintainer(&self) {
        self.sources.committed().layer.maintainer.detach();
    }

    /// True if the maintainer is so far behind that [`Db::apply`] may block to merge runs itself.
    #[must_use]
    pub fn is_maintenance_behind(&self) -> bool {
        self.sources.committed().layer.has_many_runs()
    }

    /// Does the work that readers of this timeline would otherwise do: sorts new events, merges sorted runs, and builds
    /// the columns and folds that readers have requested. Blocks, and may read segments. It never affects results, and
    /// after [`Db::attach_maintainer`] no reader waits for it.
    pub fn maintain(&self) {
        let committed = self.sources.committed();
        committed.layer.maintain(committed.end);
        self.sources.build_requested_folds();
    }
}
