//! What the source of a copy has at one time: its identity, its databases and its access rules.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::SystemTime;

use annals_client::{Code, Error};
use annals_db::segment::Hash;
use annals_db::{Db, Incarnation, T};
use annals_store::internal::is_self_contained;
use annals_store::{CachedPort, Caches, RemoteSegments, Store, open_root};
use annals_transactor::internal::StoppedMember;
use annals_wire::v1;

use super::cluster::Cluster;
use super::copy::{incarnation, root};
use super::history::instant_of;
use super::manifest::{DatabaseRecord, DatabaseState, Manifest, RecordedRules};
use crate::commands::access;

/// The state of a source.
pub(super) struct Inventory {
    /// The identity of its cluster. Servers of earlier releases report none.
    pub cluster: Option<String>,
    pub freshness: Freshness,
    pub databases: Vec<InventoryDatabase>,
    /// Whether the t of each database is its last one, and not only one that it has reached.
    pub has_last_t: bool,
    pub rules: Option<RecordedRules>,
    /// False if the source has data that is newer than `rules`.
    pub rules_are_current: bool,
}

/// What it means that a source does not have a database.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Freshness {
    /// It is deleted: the source has every change that has been acknowledged.
    Live,
    /// It is deleted if it is older than this time, in milliseconds since 1970.
    AsOf(i64),
    /// Nothing, because the source may never have had it.
    Partial,
}

/// A database of a source.
pub(super) struct InventoryDatabase {
    pub incarnation: Incarnation,
    pub record: DatabaseRecord,
    /// A root, if the source knows one without reading its store.
    pub root: Option<Hash>,
}

/// The identity of the cluster that has listed `rules`. A copy of its volumes has the same.
pub fn cluster_identity(rules: &v1::AccessRules) -> Option<String> {
    <[u8; 16]>::try_from(&rules.store_owner[..])
        .ok()
        .map(|owner| format!("{:032x}", u128::from_be_bytes(owner)))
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
        let (freshness, all) = match client.committed_databases().await? {
            Some(all) => (Freshness::Live, all),
            None => (Freshness::Partial, client.list_databases().await?),
        };
        let rules = match client.list_access().await {
            // The first release had no access rules.
            Err(error) if error.code() == Code::Unsupported => v1::AccessRules::default(),
            rules => rules?,
        };
        let mut inventory = Inventory::with_rules(rules, freshness);
        for info in &all {
            inventory.add(incarnation(info)?, &info.name, info.t, root(&info.root_hash).ok());
        }
        Ok(inventory)
    }

    /// The state of a member whose log was last written at `stopped_ms`.
    pub fn of_member(member: &StoppedMember, stopped_ms: i64) -> Inventory {
        let is_intact = member.log_damage.is_none();
        let freshness = if is_intact { Freshness::AsOf(stopped_ms) } else { Freshness::Partial };
        let mut inventory = Inventory::with_rules(member.rules.clone(), freshness);
        inventory.rules_are_current = is_intact;
        for database in &member.databases {
            let newest = database.roots.iter().max_by_key(|root| root.covers_t);
            inventory.add(
                database.incarnation,
                &database.name,
                database.t,
                newest.map(|root| Hash(root.hash)),
            );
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
            (listed.incarnation, DatabaseRecord { name, cluster: None, state: DatabaseState::Current, t: 0 })
        });
        let mut records: HashMap<Incarnation, DatabaseRecord> = stored.collect();
        records.extend(manifest.records().map(|(incarnation, record)| (incarnation, record.clone())));
        let databases = records.into_iter().map(|(incarnation, record)| InventoryDatabase {
            incarnation,
            record,
            root: None,
        });
        Ok(Inventory {
            freshness: manifest.as_of_ms.map_or(Freshness::Partial, Freshness::AsOf),
            databases: databases.collect(),
            has_last_t: false,
            rules: manifest.rules().cloned(),
            rules_are_current: manifest.rules_are_current,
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
            inventory.add(database.incarnation, &database.name, t.0, Some(newest.root));
        }
        Ok(inventory)
    }

    fn with_rules(rules: v1::AccessRules, freshness: Freshness) -> Inventory {
        let (cluster, rules) = (cluster_identity(&rules), Some(recorded(rules)));
        Inventory {
            cluster,
            freshness,
            databases: Vec::new(),
            has_last_t: true,
            rules,
            rules_are_current: true,
        }
    }

    fn add(&mut self, incarnation: Incarnation, name: &str, t: u64, root: Option<Hash>) {
        let record = DatabaseRecord {
            name: name.to_owned(),
            cluster: self.cluster.clone(),
            state: DatabaseState::Current,
            t,
        };
        self.databases.push(InventoryDatabase { incarnation, record, root });
    }

    /// The [origin] of each database that may have been restored, whose index `segments` has. Blocks.
    pub fn origins(&self, segments: Arc<RemoteSegments>) -> Result<Vec<i64>, Error> {
        let port = Arc::new(CachedPort::fetched(segments, &Caches::default())?);
        let mut origins = Vec::new();
        for InventoryDatabase { incarnation, root, .. } in &self.databases {
            if let Some(root) = root
                && !is_self_contained(*incarnation)
            {
                origins.extend(origin(
                    open_root(port.clone(), *incarnation, *root).map(|(base, _)| Db::open(base)),
                )?);
            }
        }
        Ok(origins)
    }
}

/// Two hosts can have stores at the same path, so the time at which the file `format` was written counts too.
fn standalone_identity(url: &str) -> String {
    let format = annals_store::directory(url).and_then(|dir| std::fs::metadata(dir.join("format")).ok());
    let written = format.and_then(|file| file.modified().ok()?.duration_since(SystemTime::UNIX_EPOCH).ok());
    let identity = format!("{} {}", url.trim_end_matches('/'), written.unwrap_or_default().as_nanos());
    Hash::of(identity.as_bytes()).to_hex()[..32].to_owned()
}

/// The [origin] of each database in `store`. Blocks.
pub(super) fn stored_origins(store: &Store) -> Result<Vec<i64>, Error> {
    let origins = store.overlap(&store.list()?, |database| {
        let Some(newest) = database.last() else { return Ok(None) };
        origin(store.open_root(database.incarnation, newest.root).map(|(base, _)| Db::open(base)))
    });
    origins.into_iter().filter_map(Result::transpose).collect()
}

/// The commit time of the first transaction, which a restored database shares with its original. `None` if it is lost.
fn origin(db: Result<Db, Error>) -> Result<Option<i64>, Error> {
    match db.and_then(|db| instant_of(&db, T(1))) {
        Err(error) if annals_db::layout::is_lost(&error) => Ok(None),
        origin => origin,
    }
}
