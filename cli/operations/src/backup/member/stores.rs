//! Finds the stores that have the segments of a stopped member.
//!
//! The directory may have been copied to another host or path, and the member may have been moving between stores. All
//! likely stores are therefore read. Segments are named by their hashes, so a wrong store supplies nothing.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::path::Path;
use std::sync::Arc;

use annals_client::Error;
use annals_db::layout::StoreReader;
use annals_db::segment::Hash;
use annals_db::{Incarnation, T};
use annals_store::{Kept, Location, RemoteSegments, Store, url_of};
use annals_transactor::StoppedMember;

use crate::backup::location;

/// The stores of a member, which are only read.
#[derive(Default)]
pub struct MemberStores {
    stores: Vec<Store>,
    /// The databases that have a root in any of them. A shared store may be ahead of the member.
    databases: HashMap<Incarnation, Vec<Kept>>,
    /// The shared store that the member has recorded, if it is missing or unreadable.
    absent: Option<Location>,
    /// Whether a store has a conflict, so that some of its roots may be those of a copy of the cluster.
    pub has_conflict: bool,
    /// Why stores could not be read.
    pub failures: Vec<Error>,
}

impl MemberStores {
    /// Opens the member's own store in `dir`, and its shared store: `shared`, or else the recorded one.
    pub fn open(
        dir: &Path,
        member: &StoppedMember,
        shared: Option<&Location>,
    ) -> Result<MemberStores, Error> {
        let mut found = MemberStores::default();
        found.try_add(&url_of(&dir.join("store")));
        if let Some(shared) = shared {
            found.add(location::open_store(&shared.url())?)?;
            return Ok(found);
        }
        let is_found = member.shared_store.as_ref().is_some_and(|url| found.try_add(url));
        if !is_found {
            found.absent = member.shared_store.as_ref().and_then(|url| Location::parse(url).ok());
            // `annals dev` keeps its store next to the data directories, and earlier releases recorded none.
            if member.shared_store.is_some() || found.stores.is_empty() {
                found.try_add(&url_of(&dir.with_file_name("store")));
            }
        }
        Ok(found)
    }

    /// The names of the databases that only the stores have.
    pub fn unknown_to(&self, member: &StoppedMember) -> BTreeSet<&str> {
        let known: HashSet<_> = member.databases.iter().map(|database| database.incarnation).collect();
        let unknown = self.databases.values().flatten().filter(|kept| !known.contains(&kept.incarnation));
        unknown.map(|kept| kept.name.as_str()).collect()
    }

    /// The readable roots of a database, each with its t.
    pub(super) fn roots(&self, incarnation: Incarnation) -> impl Iterator<Item = (T, Hash)> {
        let roots = self.databases.get(&incarnation).into_iter().flatten().flat_map(|kept| &kept.roots);
        roots.map(|point| (point.t, point.root))
    }

    /// Fetches each segment from the first store that has it, beginning with `first`.
    pub(super) fn segments(&self, first: Option<&Store>) -> Arc<RemoteSegments> {
        let stores: Vec<Store> = first.into_iter().chain(&self.stores).cloned().collect();
        Arc::new(move |names| {
            let (mut wanted, mut found, mut failure) = (names.to_vec(), Vec::new(), None);
            for store in &stores {
                match store.lend(&wanted) {
                    Ok(some) => found.extend(some),
                    Err(error) => failure = failure.or(Some(error)),
                }
                wanted.retain(|name| found.iter().all(|(other, _)| other != name));
                if wanted.is_empty() {
                    return Ok(found);
                }
            }
            failure.map_or(Ok(found), Err)
        })
    }

    /// What to do about a segment that no store has.
    pub(super) fn hint(&self) -> String {
        let option = "--shared-store LOCATION";
        match &self.absent {
            Some(store) => {
                format!("the member used the store {store}; mount it, or specify it with {option}")
            }
            None => format!("if another store or a backup has the index, specify it with {option}"),
        }
    }

    /// Adds the store at `url`, and returns whether it exists and is readable.
    fn try_add(&mut self, url: &str) -> bool {
        let added = Store::open(url).and_then(|store| match store.is_there()? {
            true => self.add(store).map(|()| true),
            false => Ok(false),
        });
        added.map_err(|error| self.failures.push(error)).unwrap_or(false)
    }

    fn add(&mut self, store: Store) -> Result<(), Error> {
        self.has_conflict |= store.file_names("owners")?.iter().any(|name| name.ends_with("/conflict"));
        for database in store.list()? {
            self.databases.entry(database.incarnation).or_default().push(database);
        }
        self.stores.push(store);
        Ok(())
    }
}
