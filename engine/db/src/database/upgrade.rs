//! The upgrade that a database value follows.

use std::sync::Arc;

use super::Db;
use crate::datoms::upgrade::Upgrade;
use crate::sources::IndexedState;

impl Db {
    /// Makes this value, and all that are derived from it, follow `upgrade`.
    #[must_use]
    pub fn following(mut self, upgrade: &Upgrade) -> Db {
        let indexed = &*self.sources.indexed;
        let (base, retracted) = (indexed.base.clone(), indexed.retracted.clone());
        self.sources.indexed =
            Arc::new(IndexedState { base, retracted, upgrade: upgrade.clone(), ..*indexed });
        self
    }

    /// The upgrade that it follows.
    #[must_use]
    pub fn upgrade(&self) -> &Upgrade {
        &self.sources.indexed.upgrade
    }

    /// Whether the bodies that 0.3.0 has installed keep its rules. They do in a replica, which does not know the version
    /// of its cluster, and whose transactions the server evaluates again.
    #[must_use]
    pub fn keeps_former_rules(&self) -> bool {
        self.upgrade().is_pending() || self.is_replica()
    }
}
