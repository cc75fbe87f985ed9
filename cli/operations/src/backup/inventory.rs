//! What the source of a copy has at one time: its identity, its databases and its access rules.

use std::collections::{HashMap, HashSet};
use std::time::SystemTime;

use annals_client::{Code, Error, ReadLevel};
use annals_db::Incarnation;
use annals_db::segment::Hash;
use annals_store::Store;
use annals_transactor::{LoggedDatabase, StoppedMember};
use annals_wire::v1;

use super::cluster::Cluster;
use super::copy::incarnation;
use super::manifest::{DatabaseRecord, DatabaseState, Manifest, RecordedRules};
use crate::access;

/// The state of a source.
pub(super) struct Inventory {
    /// The identity of its cluster. Servers of earlier releases report none.
    pub cluster: Option<String>,
    pub freshness: Freshness,
    pub databases: Vec<InventoryDatabase>,
    /// Whether it is itself a copy. That may never have had a database, and records only a t that each has reached.
    pub is_copy: bool,
    pub rules: Option<RecordedRules>,
    /// False if the source has data that is newer than `rules`.
    pub rules_are_current: bool,
    /// The index in its cluster's log up to which it has every committed change, if that is known.
    pub log_index: Option<u64>,
    /// The databases that it does not have because of a deletion that may not have committed.
    pub uncommitted_deletions: HashSet<Incarnation>,
    pub predecessors: Vec<Predecessor>,
}

/// How recent the state of a source is.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Freshness {
    /// It has every change that has been acknowledged.
    Live,
    /// It is at least as recent as this time, in milliseconds since 1970.
    AsOf(i64),
    /// Unknown.
    Partial,
}

/// A database of a source.
pub(super) struct InventoryDatabase {
    pub incarnation: Incarnation,
    pub record: DatabaseRecord,
}

/// The state of another cluster that a source has received in full.
pub(super) struct Predecessor {
    /// `None` if its backup has recorded no identity.
    pub cluster: Option<String>,
    pub as_of_ms: i64,
    pub log_index: Option<u64>,
}

impl Predecessor {
    /// The one that a cluster with `rules` has recorded.
    pub fn of(rules: &v1::AccessRules) -> Option<Predecessor> {
        let v1::RestoredBackup { cluster, as_of_ms, log_index } = rules.restored_from.as_ref()?;
        let log_index = (*log_index > 0).then_some(*log_index);
        Some(Predecessor { cluster: identity_of(cluster), as_of_ms: *as_of_ms, log_index })
    }

    /// Whether this is the state in the backup with `manifest`, or a later one.
    pub fn covers(&self, manifest: &Manifest) -> bool {
        let is_of_owner = manifest.cluster.is_none() || manifest.cluster == self.cluster;
        is_of_owner && manifest.is_reached_by(self.as_of_ms, self.log_index)
    }
}

/// The identity of the cluster that has listed `rules`. A copy of its volumes has the same.
pub fn cluster_identity(rules: &v1::AccessRules) -> Option<String> {
    identity_of(&rules.store_owner)
}

fn identity_of(owner: &[u8]) -> Option<String> {
    <[u8; 16]>::try_from(owner).ok().map(|owner| format!("{:032x}", u128::from_be_bytes(owner)))
}

/// The rules in the form in which a backup stores them.
pub fn recorded(rules: v1::AccessRules) -> RecordedRules {
    let (revision, cluster_version) = (rules.revision, rules.cluster_version);
    let export = serde_json::from_str(&access::to_json(rules)).expect("an export is JSON");
    RecordedRules { revision, cluster_version, export }
}

impl Inventory {
    /// Requests the state of a running cluster.
    pub async fn of_cluster(Cluster { client, .. }: &Cluster) -> Result<Inventory, Error> {
        let (freshness, all, log_index) = match client.committed_databases().await? {
            Some(all) => (Freshness::Live, all.databases, all.log_index),
            None => {
                (Freshness::Partial, client.with_read_level(ReadLevel::Session).list_databases().await?, 0)
            }
        };
        let rules = match client.list_access().await {
            // The first release had no access rules.
            Err(error) if error.code() == Code::Unsupported => v1::AccessRules::default(),
            rules => rules?,
        };
        let mut inventory = Inventory::with_rules(rules, freshness);
        inventory.log_index = (log_index > 0).then_some(log_index);
        for info in &all {
            inventory.add(incarnation(info)?, &info.name, info.t, inventory.log_index);
        }
        Ok(inventory)
    }

    /// The state of a stopped member. Its content dates it, because copying its files changes their times.
    pub fn of_member(member: &StoppedMember) -> Inventory {
        let is_intact = member.log_damage.is_none();
        let changed_ms = |it: &LoggedDatabase| it.last_instant.max(it.incarnation.created().unwrap_or(0));
        let as_of_ms = member.databases.iter().map(changed_ms).max().unwrap_or(0);
        let freshness = if is_intact { Freshness::AsOf(as_of_ms) } else { Freshness::Partial };
        let mut inventory = Inventory::with_rules(member.rules.clone(), freshness);
        inventory.rules_are_current = is_intact;
        inventory.log_index = Some(member.committed_index);
        inventory.uncommitted_deletions = member.uncommitted_deletions.keys().copied().collect();
        for database in &member.databases {
            inventory.add(database.incarnation, &database.name, database.t, Some(member.log_end.index));
        }
        inventory
    }

    /// Reads the state of a backup or a store. Blocks.
    pub fn of_store(store: &Store) -> Result<Inventory, Error> {
        if let Some(url) = store.standalone_url() {
            return Inventory::of_standalone(store, url);
        }
        let manifest = Manifest::read(store)?;
        let stored = store.databases()?.into_iter().map(|listed| {
            let name = listed.name.unwrap_or_else(|| listed.incarnation.to_hex());
            (listed.incarnation, DatabaseRecord::unclaimed(name))
        });
        let mut records: HashMap<Incarnation, DatabaseRecord> = stored.collect();
        records.extend(manifest.records().map(|(incarnation, record)| (incarnation, record.clone())));
        let databases =
            records.into_iter().map(|(incarnation, record)| InventoryDatabase { incarnation, record });
        // Only a successor could take over the source from the clusters whose rules it has.
        let as_of_ms = manifest.as_of_ms.unwrap_or(0);
        let predecessors = manifest.rules.keys().map(|cluster| Predecessor {
            cluster: Some(cluster.clone()),
            as_of_ms,
            log_index: None,
        });
        Ok(Inventory {
            freshness: manifest.as_of_ms.map_or(Freshness::Partial, Freshness::AsOf),
            databases: databases.collect(),
            is_copy: true,
            rules: manifest.rules().cloned(),
            rules_are_current: manifest.rules_are_current,
            log_index: manifest.log_index,
            uncommitted_deletions: HashSet::new(),
            predecessors: predecessors.collect(),
            cluster: manifest.cluster,
        })
    }

    /// A standalone store has no rules, and no identity other than its location and, in a directory, its age.
    fn of_standalone(store: &Store, url: &str) -> Result<Inventory, Error> {
        let all = store.list()?;
        // An unreadable log does not reveal which database it has.
        let is_intact = all.iter().all(|database| database.unreadable.is_empty());
        let freshness = if is_intact { Freshness::Live } else { Freshness::Partial };
        let mut inventory = Inventory::with_rules(v1::AccessRules::default(), freshness);
        inventory.cluster = Some(standalone_identity(url));
        for database in &all {
            let Some(newest) = database.last() else { continue };
            let t = store.last_t(database.incarnation, newest.t)?;
            inventory.add(database.incarnation, &database.name, t.0, None);
        }
        Ok(inventory)
    }

    fn with_rules(rules: v1::AccessRules, freshness: Freshness) -> Inventory {
        let predecessors = Vec::from_iter(Predecessor::of(&rules));
        let (cluster, rules) = (cluster_identity(&rules), Some(recorded(rules)));
        Inventory {
            cluster,
            freshness,
            databases: Vec::new(),
            is_copy: false,
            rules,
            rules_are_current: true,
            log_index: None,
            uncommitted_deletions: HashSet::new(),
            predecessors,
        }
    }

    fn add(&mut self, incarnation: Incarnation, name: &str, t: u64, created_by: Option<u64>) {
        let record = DatabaseRecord {
            name: name.to_owned(),
            cluster: self.cluster.clone(),
            state: DatabaseState::Current,
            t,
            created_by,
        };
        self.databases.push(InventoryDatabase { incarnation, record });
    }
}

/// Two hosts can have stores at the same path, so the time at which the file `format` was written counts too.
fn standalone_identity(url: &str) -> String {
    let format = annals_store::directory(url).and_then(|dir| std::fs::metadata(dir.join("format")).ok());
    let written = format.and_then(|file| file.modified().ok()?.duration_since(SystemTime::UNIX_EPOCH).ok());
    let identity = format!("{} {}", url.trim_end_matches('/'), written.unwrap_or_default().as_nanos());
    Hash::of(identity.as_bytes()).to_hex()[..32].to_owned()
}
