//! Prepared queries by their text, so that a query asked again is not parsed and checked again.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use annals_peer::query::{PreparedCell, Resources};

/// Texts kept; when more come, all are forgotten and the busy ones return by themselves.
const KEPT: usize = 1024;

/// A bounded cache of prepared queries.
#[derive(Default)]
pub struct Plans {
    by_text: Mutex<HashMap<String, Arc<PreparedCell>>>,
    /// what they are prepared to use
    pub(crate) resources: Option<Arc<Resources>>,
}

impl Plans {
    /// Of queries that share `resources`.
    #[must_use]
    pub fn using(resources: Resources) -> Plans {
        Plans { by_text: Mutex::default(), resources: Some(Arc::new(resources)) }
    }

    /// The queries of that text, each prepared for arguments of another shape.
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
