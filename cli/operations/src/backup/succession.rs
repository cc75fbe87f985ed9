//! Decides whether a source may write to a backup, and whether it may take over its copy of all databases.
//!
//! Both depend on descent. The incarnation of a restored database names its ancestor, and a cluster records the backup that
//! it has restored in full, so that it remains the successor whatever it deletes or changes afterwards.
//!
//! Descent alone cannot distinguish a database that was deleted after a restore from one that an interrupted restore
//! never reached. The record is in the cluster, because a mark in the location would need write access to it.

use std::collections::{BTreeMap, HashSet};

use annals_client::{Client, Code, Error};
use annals_db::Incarnation;
use annals_store::AncestorTag;
use annals_store::{Listed, Location};
use annals_wire::v1;
use annals_wire::v1::access_change::Change;

use super::inventory::{Inventory, Predecessor};
use super::manifest::{DatabaseState, Manifest};
use super::restore_rules::{is_source, missing_restrictions};

/// The first cluster version that records a restore.
const RESTORE_RECORD_VERSION: u32 = 6;

/// The relation of a source to an existing backup.
pub(super) struct Succession<'a> {
    location: &'a Location,
    manifest: &'a Manifest,
    stored: &'a [Listed],
    source: &'a Inventory,
    incarnations: HashSet<Incarnation>,
    descendants: HashSet<(AncestorTag, &'a str)>,
}

/// Records in a cluster that it has received all of the backup with `manifest`.
pub async fn record_restore(client: &Client, manifest: &Manifest) -> Result<(), Error> {
    let rules = client.list_access().await?;
    if rules.cluster_version < RESTORE_RECORD_VERSION || is_source(manifest, &rules) {
        return Ok(());
    }
    let identity = manifest.cluster.as_ref().and_then(|hex| u128::from_str_radix(hex, 16).ok());
    let cluster = identity.into_iter().flat_map(u128::to_be_bytes).collect();
    let backup = v1::RestoredBackup {
        cluster,
        as_of_ms: manifest.as_of_ms.unwrap_or(0),
        log_index: manifest.log_index.unwrap_or(0),
    };
    client.update_access(vec![Change::RecordRestore(backup)]).await.map(drop)
}

impl<'a> Succession<'a> {
    pub fn new(
        location: &'a Location,
        manifest: &'a Manifest,
        stored: &'a [Listed],
        source: &'a Inventory,
    ) -> Self {
        let databases = source.databases.iter();
        let incarnations = databases.clone().map(|it| it.incarnation).collect();
        let descendants = databases.map(|it| (AncestorTag::within(it.incarnation), it.record.name.as_str()));
        Succession { location, manifest, stored, source, incarnations, descendants: descendants.collect() }
    }

    /// Fails unless the backup is empty, is of this source, or has a current database that it was restored from.
    pub fn expect_related(&self) -> Result<(), Error> {
        let recorded = self.manifest.databases.values().map(|record| &record.cluster);
        let mut clusters = recorded.chain([&self.manifest.cluster]).flatten();
        let follows_owner = |it: &Predecessor| it.cluster.is_some() && it.cluster == self.manifest.cluster;
        let is_related = self.stored.is_empty()
            || clusters.any(|cluster| Some(cluster) == self.source.cluster.as_ref())
            || self.shares_database()
            || self.source.predecessors.iter().any(follows_owner)
            || self.inherited_by_name().into_values().any(|is_inherited| is_inherited);
        if is_related {
            return Ok(());
        }
        let message = format!("{} has the backup of another cluster or store", self.location);
        Err(Error::new(Code::Config, message).hint(
            "use a new location for each cluster; only one that was restored from a backup can continue it",
        ))
    }

    /// Fails if the source would take over the copy of all databases, and has not received all of them with their
    /// restrictions. A restore would then omit databases, or expose them.
    pub fn expect_successor(&self) -> Result<(), Error> {
        let (Some(cluster), Some(theirs)) = (&self.source.cluster, &self.source.rules) else { return Ok(()) };
        let is_owner = match &self.manifest.cluster {
            Some(owner) => owner == cluster || self.manifest.rules.contains_key(cluster),
            None => self.shares_database(),
        };
        if is_owner || self.source.predecessors.iter().any(|it| it.covers(self.manifest)) {
            return Ok(());
        }
        let absent = self.inherited_by_name().into_iter().find(|(_, is_inherited)| !is_inherited);
        let missing = match (absent, self.manifest.rules()) {
            (Some((name, _)), _) => format!("its database '{name}'"),
            (None, Some(ours)) if missing_restrictions(&ours.export, &theirs.export) > 0 => {
                "some of its access rules".to_owned()
            }
            _ => return Ok(()),
        };
        let message =
            format!("{} has the backup of another cluster, and this one is missing {missing}", self.location);
        Err(Error::new(Code::Config, message).hint(
            "if 'annals restore --all' was interrupted, run it again; otherwise back up to a new location",
        ))
    }

    fn shares_database(&self) -> bool {
        let recorded = self.manifest.records().map(|(incarnation, _)| incarnation);
        recorded.chain(self.stored.iter().map(|it| it.incarnation)).any(|id| self.incarnations.contains(&id))
    }

    /// For each name of a current database with data, whether the source has that database or one restored from it.
    fn inherited_by_name(&self) -> BTreeMap<&'a str, bool> {
        let mut current = Vec::new();
        for (incarnation, record) in self.manifest.current() {
            if record.t > 0 {
                current.push((incarnation, record.name.as_str()));
            }
        }
        for Listed { incarnation, name, .. } in self.stored {
            if self.manifest.state(*incarnation) == DatabaseState::Current {
                current.extend(name.as_deref().map(|name| (*incarnation, name)));
            }
        }
        let mut inherited = BTreeMap::new();
        for (id, name) in current {
            *inherited.entry(name).or_default() |=
                self.incarnations.contains(&id) || self.descendants.contains(&(AncestorTag::of(id), name));
        }
        inherited
    }
}
