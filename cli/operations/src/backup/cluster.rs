//! A cluster as the source of a copy: its databases, and the roots that cover them.

use std::path::PathBuf;

use annals_client::{Client, Code, Error, ReadLevel};
use annals_db::T;
use annals_store::{Location, Store};
use annals_wire::v1;

use super::INDEX_TIMEOUT;
use super::copy::{Index, SourceDatabase, incarnation, is_empty_or_deleted, no_transactions, root};
use super::history::{NewRoot, concerns_one_database};

/// A cluster to copy from.
#[derive(Clone)]
pub struct Cluster {
    /// The profile that names its transactors, or `None` for the default profile.
    pub profile: Option<PathBuf>,
    /// A client for that profile.
    pub client: Client,
}

impl Cluster {
    /// Fails unless this client may read segments.
    pub(super) async fn expect_access(&self) -> Result<(), Error> {
        match self.client.lacking_segments(&[vec![0_u8; 32].into()]).await {
            Err(error) if error.code() == Code::RoleMissing => Err(error.hint(
                "segments are not separated by database, so a copy needs a credential that was created with \
                 --role admin and without --database; 'annals export' needs only the role reader",
            )),
            checked => checked.map(drop),
        }
    }

    /// Makes the cluster create its store, which it does with its first index, unless `to` exists. The two cannot be
    /// told apart before that.
    pub(super) async fn create_store(
        &self,
        databases: &[SourceDatabase],
        to: &Location,
    ) -> Result<(), Error> {
        let Some(first) = databases.iter().find(|database| database.t > T(0)) else { return Ok(()) };
        if Store::open(&to.url())?.is_there()? {
            return Ok(());
        }
        match self.checkpoint(&first.name).await {
            // A damaged database has an index, so the store exists.
            Err(error) if !is_empty_or_deleted(&error) && !concerns_one_database(&error) => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns a root with everything that is committed in a database, which may take an index job.
    pub(super) async fn checkpoint(&self, name: &str) -> Result<NewRoot, Error> {
        published_root(name, &self.client.checkpoint(name, INDEX_TIMEOUT).await?)
    }

    /// Returns a root that covers the listed transactions of `database`. A busy cluster has often published one since
    /// the listing, which saves an index job.
    pub(super) async fn covering_root(&self, database: &SourceDatabase) -> Result<NewRoot, Error> {
        match self.client.committed_database(&database.name).await {
            Ok(Some(info)) if incarnation(&info)? == database.incarnation && T(info.root_t) >= database.t => {
                published_root(&database.name, &info)
            }
            _ => self.checkpoint(&database.name).await,
        }
    }

    /// Lists the databases. Their roots are given only if the list has every transaction that was acknowledged before
    /// the call.
    pub(super) async fn databases(&self) -> Result<Vec<SourceDatabase>, Error> {
        if let Ok(Some(all)) = self.client.committed_databases().await {
            return all.databases.iter().map(|info| described(info, current_index(info))).collect();
        }
        self.client
            .with_read_level(ReadLevel::Session)
            .list_databases()
            .await?
            .iter()
            .map(|info| described(info, Index::Unknown))
            .collect()
    }

    /// The last t of a database, or `None` if it has been deleted. Lists the others only if a request fails.
    pub(super) async fn newest_t(&self, database: &SourceDatabase) -> Result<Option<T>, Error> {
        if let Ok(Some(info)) = self.client.committed_database(&database.name).await {
            // The name may belong to a successor.
            return Ok((incarnation(&info)? == database.incarnation).then_some(T(info.t)));
        }
        let all = self.databases().await?;
        Ok(all.iter().find(|found| found.incarnation == database.incarnation).map(|found| found.t))
    }
}

fn published_root(name: &str, info: &v1::DatabaseInfo) -> Result<NewRoot, Error> {
    let (incarnation, root) = (incarnation(info)?, root(&info.root_hash)?);
    Ok(NewRoot { incarnation, name: name.to_owned(), root, t: T(info.root_t) })
}

fn current_index(info: &v1::DatabaseInfo) -> Index {
    match root(&info.root_hash) {
        _ if info.t == 0 => Index::Missing(no_transactions(&info.name)),
        Ok(root) if info.root_t == info.t => Index::Root(root),
        _ => Index::Pending,
    }
}

fn described(info: &v1::DatabaseInfo, index: Index) -> Result<SourceDatabase, Error> {
    let (name, lineage) = (info.name.clone(), info.lineage.to_vec());
    Ok(SourceDatabase { name, incarnation: incarnation(info)?, t: T(info.t), lineage, index })
}
