//! The number and the time of the finished reads of each database, whether or not it is still loaded.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use annals_peer::db::Incarnation;
use annals_wire::v1;

/// The maximum number of names, which include those of deleted databases.
const MAX_DATABASES: usize = 200_000;

/// The totals of one server.
#[derive(Default)]
pub(crate) struct Databases(Mutex<HashMap<Box<str>, Totals>>);

#[derive(Clone, Copy)]
struct Totals {
    /// A later database of the same name must not inherit them.
    incarnation: Incarnation,
    reads: u64,
    time: Duration,
}

impl Databases {
    /// Amortized O(1).
    pub(super) fn record(&self, database: &str, incarnation: Incarnation, time: Duration) {
        let mut all = self.lock();
        if let Some(totals) = all.get_mut(database).filter(|totals| totals.incarnation == incarnation) {
            *totals = Totals { incarnation, reads: totals.reads + 1, time: totals.time + time };
        } else {
            if all.len() >= MAX_DATABASES {
                let mut times: Vec<Duration> = all.values().map(|totals| totals.time).collect();
                let least = *times.select_nth_unstable(MAX_DATABASES / 10).1;
                all.retain(|_, totals| totals.time > least);
            }
            all.insert(database.into(), Totals { incarnation, reads: 1, time });
        }
    }

    /// The totals of the named database, or of all if the name is empty, each with the identity of its database.
    pub(crate) fn usage(&self, named: &str) -> Vec<(Incarnation, v1::DatabaseUsage)> {
        let describe = |name: &str, totals: &Totals| {
            let (name, queries, query_us) = (name.to_owned(), totals.reads, totals.time.as_micros() as u64);
            (totals.incarnation, v1::DatabaseUsage { name, queries, query_us, ..Default::default() })
        };
        let all = self.lock();
        match named {
            "" => all.iter().map(|(name, totals)| describe(name, totals)).collect(),
            name => all.get(name).map(|totals| describe(name, totals)).into_iter().collect(),
        }
    }

    pub(crate) fn remove(&self, selected: impl Fn(&str) -> bool) {
        self.lock().retain(|name, _| !selected(name));
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Box<str>, Totals>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
