//! A cluster as the source of a copy: its databases, and the roots that cover them.

use std::path::{Path, PathBuf};
use std::time::Duration;

use annals_client::{Client, Code, Error, Profile};
use annals_db::{Lineage, T};
use annals_store::{Location, Store};
use annals_wire::db::incarnation_to_wire;
use annals_wire::v1;
use tokio::task::JoinSet;

use super::INDEX_TIMEOUT;
use super::copy::{Index, SourceDatabase, incarnation, is_empty_or_deleted, no_transactions, root};
use super::history::NewRoot;

/// How long to wait for any transactor to confirm that it is up to date.
const SYNC_TIMEOUT: Duration = Duration::from_secs(10);

/// A cluster to copy from.
#[derive(Clone)]
pub struct Cluster {
    /// The profile that names its transactors, or `None` for the default profile.
    pub profile: Option<PathBuf>,
    /// A client for that profile.
    pub client: Client,
    /// A client for each transactor, which sends all its requests there.
    members: Vec<Client>,
}

impl Cluster {
    /// The cluster of `profile`, which `client` belongs to.
    pub fn new(profile: Option<&Path>, client: Client) -> Result<Cluster, Error> {
        let found = Profile::find(profile)?;
        let member = |address: &String| {
            Client::new(&Profile {
                endpoints: vec![address.clone()],
                transactors: Vec::new(),
                ..found.clone()
            })
        };
        let members = found.transactors.iter().map(member).collect::<Result<_, _>>()?;
        Ok(Cluster { profile: profile.map(Path::to_path_buf), client, members })
    }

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
            Err(error) if !is_empty_or_deleted(&error) => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns a root with everything that is committed in a database, which may take an index job.
    pub(super) async fn checkpoint(&self, name: &str) -> Result<NewRoot, Error> {
        let info = self.client.checkpoint(name, INDEX_TIMEOUT).await?;
        let (incarnation, root) = (incarnation(&info)?, root(&info.root_hash)?);
        Ok(NewRoot { incarnation, name: name.to_owned(), root, t: T(info.root_t) })
    }

    /// Lists the databases. Their roots are given only if the list has every transaction that was acknowledged before
    /// the call.
    pub(super) async fn databases(&self) -> Result<Vec<SourceDatabase>, Error> {
        if let Some(member) = self.synced_member().await
            && let Ok(all) = member.list_databases().await
        {
            return all.iter().map(|info| described(info, current_index(info))).collect();
        }
        self.client.list_databases().await?.iter().map(|info| described(info, Index::Unknown)).collect()
    }

    /// The last t of a database, or `None` if it has been deleted. Lists the others only if a request fails.
    pub(super) async fn newest_t(&self, database: &SourceDatabase) -> Result<Option<T>, Error> {
        // The name may belong to a successor. This request returns no transactions, but fails for a deleted database.
        let probe = v1::ReadTailRequest {
            incarnation: incarnation_to_wire(database.incarnation),
            t: u64::MAX,
            lineage: Lineage::default().0.to_vec().into(),
        };
        if let Some(member) = self.synced_member().await
            && let Ok(t) = member.sync(&database.name, Some(0), SYNC_TIMEOUT).await
            && self.client.read_tail(&probe).await.is_ok()
        {
            return Ok(Some(T(t)));
        }
        let all = self.databases().await?;
        Ok(all.iter().find(|found| found.incarnation == database.incarnation).map(|found| found.t))
    }

    /// The first transactor to apply everything that the leader has committed.
    async fn synced_member(&self) -> Option<Client> {
        let mut attempts = JoinSet::new();
        for member in self.members.iter().cloned() {
            attempts.spawn(async move {
                // A transactor catches up before it looks for the database, and none has this name.
                let synced = member.sync("", None, SYNC_TIMEOUT).await;
                synced.is_err_and(|error| error.code() == Code::DbNotFound).then_some(member)
            });
        }
        while let Some(attempt) = attempts.join_next().await {
            if let Ok(Some(member)) = attempt {
                return Some(member);
            }
        }
        None
    }
}

fn current_index(info: &v1::DatabaseInfo) -> Index {
    match root(&info.root_hash) {
        _ if info.t == 0 => Index::Missing(no_transactions(&info.name)),
        Ok(root) if info.root_t == info.t => Index::Root(root),
        _ => Index::Unknown,
    }
}

fn described(info: &v1::DatabaseInfo, index: Index) -> Result<SourceDatabase, Error> {
    Ok(SourceDatabase { name: info.name.clone(), incarnation: incarnation(info)?, t: T(info.t), index })
}
