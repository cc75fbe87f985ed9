//! Background maintenance of the structures that reads use: sorted runs, their columns, and folds.
//!
//! The engine has no threads of its own. By default, the reader that needs one of these structures builds it. An owner
//! of a timeline that wants short reads to stay short calls [`Db::maintain`] from a background thread.

use std::sync::Arc;

use super::Db;

impl Db {
    /// Does the work that readers of this timeline would otherwise do: sorts new events, merges sorted runs, and builds
    /// the columns and folds that readers have requested. Blocks, may read segments, and holds no lock that readers
    /// need. It never affects results.
    ///
    /// The first call attaches the caller as the timeline's maintainer, so it must keep calling this on the newest
    /// value. From then on, a reader sorts at most a few hundred events and builds nothing, and [`Db::apply`] and
    /// [`Db::adopt`] sort any larger amount before they return.
    pub fn maintain(&self) {
        let committed = self.sources.committed();
        committed.layer.maintain(committed.end);
        self.sources.build_requested_folds();
    }

    /// Attaches a maintainer that calls [`Db::maintain`] only after `wake` has been called, instead of polling. Readers
    /// and the writer call `wake`, so it must not block. It returns false once the maintainer has stopped, after which
    /// readers do the work again. The maintainer stays attached through [`Db::apply`] and [`Db::adopt`].
    pub fn attach_maintainer(&self, wake: Arc<dyn Fn() -> bool + Send + Sync>) {
        let committed = self.sources.committed();
        committed.layer.sort(committed.end);
        committed.layer.maintainer.attach(Some(wake));
    }
}
