//! Tables that are built once per run and shared by all of its threads.

use std::hash::Hash;
use std::sync::{Arc, Mutex, PoisonError};

use annals_edn::Error;
use rustc_hash::FxHashMap;

use crate::run::condition_join::SharedBuildSide;
use crate::run::intersection::adjacency::KeyedLists;
use crate::run::join::JoinTable;
use crate::run::lookup::strategy::SharedLookup;

/// The tables of one run.
#[derive(Default)]
pub(crate) struct SharedTables {
    /// the build sides of hash joins
    pub joins: BuiltOnce<JoinTable>,
    /// the build sides of joins by conditions
    pub conditions: BuiltOnce<SharedBuildSide>,
    /// the matches of full-text searches
    pub searches: BuiltOnce<JoinTable>,
    /// the progress and the tables of large lookups
    pub lookups: BuiltOnce<SharedLookup>,
    /// reference attributes that are intersected, by attribute and direction
    pub edges: BuiltOnce<KeyedLists, u64>,
}

/// Tables by step number; `None` if the step's table could not be built.
pub(crate) struct BuiltOnce<T, K = usize>(Mutex<FxHashMap<K, Option<Arc<T>>>>);

impl<T, K> Default for BuiltOnce<T, K> {
    fn default() -> Self {
        BuiltOnce(Mutex::default())
    }
}

impl<T, K: Eq + Hash> BuiltOnce<T, K> {
    /// The table of `step`. The first caller builds it under the lock, so `build` must not request another table.
    pub(crate) fn get(
        &self,
        step: K,
        build: impl FnOnce() -> Result<Option<T>, Error>,
    ) -> Result<Option<Arc<T>>, Error> {
        let mut built = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = built.get(&step) {
            return Ok(known.clone());
        }
        let table = build()?.map(Arc::new);
        built.insert(step, table.clone());
        Ok(table)
    }
}
