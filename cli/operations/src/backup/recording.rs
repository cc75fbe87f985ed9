//! Keeps the manifest of a backup current.
//!
//! The location is read before the source. Whatever a live source then does not have is deleted, and not newer. Any
//! other source marks a database as deleted only if its content proves that.

use std::collections::{HashMap, HashSet};

use annals_client::{Code, Error};
use annals_db::{Incarnation, T};
use annals_store::{Listed, Location, Store};

use super::inventory::{Freshness, Inventory, InventoryDatabase};
use super::manifest::{DatabaseRecord, DatabaseState, Manifest, parse_incarnation};
use super::source::Source;
use super::succession::Succession;
use super::{blocking, location};
use crate::clock::now_ms;

/// What a copy is about to add to a backup.
#[derive(Clone)]
pub(super) struct CopyPlan {
    /// Whether it is a copy of all databases.
    pub is_of_all: bool,
    /// The t that each database must reach.
    pub goals: HashMap<Incarnation, T>,
}

/// An existing backup, as it was before its source was read. All calls block.
pub(super) struct Recorder {
    location: Location,
    store: Store,
    manifest: Manifest,
    stored: Vec<Listed>,
}

impl CopyPlan {
    /// A copy of all databases, of which `goals` are due.
    pub fn all(goals: impl IntoIterator<Item = (Incarnation, T)>) -> CopyPlan {
        CopyPlan { is_of_all: true, goals: goals.into_iter().collect() }
    }

    /// A copy of one database up to `t`.
    pub fn one(incarnation: Incarnation, t: T) -> CopyPlan {
        CopyPlan { is_of_all: false, goals: HashMap::from([(incarnation, t)]) }
    }
}

impl Source {
    /// Records the state of this source and `plan` in the existing backup in `to`. Fails if that belongs to another cluster.
    pub(super) async fn record(&self, to: &Location, plan: CopyPlan) -> Result<(), Error> {
        let to = to.clone();
        let recorder = blocking(move || Recorder::open(&to)).await?;
        let inventory = match self.clone() {
            Source::Cluster(cluster) => Inventory::of_cluster(&cluster).await?,
            Source::Store(store) => blocking(move || Inventory::of_store(&store)).await?,
        };
        blocking(move || recorder.record(inventory, &plan)).await
    }
}

impl Recorder {
    pub fn open(location: &Location) -> Result<Recorder, Error> {
        let store = location::open_created(location)?;
        let (manifest, stored) = (Manifest::read(&store)?, store.databases()?);
        Ok(Recorder { location: location.clone(), store, manifest, stored })
    }

    /// Updates the manifest.
    pub fn record(self, mut inventory: Inventory, plan: &CopyPlan) -> Result<(), Error> {
        Succession::new(&self.location, &self.manifest, &self.stored, &inventory).expect_related()?;
        let mut manifest = self.manifest.clone();
        let is_of_earlier_release = manifest == Manifest::default() && !self.stored.is_empty();
        let is_bucket = annals_store::directory(&self.location.url()).is_none();
        manifest.may_be_served |= is_of_earlier_release && is_bucket;
        manifest.identify(&mut inventory);
        let is_newer = self.is_newer(&manifest, &inventory)?;
        if plan.is_of_all {
            Succession::new(&self.location, &manifest, &self.stored, &inventory).expect_successor()?;
        }
        manifest.add_databases(&inventory, plan, &self.stored, is_newer);
        manifest.mark_absent(&inventory, plan, &self.stored, is_newer);
        manifest.update_rules(&inventory, plan, is_newer);
        manifest.expect_private(&self.location)?;
        let as_of_ms = match inventory.freshness {
            Freshness::Live => Some(now_ms()),
            Freshness::AsOf(time) => Some(time),
            Freshness::Partial => None,
        };
        let is_first = manifest.as_of_ms.is_none();
        // A copy of one database refreshes the rules and the deletions of a copy of all.
        let is_dated = plan.is_of_all || (!is_first && inventory.cluster == manifest.cluster);
        if is_dated && is_newer && (is_first || manifest != self.manifest) {
            // The time of a member is only a lower bound.
            manifest.as_of_ms = as_of_ms.max(manifest.as_of_ms);
            manifest.log_index = inventory.log_index;
        }
        if manifest == self.manifest { Ok(()) } else { manifest.write(&self.store) }
    }

    /// Whether the source knows at least as much as `manifest`. Fails if a running cluster has lost changes of its rules.
    fn is_newer(&self, manifest: &Manifest, inventory: &Inventory) -> Result<bool, Error> {
        let recorded = inventory.cluster.as_ref().and_then(|cluster| manifest.rules.get(cluster));
        let has_older_rules =
            recorded.zip(inventory.rules.as_ref()).is_some_and(|(ours, its)| its.revision < ours.revision);
        let is_behind = |database: &InventoryDatabase| {
            manifest
                .databases
                .get(&database.incarnation.to_hex())
                .is_some_and(|ours| database.record.t < ours.t)
        };
        let is_behind = !inventory.is_copy && inventory.databases.iter().any(is_behind);
        match inventory.freshness {
            Freshness::Live if has_older_rules => {
                let message =
                    format!("the backup in {} has newer access rules than the cluster", self.location);
                Err(Error::new(Code::Diverged, message).hint(
                    "the cluster was rolled back: back it up to a new location, and keep this one for what was lost",
                ))
            }
            // The copy of that database reports the rollback.
            Freshness::Live => Ok(!is_behind),
            Freshness::AsOf(time) => {
                let log_index = inventory.log_index.filter(|_| inventory.cluster == manifest.cluster);
                Ok(!has_older_rules && !is_behind && manifest.is_reached_by(time, log_index))
            }
            Freshness::Partial => Ok(false),
        }
    }
}

impl Inventory {
    /// Whether the cluster has deleted its database `id`, which this state does not have. That `is_complete` if it is live.
    fn has_deleted(&self, id: Incarnation, record: &DatabaseRecord, is_complete: bool) -> bool {
        let is_successor = |other: &InventoryDatabase| {
            other.record.name == record.name
                && other.record.cluster == record.cluster
                && other.incarnation.created() > id.created()
        };
        match self.log_index.zip(record.created_by) {
            Some((reached, created_by)) if !self.is_copy && !self.uncommitted_deletions.contains(&id) => {
                created_by <= reached && (is_complete || self.freshness != Freshness::Live)
            }
            _ => is_complete || self.databases.iter().any(is_successor),
        }
    }
}

impl Manifest {
    /// Gives the source and its records the same identity. A database that both have shows that they are one cluster,
    /// although its servers may have reported no identity, or a standalone store may have moved.
    fn identify(&mut self, inventory: &mut Inventory) {
        let reported = inventory.cluster.clone();
        let own = || inventory.databases.iter().filter(|database| database.record.cluster == reported);
        let recorded =
            own().find_map(|database| self.databases.get(&database.incarnation.to_hex())?.cluster.clone());
        match (&reported, recorded) {
            (Some(new), Some(old)) if *new != old => self.rename_cluster(&old, new),
            // Only a cluster has rules without an identity. Nothing shows that the databases of a store belong together.
            (None, recorded) if inventory.rules.is_some() => {
                let first = own().map(|database| database.incarnation).min().unwrap_or(Incarnation(0));
                inventory.cluster = Some(recorded.unwrap_or_else(|| first.to_hex()));
                for database in &mut inventory.databases {
                    database.record.cluster.clone_from(&inventory.cluster);
                }
            }
            _ => {}
        }
    }

    fn rename_cluster(&mut self, old: &str, new: &str) {
        let recorded = self.databases.values_mut().map(|record| &mut record.cluster);
        for cluster in recorded.chain([&mut self.cluster]).flatten().filter(|cluster| *cluster == old) {
            new.clone_into(cluster);
        }
        if let Some(rules) = self.rules.remove(old) {
            self.rules.insert(new.to_owned(), rules);
        }
    }

    /// Records the databases of the source that the backup has or is about to get.
    fn add_databases(&mut self, inventory: &Inventory, plan: &CopyPlan, stored: &[Listed], is_newer: bool) {
        let stored: HashSet<Incarnation> = stored.iter().map(|listed| listed.incarnation).collect();
        let is_live = inventory.freshness == Freshness::Live;
        // The rules of a later cluster do not apply to the databases that only an older state of its predecessor has.
        let is_superseded = !is_live
            && !is_newer
            && self.as_of_ms.is_some()
            && inventory.cluster.is_some()
            && inventory.cluster != self.cluster;
        for InventoryDatabase { incarnation, record: theirs, .. } in &inventory.databases {
            let goal = plan.goals.get(incarnation);
            let is_copied = plan.is_of_all || goal.is_some();
            if !is_copied && !stored.contains(incarnation) {
                continue;
            }
            let state = if is_superseded { DatabaseState::Former } else { theirs.state };
            let new = DatabaseRecord { t: 0, state, ..theirs.clone() };
            let ours = self.databases.entry(incarnation.to_hex()).or_insert(new);
            ours.created_by = ours.created_by.or(theirs.created_by);
            ours.cluster = theirs.cluster.clone().or(ours.cluster.take());
            // A deletion is final, unless the cluster itself has the database.
            let is_final = ours.state == DatabaseState::Deleted && !is_live;
            if theirs.state == DatabaseState::Deleted || (is_copied && is_newer && !is_final) {
                ours.state = theirs.state;
            }
            ours.t = ours.t.max(goal.map_or(0, |t| t.0));
            // The copy of an unfinished backup is unfinished too.
            if is_copied && !is_live {
                ours.t = ours.t.max(theirs.t);
            }
        }
    }

    /// Records what has become of the databases that the source does not have, and forgets those that have no files.
    fn mark_absent(&mut self, inventory: &Inventory, plan: &CopyPlan, stored: &[Listed], is_newer: bool) {
        let present: HashSet<String> = inventory.databases.iter().map(|it| it.incarnation.to_hex()).collect();
        for Listed { incarnation, name, .. } in stored {
            let name = name.clone().unwrap_or_else(|| incarnation.to_hex());
            self.databases.entry(incarnation.to_hex()).or_insert(DatabaseRecord::unclaimed(name));
        }
        let is_complete = inventory.freshness == Freshness::Live && is_newer;
        let mut vacated: HashSet<String> = HashSet::new();
        for (id, record) in &mut self.databases {
            if present.contains(id) || record.state == DatabaseState::Deleted {
                continue;
            }
            let state = match &record.cluster {
                Some(_) if record.cluster == inventory.cluster => parse_incarnation(id)
                    .is_some_and(|id| inventory.has_deleted(id, record, is_complete))
                    .then_some(DatabaseState::Deleted),
                Some(_) => (plan.is_of_all && is_newer).then_some(DatabaseState::Former),
                // It may be a database of this cluster that the source has not received yet.
                None => (plan.is_of_all && is_complete).then_some(DatabaseState::Former),
            };
            if state == Some(DatabaseState::Deleted) && record.state == DatabaseState::Current {
                vacated.insert(record.name.clone());
            }
            record.state = state.unwrap_or(record.state);
        }
        let stored: HashSet<String> = stored.iter().map(|listed| listed.incarnation.to_hex()).collect();
        self.databases.retain(|id, record| {
            record.state == DatabaseState::Current || stored.contains(id) || present.contains(id)
        });
        if self.as_of_ms.is_some() {
            self.add_successors(inventory, &vacated);
        }
    }

    /// Records the databases that have taken the `vacated` names, so that a copy of all databases is unfinished without
    /// them. Their predecessors cannot be restored in their place, because the rules now apply to other data.
    fn add_successors(&mut self, inventory: &Inventory, vacated: &HashSet<String>) {
        for InventoryDatabase { incarnation, record, .. } in &inventory.databases {
            if record.state == DatabaseState::Current && vacated.contains(&record.name) {
                let due = DatabaseRecord { t: record.t.min(1), ..record.clone() };
                self.databases.entry(incarnation.to_hex()).or_insert(due);
            }
        }
    }

    /// Takes the rules of the source with a copy of all databases. A copy of one only refreshes those that are there.
    fn update_rules(&mut self, inventory: &Inventory, plan: &CopyPlan, is_newer: bool) {
        let has_owner = self.as_of_ms.is_some() || self.rules().is_some();
        if inventory.cluster.is_some() && (!has_owner || (plan.is_of_all && is_newer)) {
            self.cluster.clone_from(&inventory.cluster);
        }
        let (Some(cluster), Some(theirs)) = (&inventory.cluster, &inventory.rules) else {
            self.rules_are_current = false;
            return;
        };
        let takes_rules = match self.rules.get(cluster) {
            Some(ours) => {
                is_newer || (theirs.revision > ours.revision && inventory.freshness != Freshness::Live)
            }
            None => plan.is_of_all,
        };
        if takes_rules {
            self.rules.insert(cluster.clone(), theirs.clone());
        }
        // A cluster that was rolled back may since have changed its rules in another way.
        let has_diverged = inventory.freshness == Freshness::Live && self.rules.get(cluster) != Some(theirs);
        let is_current = self.cluster == inventory.cluster && inventory.rules_are_current && !has_diverged;
        self.rules_are_current = is_current && (takes_rules || self.rules_are_current);
    }
}
