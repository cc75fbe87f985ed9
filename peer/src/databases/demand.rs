//! The names that readers are waiting for. The feed loads those databases, and wakes only their own waiters.

use std::collections::{HashMap, HashSet};
use std::sync::{Mutex, MutexGuard};

use tokio::sync::{Notify, watch};

/// The waiters of a catalog. Its size is bounded by their number.
#[derive(Default)]
pub(crate) struct Demand {
    names: Mutex<Names>,
    has_new: Notify,
}

#[derive(Default)]
struct Names {
    /// The number of waiters for each name, and their signal.
    awaited: HashMap<String, (usize, watch::Sender<()>)>,
    /// The awaited names that the feed has not taken yet.
    new: HashSet<String>,
}

/// One reader's interest in a name. The database is not evicted while this exists.
pub(crate) struct Waiter<'a> {
    demand: &'a Demand,
    name: &'a str,
    signal: watch::Receiver<()>,
}

impl Demand {
    /// Asks the feed to load `name`, now or when it is created.
    pub(crate) fn request<'a>(&'a self, name: &'a str) -> Waiter<'a> {
        let mut names = self.lock();
        let (count, signal) = names.awaited.entry(name.to_owned()).or_default();
        *count += 1;
        let signal = signal.subscribe();
        names.new.insert(name.to_owned());
        self.has_new.notify_one();
        Waiter { demand: self, name, signal }
    }

    pub(crate) fn is_awaited(&self, name: &str) -> bool {
        self.lock().awaited.contains_key(name)
    }

    /// Waits until [`Demand::take_new`] may return a name.
    pub(crate) async fn changed(&self) {
        self.has_new.notified().await;
    }

    /// The names that have been requested since the last call.
    pub(crate) fn take_new(&self) -> HashSet<String> {
        std::mem::take(&mut self.lock().new)
    }

    /// Makes the waiters for `name` look it up again.
    pub(crate) fn wake(&self, name: &str) {
        if let Some((_, signal)) = self.lock().awaited.get(name) {
            signal.send_replace(());
        }
    }

    fn lock(&self) -> MutexGuard<'_, Names> {
        self.names.lock().expect("no holder panics")
    }
}

impl Waiter<'_> {
    /// Waits for the next [`Demand::wake`] of its name.
    pub(crate) async fn woken(&mut self) {
        self.signal.changed().await.expect("the signal outlives its waiters");
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut names = self.demand.lock();
        let Some((count, _)) = names.awaited.get_mut(self.name) else { return };
        *count -= 1;
        if *count == 0 {
            names.awaited.remove(self.name);
            names.new.remove(self.name);
        }
    }
}
