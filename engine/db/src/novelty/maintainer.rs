//! The link from a layer to the background thread that merges its runs and builds its columns and folds.
//!
//! While a maintainer is attached, readers request that work instead of doing it. The thread belongs to the owner of
//! the timeline, which calls `Db::maintain` when it is woken.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

/// Wakes a maintainer without blocking. Returns false if the maintainer has stopped.
pub(crate) type Wake = Arc<dyn Fn() -> bool + Send + Sync>;

/// The maintainer of one layer, if it has one.
#[derive(Default)]
pub(crate) struct Maintainer {
    attached: AtomicBool,
    /// the maintainer has stopped or moved to a newer generation; this is final
    detached: AtomicBool,
    /// not set for a maintainer that polls
    wake: OnceLock<Wake>,
}

impl Maintainer {
    pub(crate) fn is_attached(&self) -> bool {
        self.attached.load(Ordering::Relaxed) && !self.detached.load(Ordering::Relaxed)
    }

    /// Attaches a maintainer. The first `wake` stays in effect.
    pub(crate) fn attach(&self, wake: Option<Wake>) {
        if let Some(wake) = wake {
            self.wake.get_or_init(|| wake);
        }
        self.attached.store(true, Ordering::Relaxed);
    }

    /// Moves the maintainer to the layer of the next generation.
    pub(crate) fn move_to(&self, next: &Maintainer) {
        next.attach(self.wake.get().cloned());
        self.detached.store(true, Ordering::Relaxed);
    }

    /// Signals that there is work to do.
    pub(crate) fn wake(&self) {
        if self.wake.get().is_some_and(|wake| !wake()) {
            self.detached.store(true, Ordering::Relaxed);
        }
    }
}

impl fmt::Debug for Maintainer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Maintainer").field("attached", &self.is_attached()).finish()
    }
}
