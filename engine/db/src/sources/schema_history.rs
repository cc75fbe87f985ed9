//! The attribute definitions of a database value, currently and at every earlier t of its timeline.

use std::sync::{Arc, OnceLock};

use rustc_hash::FxHashSet;

use crate::datoms::id::{AttrId, T};
use crate::schema::{Schema, bootstrap};
use crate::segment::Base;

/// Schema at the basis, and its history. Shared by all values between two changes of the schema.
#[derive(Clone, Debug)]
pub(crate) struct SchemaHistory {
    pub(crate) schema: Arc<Schema>,
    /// the attributes whose every event is in the AVET runs (and AVET trees) of this value
    pub(crate) avet: Arc<FxHashSet<AttrId>>,
    /// oldest first; the last one is the present
    versions: SchemaVersions,
    /// the last t at which an existing attribute became unique or changed its cardinality; computed on demand
    pub(crate) constrained: OnceLock<T>,
    /// the attributes that have ever had `:db/noHistory`; computed on demand
    pub(crate) forgetful: OnceLock<Arc<FxHashSet<AttrId>>>,
    /// for each of the schema's composites: whether it is complete; computed on demand
    pub(crate) complete: Arc<[OnceLock<bool>]>,
}

/// Values on one timeline share their common versions.
type SchemaVersions = rpds::VectorSync<SchemaVersion>;

#[derive(Clone, Debug)]
struct SchemaVersion {
    since: T,
    schema: Arc<Schema>,
    avet: Arc<FxHashSet<AttrId>>,
}

impl SchemaHistory {
    pub(crate) fn bootstrap() -> SchemaHistory {
        let schema = Schema::bootstrap();
        let kept = schema.attributes().filter(|attribute| attribute.kept_in_avet());
        // Client ids are in the transaction table, which is not sorted by them.
        let avet = kept.map(|attribute| attribute.id).filter(|&a| a != bootstrap::attr::TX_ID);
        SchemaHistory::default_at(T(0), schema.clone(), Arc::new(avet.collect()))
    }

    fn default_at(since: T, schema: Arc<Schema>, avet: Arc<FxHashSet<AttrId>>) -> SchemaHistory {
        let version = SchemaVersion { since, schema: schema.clone(), avet: avet.clone() };
        SchemaHistory::new(schema, avet, SchemaVersions::new_sync().push_back(version))
    }

    fn new(schema: Arc<Schema>, avet: Arc<FxHashSet<AttrId>>, versions: SchemaVersions) -> SchemaHistory {
        let complete = schema.composites().iter().map(|_| OnceLock::new()).collect();
        SchemaHistory {
            schema,
            avet,
            versions,
            constrained: OnceLock::new(),
            forgetful: OnceLock::new(),
            complete,
        }
    }

    /// The t at which the current version began.
    pub(crate) fn last_change(&self) -> T {
        self.versions.last().map_or(T(0), |version| version.since)
    }

    /// The history after the schema became `schema` at `t`. An attribute that enters AVET is complete there only if it
    /// `never_had_datoms`. One that leaves AVET and returns is no longer complete.
    pub(crate) fn changed(
        &self,
        t: T,
        schema: Schema,
        never_had_datoms: impl Fn(AttrId) -> bool,
    ) -> SchemaHistory {
        let avet = if schema.has_attributes_of(&self.schema) {
            self.avet.clone()
        } else {
            let kept = schema.attributes().filter(|attribute| attribute.kept_in_avet());
            let whole =
                |a: &AttrId| self.avet.contains(a) || (*a != bootstrap::attr::TX_ID && never_had_datoms(*a));
            Arc::new(kept.map(|attribute| attribute.id).filter(whole).collect())
        };
        let schema = Arc::new(schema);
        let version = SchemaVersion { since: t, schema: schema.clone(), avet: avet.clone() };
        SchemaHistory::new(schema, avet, self.versions.push_back(version))
    }

    /// This history with a different schema at the basis.
    pub(crate) fn with_schema(&self, schema: Schema) -> SchemaHistory {
        SchemaHistory { schema: Arc::new(schema), ..self.clone() }
    }

    /// The schema of a root, at its t.
    pub(crate) fn of_base(base: &Base) -> SchemaHistory {
        SchemaHistory::default_at(base.t(), base.schema.clone(), base.avet.clone())
    }

    /// This history on another root. Up to the root's t, the AVET attributes are those that the root lists; later
    /// versions add those that entered since, provided that they never left.
    pub(crate) fn rebased(&self, base: &Base) -> SchemaHistory {
        let mut versions: Vec<SchemaVersion> = Vec::with_capacity(self.versions.len() + 1);
        let n = self.count_to(base.t());
        let (old, new) = (self.versions.iter().take(n), self.versions.iter().skip(n));
        versions.extend(old.map(|version| SchemaVersion { avet: base.avet.clone(), ..version.clone() }));
        // The root's copy of the schema replaces this one, because other databases may share it.
        let since = versions.pop().map_or(base.t(), |version| version.since);
        versions.push(SchemaVersion { since, schema: base.schema.clone(), avet: base.avet.clone() });
        for version in new {
            let last = versions.last().expect("a version was pushed");
            let was_kept = |a| last.schema.attribute(a).is_some_and(|attribute| attribute.kept_in_avet());
            let whole = |a: &AttrId| last.avet.contains(a) || (version.avet.contains(a) && !was_kept(*a));
            let kept = version.schema.attributes().filter(|attribute| attribute.kept_in_avet());
            let avet = kept.map(|attribute| attribute.id).filter(whole).collect();
            versions.push(SchemaVersion { avet: Arc::new(avet), ..version.clone() });
        }
        let last = versions.last().expect("a version was pushed").clone();
        SchemaHistory::new(last.schema, last.avet, versions.into_iter().collect())
    }

    /// A history of one schema that was rebuilt for an old t.
    pub(crate) fn rebuilt(t: T, schema: Arc<Schema>, avet: Arc<FxHashSet<AttrId>>) -> SchemaHistory {
        SchemaHistory::default_at(t, schema, avet)
    }

    /// Schema and AVET at `t`; `None` before the oldest version kept.
    pub(crate) fn version_at(&self, t: T) -> Option<(&Schema, &FxHashSet<AttrId>)> {
        let version = self.versions.get(self.count_to(t).checked_sub(1)?)?;
        Some((&*version.schema, &*version.avet))
    }

    /// The history as of `t`; `None` before the oldest version kept.
    pub(crate) fn at(&self, t: T) -> Option<SchemaHistory> {
        let n = self.count_to(t);
        let version = self.versions.get(n.checked_sub(1)?)?;
        let versions = self.versions.iter().take(n).cloned().collect();
        let mut history = SchemaHistory::new(version.schema.clone(), version.avet.clone(), versions);
        if n == self.versions.len() {
            history.complete = self.complete.clone();
        }
        Some(history)
    }

    /// How many versions began at `t` or before. O(log versions).
    fn count_to(&self, t: T) -> usize {
        let (mut low, mut high) = (0, self.versions.len());
        while low < high {
            let middle = low.midpoint(high);
            match self.versions.get(middle) {
                Some(version) if version.since <= t => low = middle + 1,
                _ => high = middle,
            }
        }
        low
    }
}
