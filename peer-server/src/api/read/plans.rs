//! A cache of prepared queries, keyed by their text, so that a repeated query is not parsed and validated again.
//!
//! Prepared queries hold no facts, so all callers share them.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use annals_peer::query::policy::Policies;
use annals_peer::query::{PreparedCell, Resources};

/// The maximum number of cached texts. A full cache is cleared, and frequent queries soon fill it again.
const KEPT: usize = 1024;

/// A bounded cache of prepared queries.
#[derive(Default)]
pub struct Plans {
    by_text: Mutex<HashMap<String, Arc<PreparedCell>>>,
    /// The compiled predicates of policies.
    pub(crate) policies: Policies,
    /// The threads and spill space that the queries share.
    pub(crate) resources: Option<Arc<Resources>>,
}

impl Plans {
    /// Creates a cache for queries that share `resources`.
    #[must_use]
    pub fn using(resources: Resources) -> Plans {
        Plans { resources: Some(Arc::new(resources)), ..Plans::default() }
    }

    /// The prepared queries for `text`, one for each shape of arguments.
    #[must_use]
    pub fn of(&self, text: &str) -> Arc<PreparedCell> {
        let mut plans = self.by_text.lock().expect("no holder panics");
        if let Some(known) = plans.get(text) {
            return known.clone();
        }
        if plans.len() >= KEPT {
            plans.clear();
        }
        plans.entry(text.to_string()).or_default().clone()
    }
}
