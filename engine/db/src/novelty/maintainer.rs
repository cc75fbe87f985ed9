//! The link from a layer to the background thread that merges its runs and builds its columns and folds.
//!
//! While a maintainer is attached, readers request that work instead of doing it. The thread belongs to the owner of
//! the timeline, which calls `Db::maintain` when it is woken. An owner that is also the reader polls instead.
//!
//! The writer sorts the events of a large transaction itself, because a reader that arrives before the maintainer would
//! have to wait for that sort or repeat it. Sorting a few events costs no more than waking a thread, so readers do
//! that.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

/// Wakes a maintainer without blocking. Returns false if the maintainer has stopped.
pub(crate) type Wake = Arc<dyn Fn() -> bool + Send + Sync>;

/// The maintainer of one layer, if it has one.
#[derive(Default)]
pub(crate) struct Maintainer {
    wake: OnceLock<Wake>,
    /// the maintainer has stopped or moved to a newer generation; this is final
    detached: AtomicBool,
    polled: AtomicBool,
    /// there is work that has not started
    requested: AtomicBool,
    /// a poll has reported that work
    reported: AtomicBool,
}

impl Maintainer {
    pub(crate) fn is_attached(&self) -> bool {
        self.is_polled() || (self.wake.get().is_some() && !self.detached.load(Ordering::Relaxed))
    }

    pub(crate) fn is_polled(&self) -> bool {
        self.polled.load(Ordering::Relaxed)
    }

    /// True once for all requests until the work starts. Always false if there is a maintainer to wake.
    pub(crate) fn poll(&self) -> bool {
        self.polled.store(self.wake.get().is_none(), Ordering::Relaxed);
        self.requested.load(Ordering::SeqCst) && !self.reported.swap(true, Ordering::SeqCst)
    }

    pub(crate) fn start_work(&self) {
        self.requested.store(false, Ordering::SeqCst);
        self.reported.store(false, Ordering::SeqCst);
    }

    /// Attaches a maintainer, unless the layer has had one.
    pub(crate) fn attach(&self, wake: Wake) {
        self.wake.get_or_init(|| wake);
    }

    /// Moves the maintainer to the layer of the next generation.
    pub(crate) fn move_to(&self, next: &Maintainer) {
        if let Some(wake) = self.wake.get() {
            next.attach(wake.clone());
        }
        self.detach();
    }

    /// Leaves the work to readers from now on.
    pub(crate) fn detach(&self) {
        self.detached.store(true, Ordering::Relaxed);
    }

    /// Signals that there is work to do.
    pub(crate) fn wake(&self) {
        if self.is_polled() {
            self.requested.store(true, Ordering::SeqCst);
        } else if self.wake.get().is_some_and(|wake| !wake()) {
            self.detach();
        }
    }
}

impl fmt::Debug for Maintainer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Maintainer").field("attached", &self.is_attached()).finish()
    }
}
