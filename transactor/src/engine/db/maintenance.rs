//! The thread that merges sorted novelty and builds columns for the evaluators, so that no commit waits for that.
//!
//! It starts with the first request and ends with the engine. Its work never affects results.

use std::sync::OnceLock;
use std::sync::mpsc::{SyncSender, sync_channel};

use annals_db::Db;

/// The maximum number of waiting databases. Beyond it, or without a thread, the evaluator does the work.
const MAX_QUEUED: usize = 256;

#[derive(Default)]
pub(super) struct Maintenance(OnceLock<SyncSender<Db>>);

impl Maintenance {
    /// Starts the work that earlier evaluations have requested. `newest` is the value for the next one.
    pub(super) fn poll(&self, newest: &Db) {
        if newest.poll_maintenance() && self.0.get_or_init(start).try_send(newest.clone()).is_err() {
            newest.maintain();
        }
    }
}

fn start() -> SyncSender<Db> {
    let (sender, queue) = sync_channel::<Db>(MAX_QUEUED);
    let thread = std::thread::Builder::new().name("maintenance".to_owned());
    if let Err(error) = thread.spawn(move || queue.iter().for_each(|db| db.maintain())) {
        tracing::warn!(%error, "could not start the maintenance thread; commits will wait for its work");
    }
    sender
}
