//! Starting and stopping a peer server.

mod balancing;
mod credentials;
mod health;
mod in_process;
mod web;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_peer::query::{QueryLimits, Resources};
use annals_peer::store::is_outage;
use annals_peer::store::{CacheConfig, MemoryConfig};
use annals_peer::{Peer, Roots, Selection};
use annals_peer::{keep_warm, report_data_loss};
use annals_server::auth::routes::Route;
use annals_server::process::memory::choose_page_size;
use annals_server::server::LocalTransactions;
use annals_server::{Audit, Handle, Limits, Server, State, Tasks};
use annals_server::{Conditions, ProgressWatch, Startup};
use annals_transport::{CancellationToken, TlsFiles, TlsIdentity, machine_name};
use annals_wire::v1;
use tokio::sync::watch;

use self::credentials::Credentials;
use self::health::HealthMonitor;
pub use self::in_process::in_process;
use self::web::Web;
use crate::Result;
use crate::activity::Activity;
use crate::api::Api;
use crate::api::live::Live;
use crate::api::read::cursor::parked::Parked;
use crate::api::read::plans::Plans;
use crate::api::read::workers::Workers;
use crate::config::{Config, LiveLimits, Queries, Quotas};
use crate::forward::Forward;
use crate::grpc::routes;
use crate::metrics;
use crate::scheduler::{Capacity, MemoryBudget, Scheduler};

/// How long running requests may take to finish once the server starts draining.
const DRAIN_LIMIT: Duration = Duration::from_secs(10);
/// The maximum number of concurrent results.
const WORKERS: usize = 256;
/// The buffers of clients get the memory limit divided by this, within the range of `BUFFER_BYTES`.
const BUFFER_SHARE: u64 = 8;
/// One connection is allowed per this much of the memory limit. An idle one takes about a quarter of it.
const MEMORY_PER_CONNECTION: u64 = 200 << 10;
const BUFFER_BYTES: (u64, u64) = (64 << 20, 1 << 30);
/// How often the certificate files are checked for changes.
const CERTIFICATE_INTERVAL: Duration = Duration::from_secs(10);

/// How the server identifies itself in responses.
struct Names {
    id: String,
    cluster_id: String,
    endpoint: String,
}

/// The limits and resources of reads.
struct Reads {
    limits: QueryLimits,
    resources: Resources,
    workers: Workers,
    live: Live,
}

impl Reads {
    fn of(config: &Config) -> Result<Reads> {
        let memory = MemoryBudget {
            limit_bytes: config.memory.limit_bytes(),
            cache_bytes: config.caches().memory_bytes,
            query_bytes: config.limits.bytes,
        };
        if config.cache.memory.is_some_and(|configured| configured.as_u64() > memory.cache_bytes) {
            tracing::warn!(
                bytes = memory.cache_bytes,
                "cache.memory is reduced to three fifths of memory.limit"
            );
        }
        let capacity = Capacity { workers: WORKERS, cores: config.queries.cores(), memory };
        let scheduler = Scheduler::new(&capacity, Quotas::new(config.quotas, &config.principals)?);
        let live = Live::new(config.live, &memory, &scheduler);
        let workers = Workers::scheduled_by(scheduler, Activity::new(config.slow_queries));
        Ok(Reads { limits: config.limits.into(), resources: config.queries.resources()?, workers, live })
    }

    /// Those of a server without a configuration file.
    fn by_default() -> Result<Reads> {
        let (limits, queries) = (QueryLimits::default(), Queries::default());
        let memory = MemoryBudget {
            limit_bytes: MemoryConfig::default().limit_bytes(),
            cache_bytes: CacheConfig::default().caches(Path::new("")).memory_bytes,
            query_bytes: limits.bytes,
        };
        let capacity = Capacity { workers: WORKERS, cores: queries.cores(), memory };
        let scheduler = Scheduler::new(&capacity, Quotas::default());
        let live = Live::new(LiveLimits::default(), &memory, &scheduler);
        let workers = Workers::scheduled_by(scheduler, Activity::default());
        Ok(Reads { limits, resources: queries.resources()?, workers, live })
    }

    fn into_api(
        self,
        names: Names,
        peer: &Peer,
        identity: &TlsIdentity,
        draining: CancellationToken,
    ) -> Arc<Api> {
        Arc::new(Api {
            id: names.id,
            endpoint: names.endpoint,
            cluster_id: names.cluster_id,
            forward: Forward::new(peer.clone(), identity.clone()),
            peer: peer.clone(),
            functions: Arc::default(),
            plans: Arc::new(Plans::using(self.resources)),
            limits: self.limits,
            workers: self.workers,
            parked: Parked::default(),
            live: self.live,
            draining,
        })
    }
}

/// A running peer server.
pub struct PeerServer {
    api: Arc<Api>,
    handle: Handle,
    http_routes: Vec<&'static Route>,
    web: Web,
    /// The checks of the store.
    store: ProgressWatch,
    /// Closes when the warm-up of the cache has ended.
    warm_up: watch::Receiver<()>,
    stop: CancellationToken,
    tasks: Tasks,
}

impl PeerServer {
    /// Binds the listener, subscribes to the feed and starts accepting requests. See [`PeerServer::ready`].
    ///
    /// # Errors
    /// `CONFIG` when the address, a certificate, a credential or the store cannot be used.
    pub async fn start(config: Config) -> Result<PeerServer> {
        config.check()?;
        let identity = TlsIdentity::load(config.tls_files())?;
        let credentials = Credentials::load(&config)?;
        let reads = Reads::of(&config)?;
        config.memory.limit_column_caches();
        annals_peer::query::limit_compiled_caches(config.memory.limit_bytes());
        let buffer_bytes = (config.memory.limit_bytes() / BUFFER_SHARE).clamp(BUFFER_BYTES.0, BUFFER_BYTES.1);
        let mut limits = Limits::clients();
        limits.connections =
            limits.connections.min((config.memory.limit_bytes() / MEMORY_PER_CONNECTION) as usize);
        let server = Server::bind(&config.listen, identity.clone(), limits)?;
        config.auth.check_listener(server.local_addr())?;
        let (server, web) = Web::bind(server, &config)?;
        let mut server =
            server.with_buffer_bytes(buffer_bytes as usize).with_audit(Audit::new(&config.audit)?);
        if let Some(listen) = &config.health_listen {
            server = server.with_plain_health(listen)?.0;
        }
        let endpoint = config.advertise.clone().unwrap_or_else(|| server.local_addr().to_string());
        let roots = open_roots(&server, &config, &identity).await?;
        let peer = Peer::start_on_demand(
            annals_peer::Config {
                transactors: config.transactors.clone(),
                selection: config.served_databases().map_or(Selection::All, Selection::Names),
                subscriber: v1::SubscriberInfo {
                    id: config.id.clone(),
                    endpoint: endpoint.clone(),
                    pid: std::process::id(),
                    version: env!("CARGO_PKG_VERSION").to_string(),
                },
            },
            identity.clone(),
            roots.clone(),
            credentials.access(),
            config.peer_loading(),
        )?;
        let names = Names { id: config.id, cluster_id: config.cluster_id, endpoint };
        let mut server = Self::serve(server, peer, identity, names, reads, web)?;
        server.begin_warming(std::time::Duration::from_secs(config.loading.warm_up_seconds.into()));
        credentials.maintain(&server.tasks);
        if let Some(test) = roots.cache().and_then(annals_peer::store::disk_cache_test) {
            let conditions = Conditions::of(server.handle.readiness());
            server.tasks.spawn("disk cache check", conditions.check_disk_cache(test));
        }
        let probe =
            server.store.clone().probe(annals_peer::roots::CHECK_INTERVAL, move || roots.check_store());
        server.tasks.spawn("store check", probe);
        Ok(server)
    }

    /// Serves the latest state of the databases in stores, read-only, on a free loopback port. They are named as in [`Peer::of_stores`].
    ///
    /// # Errors
    /// An error of a store; `CONFIG` when a certificate cannot be used.
    pub async fn start_on_stores(urls: &[impl AsRef<str>], tls: TlsFiles) -> Result<PeerServer> {
        let identity = TlsIdentity::load(tls)?;
        let server = Server::bind("127.0.0.1:0", identity.clone(), Limits::clients())?;
        let peer = Peer::of_stores(urls, identity.clone())?;
        let endpoint = server.local_addr().to_string();
        let names = Names { id: "store".to_owned(), cluster_id: "store".to_owned(), endpoint };
        Self::serve(server, peer, identity, names, Reads::by_default()?, Web::default())
    }

    fn serve(
        server: Server,
        peer: Peer,
        identity: TlsIdentity,
        names: Names,
        reads: Reads,
        web: Web,
    ) -> Result<PeerServer> {
        let api = reads.into_api(names, &peer, &identity, server.readiness().draining());
        metrics::add(&server.metrics(), api.clone());
        balancing::enable(&api, server.readiness());
        let front_ends = web.front_ends(api.clone())?;
        let http_routes = front_ends.routes();
        let server = server.with_access(peer.access()).with_front_ends(front_ends);
        let handle = server.serve(routes(api.clone()))?;
        let tasks = Tasks::default();
        tasks.spawn("certificate reload", identity.watch(CERTIFICATE_INTERVAL));
        if let Some(tls) = &web.tls {
            tasks.spawn("web certificate reload", tls.clone().watch(CERTIFICATE_INTERVAL));
        }
        if let Some(address) = web.address {
            tracing::info!(%address, tls = web.tls.is_some(), "web listener started");
        }
        tasks.spawn("data loss report", report_data_loss(peer, handle.readiness()));
        let store = ProgressWatch::default();
        tasks.spawn(
            "health monitor",
            HealthMonitor::new(api.clone(), handle.readiness(), store.clone()).run(),
        );
        let (warm_up, stop) = (watch::channel(()).1, CancellationToken::new());
        Ok(PeerServer { api, handle, web, store, warm_up, http_routes, stop, tasks })
    }

    fn begin_warming(&mut self, limit: Duration) {
        let (running, warm_up) = watch::channel(());
        self.warm_up = warm_up;
        let (peer, id) = (self.api.peer.clone(), self.api.id.clone());
        self.tasks.spawn("cache warming", keep_warm(peer, id, limit, move || drop(running)));
    }

    /// Sends single transactions to a transactor in this process, and follows its feed, by calling it. It must be the
    /// only one that this server is configured with.
    pub fn commit_through(&self, transactor: LocalTransactions) {
        if let Some(feed) = annals_server::local_feed_of(&transactor) {
            annals_peer::follow_locally(&self.api.peer, feed);
        }
        self.api.forward.local.get_or_init(|| transactor);
    }

    /// The address that the server listens on.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.handle.local_addr()
    }

    /// The address of the web listener, if there is one.
    #[must_use]
    pub fn web_addr(&self) -> Option<SocketAddr> {
        self.web.address
    }

    /// The URL at which this host reaches the web listener, if there is one.
    #[must_use]
    pub fn web_url(&self) -> Option<String> {
        self.web.url()
    }

    /// The access rules of every operation of the HTTP front ends.
    #[must_use]
    pub fn http_routes(&self) -> &[&'static Route] {
        &self.http_routes
    }

    /// Waits until the peer has caught up with the cluster's basis at startup, and has warmed its cache. `/readyz` then
    /// reports ready.
    ///
    /// # Errors
    /// `NOT_READY` when the server is stopped first.
    pub async fn ready(&self) -> Result<()> {
        self.api.peer.ready().await?;
        let _closed = self.warm_up.clone().changed().await;
        self.handle.readiness().set(State::Ready).await;
        Ok(())
    }

    /// Waits until the server cannot continue, because an essential task ended or [`PeerServer::stop`] was called.
    pub async fn failed(&self) -> Error {
        tokio::select! {
            error = self.handle.lost() => error,
            error = self.api.peer.lost() => error,
            error = self.tasks.lost() => error,
            () = self.stop.cancelled() => Error::new(Code::Draining, "the peer server was stopped"),
        }
    }

    /// Rejects new requests, waits for running ones to finish, and stops.
    pub async fn stop(&self) {
        if !self.handle.drain(DRAIN_LIMIT).await {
            tracing::warn!(
                "aborted requests that were still running after the drain timeout of {DRAIN_LIMIT:?}"
            );
        }
        self.tasks.stop();
        self.api.peer.stop().await;
        self.stop.cancel();
    }
}

/// Opens the store and the caches. A store that does not respond is waited for.
async fn open_roots(server: &Server, config: &Config, identity: &TlsIdentity) -> Result<Arc<dyn Roots>> {
    let (config, identity) = (config.clone(), identity.clone());
    let open = move || {
        let store = Some(config.store.as_str()).filter(|store| !store.is_empty());
        annals_peer::roots::published(store, config.transactors.clone(), identity.clone(), &config.caches())
    };
    Startup::begin(server)?.open_store(open, is_outage).await
}

/// Runs a peer server until `stop` resolves. `ready` is called once it has caught up.
///
/// # Errors
/// Those of [`PeerServer::start`].
pub async fn run(
    config: Config,
    stop: impl Future<Output = ()>,
    ready: impl FnOnce(&PeerServer),
) -> Result<()> {
    let config = config.of_host(&machine_name().unwrap_or_default());
    choose_page_size(config.memory.limit_bytes());
    let mut stop = std::pin::pin!(stop);
    let server = tokio::select! {
        biased;
        server = PeerServer::start(config) => server?,
        // The startup may be waiting for the store.
        () = &mut stop => return Ok(()),
    };
    let announced = async {
        server.ready().await?;
        ready(&server);
        std::future::pending().await
    };
    tokio::select! {
        biased;
        () = stop => {}
        error = server.failed() => return Err(error),
        never_ready = announced => return never_ready,
    }
    server.stop().await;
    Ok(())
}
