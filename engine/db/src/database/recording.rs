//! Recorded database values, which note every read in a read set ([`crate::reads`]).
//!
//! Each method of [`Db`] that returns facts records its question. Estimates are not recorded, because results do not
//! depend on them. Every value that is derived from a recorded one records into the same read set, unless its
//! recorder keeps the reads under a policy apart.

use std::sync::Arc;

use super::Db;
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::value::ValueRef;
use crate::reads::{Recorder, Region};
use crate::schema::bootstrap::attr;

impl Db {
    /// Returns this value with its reads going to `recorder`. Apply it before a restriction that reads the same value.
    #[must_use]
    pub fn recorded(&self, recorder: Arc<Recorder>) -> Db {
        Db { recorder: Some(recorder), ..self.clone() }
    }

    /// Returns this value as the predicates of a read policy read it; see [`Recorder::by_policy`].
    #[must_use]
    pub fn for_predicates(mut self) -> Db {
        if let Some([_, predicates]) =
            self.recorder.as_ref().and_then(|recorder| recorder.under_policy.clone())
        {
            self.recorder = Some(predicates);
        }
        self
    }

    /// Whether reads are recorded. A reader should then prefer looking up keys to scanning whole attributes.
    #[must_use]
    pub fn is_recorded(&self) -> bool {
        self.recorder.is_some()
    }

    /// Records that the result depends on the basis itself, so that every transaction may change it.
    pub fn record_basis(&self) {
        if let Some(recorder) = &self.recorder {
            recorder.region(Region::of(Some(attr::TX_INSTANT)));
        }
    }

    /// Records a read of the log before `end`. Only the part after the basis can change, unless a policy hides some.
    pub(super) fn record_log(&self, end: T) {
        if end.0 > self.basis().0 + 1 || self.is_restricted() {
            self.record_basis();
        }
    }

    #[inline]
    pub(super) fn record_entity(&self, e: EntityId, a: AttrId) {
        if let Some(recorder) = &self.recorder {
            recorder.entities(Some(a), &[e.0]);
        }
    }

    #[inline]
    pub(super) fn record_value(&self, a: AttrId, v: &ValueRef<'_>) {
        if let Some(recorder) = &self.recorder {
            recorder.values(a, [*v].into_iter());
        }
    }
}
