//! The handle of a running peer.

mod confirmed;

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::{Duration, Instant};

use annals_db::{Db, Limits};
use annals_edn::{Code, Error, Kind};
use annals_server::Tasks;
use annals_server::auth::AccessControl;
use annals_transport::{Backoff, ConnectOptions, Connections, TlsIdentity};
use annals_wire::v1::database_service_client::DatabaseServiceClient;
use annals_wire::{from_status, is_broken, v1};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::Request;

use crate::confirmations::{Confirmations, Members};
use crate::databases::{Database, Databases, Roots};
use crate::feed::{Feed, Group};
use crate::observations::Observations;
use crate::paths::Paths;
use crate::shared_basis::SharedBasis;
use crate::stores::{Freshness, Mode, Stores};
use crate::{Loading, Result, maintenance};

/// The timeout of a request to one transactor, which grows with each round over the transactors.
const SYNC_TIMEOUT_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(3600));
/// The delay between two rounds over the transactors.
const ROUND_PAUSE: Duration = Duration::from_millis(100);
/// How often [`Peer::ready`] checks that a database for which it waits still exists.
const READY_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The default time without contact to the cluster after which the access rules are stale.
const STALE_AFTER: Duration = Duration::from_secs(30);

/// Which databases a peer keeps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selection {
    /// all current and future databases of the cluster
    All,
    /// only these
    Names(Vec<String>),
}

/// The configuration of a peer.
#[derive(Clone, Debug)]
pub struct Config {
    /// transactors, `host:port`, at least one
    pub transactors: Vec<String>,
    /// which databases to keep
    pub selection: Selection,
    /// identifies this peer in the cluster status
    pub subscriber: v1::SubscriberInfo,
}

impl Config {
    /// The transactor to try first. Peers with consecutive names get different ones, also in containers, where all have
    /// the same process id.
    pub(crate) fn first_transactor(&self) -> usize {
        let v1::SubscriberInfo { id, endpoint, pid, .. } = &self.subscriber;
        // An embedded peer has no endpoint, and its name need not be unique. In a container, only chance tells it apart.
        let unnamed = if endpoint.is_empty() { RandomState::new().hash_one(pid) as u32 } else { 0 };
        (id.bytes().map(usize::from).sum::<usize>() + unnamed as usize) % self.transactors.len()
    }
}

/// A running peer. Clones share it.
#[derive(Clone)]
pub struct Peer {
    databases: Arc<Databases>,
    group: watch::Receiver<Group>,
    access: AccessControl,
    pub(crate) paths: Arc<Paths>,
    selection: Arc<Selection>,
    pub(crate) connections: Arc<Connections>,
    stop: CancellationToken,
    tasks: Tasks,
    task: Arc<tokio::sync::Mutex<Option<JoinHandle<()>>>>,
    stores: Option<Stores>,
    confirmations: Arc<Confirmations>,
    shared_basis: Arc<SharedBasis>,
    pub(crate) observations: Arc<Observations>,
}

annals_db::thread_safe! {
    Peer: databases, group, access, paths, selection, connections, stop, tasks, task, stores, confirmations,
    shared_basis, observations
}

impl Peer {
    /// Starts the feed. Published roots are opened by `roots`. Returns at once; await [`Peer::ready`].
    ///
    /// # Errors
    /// `CONFIG` if no transactor is configured.
    pub fn start(config: Config, identity: TlsIdentity, roots: Arc<dyn Roots>) -> Result<Peer> {
        Peer::start_with_access(config, identity, roots, AccessControl::new(STALE_AFTER))
    }

    /// Like [`Peer::start`], but the feed installs and confirms the cluster's access rules in `access`.
    ///
    /// # Errors
    /// As [`Peer::start`].
    pub fn start_with_access(
        config: Config,
        identity: TlsIdentity,
        roots: Arc<dyn Roots>,
        access: AccessControl,
    ) -> Result<Peer> {
        Peer::start_feed(config, identity, roots, access, None)
    }

    /// Like [`Peer::start_with_access`], but loads a database when an operation waits for it, such as [`Peer::load`] or
    /// [`Peer::sync`], and evicts idle ones. [`Peer::db`] and [`Peer::database`] fail with `NOT_READY` for a database
    /// that is not loaded. A database is not evicted while the caller holds its [`Database`].
    ///
    /// # Errors
    /// As [`Peer::start`].
    pub fn start_on_demand(
        config: Config,
        identity: TlsIdentity,
        roots: Arc<dyn Roots>,
        access: AccessControl,
        loading: Loading,
    ) -> Result<Peer> {
        Peer::start_feed(config, identity, roots, access, Some(loading))
    }

    fn start_feed(
        config: Config,
        identity: TlsIdentity,
        roots: Arc<dyn Roots>,
        access: AccessControl,
        loading: Option<Loading>,
    ) -> Result<Peer> {
        if config.transactors.is_empty() {
            return Err(Error::new(Code::Config, "a peer requires at least one transactor"));
        }
        let paths = Arc::new(Paths::new(config.transactors.clone()));
        if let Some(source) = roots.segment_source() {
            let paths = paths.clone();
            annals_transport::abandon_fetches_if(source, move || paths.note_stall());
        }
        let (queue, worker) = maintenance::worker();
        let databases = Arc::new(Databases::maintained(roots, queue));
        let (sender, group) = watch::channel(Group::default());
        let stop = CancellationToken::new();
        let observations = Arc::default();
        let selection = Arc::new(config.selection.clone());
        let feed = Feed {
            config,
            loading,
            identity: identity.clone(),
            databases: databases.clone(),
            group: sender,
            access: access.clone(),
            observations: Arc::clone(&observations),
            paths: paths.clone(),
            stop: stop.clone(),
        };
        let tasks = Tasks::default();
        tasks.spawn("transactor probes", paths.clone().maintain(identity.clone(), group.clone()));
        let members = Arc::new(Members::new(paths.transactors.clone(), group.clone(), identity.clone()));
        let confirmations = Arc::<Confirmations>::default();
        tasks.spawn(
            "confirmations",
            confirmations.clone().run(move |request| members.clone().confirm(request)),
        );
        let connections = Arc::new(Connections::new(identity, ConnectOptions::node()));
        tasks.spawn("maintenance worker", worker);
        let vital = tasks.vital("novelty feed");
        let running = tokio::spawn(async move {
            let _vital = vital;
            feed.run().await;
        });
        let task = Arc::new(tokio::sync::Mutex::new(Some(running)));
        Ok(Peer {
            confirmations,
            shared_basis: Arc::default(),
            observations,
            databases,
            group,
            access,
            paths,
            selection,
            connections,
            stop,
            tasks,
            task,
            stores: None,
        })
    }

    /// A read-only peer of the databases in the store at `url`, each at its newest state. It contacts no server. Blocks
    /// while it opens them.
    ///
    /// # Errors
    /// `FILE_NOT_FOUND` if the location has no store; store errors.
    pub fn of_store(url: &str, identity: TlsIdentity) -> Result<Peer> {
        Peer::of_stores(&[url], identity)
    }

    /// Like [`Peer::of_store`], for several stores. If an earlier store has the same database name, the name gets the
    /// number of its store as a suffix: `shop`, `shop-2`.
    ///
    /// # Errors
    /// As [`Peer::of_store`]; `CONFIG` if `urls` is empty.
    pub fn of_stores(urls: &[impl AsRef<str>], identity: TlsIdentity) -> Result<Peer> {
        let stores = Stores::new(urls, Mode::ReadOnly)?;
        stores.open_all()?;
        Ok(Peer::without_cluster(stores, identity))
    }

    /// A peer of the databases in the stores at `urls`, which also writes to the standalone ones; see [`Stores`]. Names
    /// are assigned as in [`Peer::of_stores`].
    ///
    /// It accesses no store yet. A database is opened by the first operation that waits for it, such as [`Peer::sync`].
    ///
    /// # Errors
    /// `CONFIG` if `urls` is empty or has an invalid URL.
    pub fn standalone(urls: &[impl AsRef<str>]) -> Result<Peer> {
        Ok(Peer::without_cluster(Stores::new(urls, Mode::Standalone)?, TlsIdentity::none()))
    }

    fn without_cluster(stores: Stores, identity: TlsIdentity) -> Peer {
        Peer {
            confirmations: Arc::default(),
            shared_basis: Arc::default(),
            observations: Arc::default(),
            databases: stores.catalog().clone(),
            group: watch::channel(Group { catalog_seen: true, ..Group::default() }).1,
            access: AccessControl::default(),
            paths: Arc::new(Paths::new(Vec::new())),
            selection: Arc::new(Selection::All),
            connections: Arc::new(Connections::new(identity, ConnectOptions::node())),
            stop: CancellationToken::new(),
            tasks: Tasks::default(),
            task: Arc::default(),
            stores: Some(stores),
        }
    }

    /// This peer of a cluster with the databases in the stores at `urls` added, read-only, so that one query can read
    /// both. They are opened as in [`Peer::standalone`]. If the cluster has the same name, it counts as the first store:
    /// the database of the first URL is `shop-2`.
    ///
    /// # Errors
    /// `CONFIG` for an invalid URL, or if this peer already has stores.
    pub fn with_stores(&self, urls: &[impl AsRef<str>]) -> Result<Peer> {
        if urls.is_empty() {
            return Ok(self.clone());
        }
        if self.stores.is_some() {
            return Err(
                Error::new(Code::Config, "this peer already has stores").hint("specify them all at once")
            );
        }
        let stores = Stores::new(urls, Mode::WithCluster(self.databases.clone()))?;
        Ok(Peer { stores: Some(stores), ..self.clone() })
    }

    /// The stores, unless this peer has a cluster. They then take the place of the transactors.
    #[must_use]
    pub fn stores(&self) -> Option<&Stores> {
        self.stores.as_ref().filter(|_| !self.is_written())
    }

    /// Like [`Peer::stores`], but with a cluster also if `name` has been opened in a store.
    #[must_use]
    pub fn stores_of(&self, name: &str) -> Option<&Stores> {
        self.stores_for(name).filter(|stores| !self.is_written() || stores.catalog().get(name).is_ok())
    }

    /// The stores, unless the cluster has `name` or may have it.
    fn stores_for(&self, name: &str) -> Option<&Stores> {
        let is_unknown = || self.databases.get(name).is_err_and(|error| error.code() == Code::DbNotFound);
        self.stores.as_ref().filter(|_| !self.is_written() || is_unknown())
    }

    /// The database of that name in a store, or `None` if it can only be in the cluster.
    async fn stored(
        &self,
        name: &str,
        freshness: Freshness,
        timeout: Duration,
    ) -> Result<Option<Arc<Database>>> {
        let Some(stores) = self.stores_for(name) else { return Ok(None) };
        match Box::pin(stores.database(name, freshness, timeout)).await {
            Err(error) if error.code() == Code::DbNotFound && self.is_written() => Ok(None),
            found => found.map(Some),
        }
    }

    /// If `name` is in a store, opens it or catches up with other writers: completely in a directory, and to within a
    /// second in a bucket. A database of the cluster needs neither.
    ///
    /// # Errors
    /// `DB_NOT_FOUND` if there is no cluster; `FILE_NOT_FOUND` if a location has no store; store errors.
    pub async fn refresh(&self, name: &str, timeout: Duration) -> Result<()> {
        self.stored(name, Freshness::Default, timeout).await.map(drop)
    }

    /// Opens and refreshes all databases in the stores, and returns them.
    ///
    /// # Errors
    /// `FILE_NOT_FOUND` if a location has no store; store errors.
    pub async fn refresh_stores(&self, timeout: Duration) -> Result<Vec<Arc<Database>>> {
        let Some(stores) = &self.stores else { return Ok(Vec::new()) };
        stores.refresh_all(timeout).await?;
        Ok(stores.catalog().all().into_iter().filter(|it| self.stores_for(&it.name).is_some()).collect())
    }

    /// Whether its [`Selection`] includes the database `name`.
    #[must_use]
    pub fn selects(&self, name: &str) -> bool {
        match &*self.selection {
            Selection::All => true,
            Selection::Names(names) => names.iter().any(|selected| selected == name),
        }
    }

    /// Whether a cluster writes to its databases.
    #[must_use]
    pub fn is_written(&self) -> bool {
        !self.paths.transactors.is_empty()
    }

    /// Waits until the feed or the maintenance worker ends unexpectedly. This indicates a bug, after which the peer's
    /// values may become stale, so the process should exit.
    pub async fn lost(&self) -> Error {
        self.tasks.lost().await
    }

    /// The databases.
    #[must_use]
    pub fn databases(&self) -> &Databases {
        &self.databases
    }

    /// The state of the cluster, as reported by the feed.
    #[must_use]
    pub fn group(&self) -> watch::Receiver<Group> {
        self.group.clone()
    }

    /// The access rules of the cluster, which are installed before the peer is ready. The peer itself does not enforce
    /// them. A peer of a store has none.
    #[must_use]
    pub fn access(&self) -> AccessControl {
        self.access.clone()
    }

    /// The transaction limits of the cluster, for speculation.
    #[must_use]
    pub fn limits(&self) -> Limits {
        self.group.borrow().limits
    }

    /// Waits until the catalog has been received and every loaded database has reached what the cluster had committed
    /// by then.
    ///
    /// # Errors
    /// `NOT_READY` when the peer is stopped first.
    pub async fn ready(&self) -> Result<()> {
        let stopped = |_| Error::new(Code::NotReady, "the peer was stopped");
        let readable = |group: &Group| group.catalog_seen && group.trouble.is_none();
        self.group.clone().wait_for(readable).await.map_err(stopped)?;
        for database in self.databases.loaded() {
            let committed = database.basis() + database.lag();
            let exists =
                || self.databases.of(database.incarnation).is_some_and(|it| Arc::ptr_eq(&it, &database));
            let may_advance = || exists() && self.databases.root_damage(database.incarnation).is_none();
            while database.reached(committed, READY_CHECK_INTERVAL).await.is_err() && may_advance() {}
        }
        Ok(())
    }

    /// The newest value of a database. Never waits.
    ///
    /// # Errors
    /// Errors from [`Databases::get`].
    pub fn db(&self, name: &str) -> Result<Db> {
        Ok(self.database(name)?.db())
    }

    /// The database of that name. Never waits.
    ///
    /// # Errors
    /// Errors from [`Databases::get`].
    pub fn database(&self, name: &str) -> Result<Arc<Database>> {
        self.stores_for(name).map_or(&self.databases, Stores::catalog).get(name)
    }

    /// Describes a database without loading it. Never waits.
    ///
    /// # Errors
    /// Errors from [`Databases::describe`].
    pub fn describe(&self, name: &str) -> Result<v1::DatabaseInfo> {
        self.stores_for(name).map_or(&self.databases, Stores::catalog).describe(name)
    }

    /// Like [`Peer::database`] after [`Peer::refresh`], but loads a database of the cluster that is not in memory.
    ///
    /// # Errors
    /// As those two; `NOT_READY` if `timeout` expires first.
    pub async fn load(&self, name: &str, timeout: Duration) -> Result<Arc<Database>> {
        self.refresh(name, timeout).await?;
        match self.database(name) {
            // The catalog is up to a heartbeat old, so only the cluster knows how far the database must catch up.
            Err(_) if self.databases.can_load(name) => match Box::pin(self.synced(name, timeout)).await {
                Err(error) if error.code() != Code::DbNotFound => self.database(name),
                synced => synced,
            },
            found => found,
        }
    }

    /// Returns a value that includes every transaction acknowledged before the call: requests the basis from the
    /// cluster, then waits for the feed.
    ///
    /// # Errors
    /// `UNREACHABLE`, `BASIS_NOT_REACHED`, `DB_NOT_FOUND`.
    pub async fn sync(&self, name: &str, timeout: Duration) -> Result<Db> {
        Ok(self.synced(name, timeout).await?.db())
    }

    /// Returns the database that has that name in the cluster, once it includes every transaction acknowledged before
    /// the call.
    ///
    /// # Errors
    /// As [`Peer::sync`].
    pub async fn synced(&self, name: &str, timeout: Duration) -> Result<Arc<Database>> {
        if let Some(database) = self.stored(name, Freshness::Current, timeout).await? {
            return Ok(database);
        }
        // It would never arrive.
        if !self.selects(name) {
            return self.databases.get(name);
        }
        // The load overlaps with the request for the basis.
        let _waiter = self.databases.get(name).is_err().then(|| self.databases.demand.request(name));
        let deadline = Instant::now() + timeout;
        match self.confirmed(name, timeout).await? {
            Some(database) => Ok(database),
            None => Box::pin(self.synced_through_one(name, deadline)).await,
        }
    }

    /// Asks one transactor at a time to confirm the basis with the others.
    async fn synced_through_one(&self, name: &str, deadline: Instant) -> Result<Arc<Database>> {
        let left = || deadline.saturating_duration_since(Instant::now());
        let mut last = Error::new(Code::Unreachable, "no transactor answered");
        let mut timeouts = SYNC_TIMEOUT_BACKOFF;
        loop {
            let waits = timeouts.pause();
            for endpoint in self.by_likelihood() {
                let earlier = self.held_position(name);
                let send = Box::pin(self.ask_basis(&endpoint, name, left()));
                let response = self.shared_basis.request(&endpoint, name, send);
                match tokio::time::timeout(waits.min(left()), response).await {
                    Ok(Ok(basis)) => match self.databases.at_basis(name, &basis, earlier, left()).await? {
                        Some(database) => return Ok(database),
                        None => last = other_history(name),
                    },
                    // A majority has confirmed that the database does not exist.
                    Ok(Err(error)) if error.code() == Code::DbNotFound => return Err(error),
                    Ok(Err(error)) if error.code() == Code::Unreachable => {
                        let message = format!("the transactors are unavailable: {}", error.message());
                        last = Error::new(Code::Unreachable, message);
                    }
                    Ok(Err(error)) => last = error,
                    Err(_) => {
                        // A caller's own short deadline says nothing about the transactor.
                        if !left().is_zero() {
                            self.connections.reconnect(&endpoint);
                            self.paths.record(endpoint.clone(), false);
                        }
                        let message = format!("the transactor at {endpoint} did not respond in time");
                        last = Error::new(Code::Unreachable, message);
                    }
                }
            }
            // A rejection is final, but unavailability is retried: a partitioned transactor does not know that it is
            // cut off.
            if last.kind() != Kind::Unavailable || left().is_zero() {
                return Err(last);
            }
            tokio::time::sleep(ROUND_PAUSE.min(left())).await;
        }
    }

    /// Returns the database once it is at most `max_staleness` out of date. If heartbeats do not confirm this, it
    /// requests the basis from the cluster.
    ///
    /// # Errors
    /// `BASIS_NOT_REACHED`, `DB_NOT_FOUND`.
    pub async fn recent(
        &self,
        name: &str,
        max_staleness: Duration,
        timeout: Duration,
    ) -> Result<Arc<Database>> {
        if let Some(database) = self.stored(name, Freshness::Within(max_staleness), timeout).await? {
            return Ok(database);
        }
        let heard = self.group.borrow().heard;
        if heard.is_some_and(|heard| heard.elapsed() < max_staleness)
            && let Ok(database) = self.database(name)
        {
            database.caught_up(timeout).await?;
            return Ok(database);
        }
        self.synced(name, timeout).await.map_err(|error| match error.kind() {
            Kind::Unavailable | Kind::Interrupted => too_old(name, max_staleness, &error),
            _ => error,
        })
    }

    /// Requests the incarnation and committed t of the named database, confirmed by a majority.
    async fn ask_basis(&self, endpoint: &str, name: &str, timeout: Duration) -> Result<v1::FeedPosition> {
        let channel = self.connections.to(endpoint)?;
        let mut request = Request::new(v1::SyncRequest {
            database: name.to_string(),
            t: None,
            timeout_ms: timeout.as_millis() as u32,
        });
        request.set_timeout(timeout);
        let answer = DatabaseServiceClient::new(channel).sync(request).await;
        if answer.as_ref().is_err_and(|status| is_broken(status) && status.code() != tonic::Code::Cancelled) {
            self.paths.record(endpoint.to_owned(), false);
        }
        let basis = answer.map_err(|status| from_status(&status))?.into_inner();
        Ok(v1::FeedPosition { incarnation: basis.incarnation, t: basis.t, lineage: basis.lineage })
    }

    /// The configured transactors: first the leader, then the source of the feed, and last those that have stopped
    /// responding.
    #[must_use]
    pub fn by_likelihood(&self) -> Vec<String> {
        let mut endpoints = self.paths.transactors.clone();
        self.paths.sort(&mut endpoints, &self.group.borrow());
        endpoints
    }

    /// Like [`Peer::by_likelihood`], with the leader if it is not configured, since it may have joined later. It may
    /// also be a configured transactor under an address that is unreachable from here, so it is last until it has
    /// responded.
    #[must_use]
    pub fn with_leader(&self) -> Vec<String> {
        let (mut endpoints, group) = (self.paths.transactors.clone(), self.group.borrow());
        if !group.leader_endpoint.is_empty() && !endpoints.contains(&group.leader_endpoint) {
            endpoints.push(group.leader_endpoint.clone());
        }
        self.paths.sort(&mut endpoints, &group);
        endpoints
    }

    /// Records whether `endpoint`, one of [`Peer::with_leader`], has responded to a request. If not, it is tried last
    /// until it responds to a probe.
    pub fn record_attempt(&self, endpoint: String, succeeded: bool) {
        self.paths.record(endpoint, succeeded);
    }

    /// Ends the feed and the maintenance worker, and waits for the feed.
    pub async fn stop(&self) {
        self.tasks.stop();
        self.stop.cancel();
        if let Some(task) = self.task.lock().await.take() {
            let _ = task.await;
        }
    }
}

fn other_history(name: &str) -> Error {
    let message = format!("this peer has transactions of database '{name}' that the cluster does not have");
    Error::new(Code::BasisNotReached, message).with("database", name).hint(
        "the cluster was restored to an earlier state; the peer resynchronizes when its feed reconnects",
    )
}

fn too_old(name: &str, max_staleness: Duration, why: &Error) -> Error {
    let message = format!(
        "this peer's copy of database '{name}' may be more than {max_staleness:?} out of date: {why}"
    );
    Error::new(Code::BasisNotReached, message)
        .with("database", name)
        .hint("check that this peer can reach the transactors, or omit max_staleness_ms to accept stale data")
}

#[cfg(test)]
mod tests;
