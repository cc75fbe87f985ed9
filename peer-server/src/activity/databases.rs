//! The number and the time of the finished reads of each database, whether or not it is still loaded.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use annals_wire::v1;

use crate::config::MAX_NAME_BYTES;

/// The maximum number of names, which include those of deleted databases.
const MAX_DATABASES: usize = 200_000;

/// The totals of one server.
#[derive(Default)]
pub(crate) struct Databases(Mutex<HashMap<Box<str>, Totals>>);

#[derive(Clone, Copy, Default)]
struct Totals {
    reads: u64,
    time: Duration,
}

impl Databases {
    /// Amortized O(1).
    pub(super) fn record(&self, database: &str, time: Duration) {
        let mut all = self.lock();
        if let Some(totals) = all.get_mut(database) {
            *totals = Totals { reads: totals.reads + 1, time: totals.time + time };
        } else if (1..=MAX_NAME_BYTES).contains(&database.len()) {
            if all.len() >= MAX_DATABASES {
                let mut times: Vec<Duration> = all.values().map(|totals| totals.time).collect();
                let least = *times.select_nth_unstable(MAX_DATABASES / 10).1;
                all.retain(|_, totals| totals.time > least);
            }
            all.insert(database.into(), Totals { reads: 1, time });
        }
    }

    /// The totals of the named database, or of all if the name is empty.
    pub(crate) fn usage(&self, named: &str) -> Vec<v1::DatabaseUsage> {
        let describe = |name: &str, totals: &Totals| v1::DatabaseUsage {
            name: name.to_owned(),
            queries: totals.reads,
            query_us: totals.time.as_micros() as u64,
            ..Default::default()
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
