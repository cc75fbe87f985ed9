//! The configuration of a peer server: one TOML file.

mod auth;
mod http;
mod live;
mod loading;
mod quotas;

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use annals_edn::{Code, Error};
use annals_peer::query::{QueryLimits, Resources, SpillSpace};
use annals_peer::spill::SpillFolder;
use annals_peer::store::{CacheConfig, Caches, MemoryConfig};
use annals_server::{AuditConfig, JwtConfig, TracingConfig};
use annals_transactions::catalog::check_name;
use annals_transport::secrets::shown;
use annals_transport::{Settings, TlsFiles};
use serde::Deserialize;

pub(crate) use self::auth::parse_pair_at;
pub use self::auth::{Auth, parse_pair};
pub use self::http::{Http, Web};
pub use self::live::LiveLimits;
pub use self::loading::LoadingConfig;
pub(crate) use self::quotas::ANONYMOUS;
pub use self::quotas::{PrincipalQuota, Quota, Quotas};
use crate::Result;

/// The maximum length of a database name.
pub(crate) const MAX_NAME_BYTES: usize = 128;

/// The configuration of a peer server. Relative paths are resolved against the file's directory.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The cluster that the server belongs to.
    pub cluster_id: String,
    /// The server's name in the cluster. If empty, [`Config::of_host`] sets it to the host name.
    #[serde(default)]
    pub id: String,
    /// The listen address, `host:port`. Port 0 selects a free port.
    pub listen: String,
    /// An optional plain HTTP address for probes and metrics, `host:port`.
    #[serde(default)]
    pub health_listen: Option<String>,
    /// The address that clients connect to, if it differs from `listen`. `{host}` expands to the host name.
    #[serde(default)]
    pub advertise: Option<String>,
    /// The addresses of the transactors, `host:port`.
    pub transactors: Vec<String>,
    /// The shared store, a directory or a bucket. Empty if each transactor has its own store and serves segments.
    #[serde(default)]
    pub store: String,
    /// The databases to serve. The default is all of them.
    #[serde(default)]
    pub databases: Option<Vec<String>>,
    /// Limits for each query.
    #[serde(default)]
    pub limits: Limits,
    /// Resources that all queries share.
    #[serde(default)]
    pub queries: Queries,
    /// Limits on live queries.
    #[serde(default)]
    pub live: LiveLimits,
    /// Which databases are kept in memory.
    #[serde(default)]
    pub loading: LoadingConfig,
    /// The memory limit of the process.
    #[serde(default)]
    pub memory: MemoryConfig,
    /// Limits for each principal.
    #[serde(default)]
    pub quotas: Quota,
    /// The principals that have other limits.
    #[serde(default)]
    pub principals: Vec<PrincipalQuota>,
    /// The slow-query log.
    #[serde(default)]
    pub slow_queries: SlowQueries,
    /// The sizes of the segment caches.
    #[serde(default)]
    pub cache: CacheConfig,
    /// The server's certificate.
    pub tls: Tls,
    /// Key pairs and other authentication settings.
    #[serde(default)]
    pub auth: Auth,
    /// The providers whose JWTs are accepted.
    #[serde(default)]
    pub jwt: JwtConfig,
    /// The web listener.
    #[serde(default)]
    pub web: Web,
    /// Cross-origin access and caching of HTTP responses.
    #[serde(default)]
    pub http: Http,
    /// The audit log.
    #[serde(default)]
    pub audit: AuditConfig,
    /// Trace export, which the program's `main` starts.
    #[serde(default)]
    pub tracing: TracingConfig,
    /// The directory of the configuration file.
    #[serde(skip)]
    pub base: PathBuf,
}

/// The limits of one query. Its time limit comes from the request.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// The maximum number of rows that all its steps together produce.
    pub rows: u64,
    /// The approximate maximum size of the rows that it holds at one time.
    #[serde(deserialize_with = "annals_peer::store::config::bytes")]
    pub bytes: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        let QueryLimits { rows, bytes, .. } = QueryLimits::default();
        Limits { rows, bytes }
    }
}

impl From<Limits> for QueryLimits {
    fn from(limits: Limits) -> QueryLimits {
        QueryLimits { rows: limits.rows, bytes: limits.bytes, ..QueryLimits::default() }
    }
}

/// Which reads are logged as slow.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct SlowQueries {
    /// A read that takes this long is logged. 0 disables the log.
    pub threshold_ms: u64,
    /// Whether the log shows the literals of queries.
    pub literals: bool,
}

impl Default for SlowQueries {
    fn default() -> SlowQueries {
        SlowQueries { threshold_ms: 1000, literals: false }
    }
}

/// Cores and disk for large queries.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Queries {
    /// Queries start more threads while fewer than this many are busy. The default is the number of available cores.
    pub cores: Option<NonZeroUsize>,
    /// The maximum number of threads per query. The default is `cores`.
    pub threads: Option<NonZeroUsize>,
    /// The disk space for all queries, in bytes. With 0, a query that does not fit in memory fails.
    #[serde(deserialize_with = "annals_peer::store::config::bytes")]
    pub spill: u64,
    /// The directory for spill files. The default is the system's temporary directory.
    pub spill_dir: Option<PathBuf>,
}

impl Default for Queries {
    fn default() -> Queries {
        Queries { cores: None, threads: None, spill: 8 << 30, spill_dir: None }
    }
}

impl Queries {
    /// The configured number of cores, or else the available ones.
    #[must_use]
    pub fn cores(&self) -> usize {
        self.cores.or_else(|| std::thread::available_parallelism().ok()).map_or(1, usize::from)
    }

    /// Converts these settings for the query engine.
    ///
    /// # Errors
    /// `CONFIG` if the configured spill directory is not writable.
    pub fn resources(&self) -> Result<Resources> {
        let cores = self.cores();
        let resources = Resources::new(cores).with_threads_per_query(self.threads.map_or(cores, usize::from));
        if self.spill == 0 {
            return Ok(resources);
        }
        let folder = SpillFolder::new(self.spill_dir.clone().unwrap_or_else(std::env::temp_dir), self.spill);
        if let Some(dir) = &self.spill_dir
            && let Err(error) = folder.create()
        {
            let message = format!("cannot create a file in {}: {}", dir.display(), error.kind());
            return Err(Error::new(Code::Config, message)
                .with("field", "queries.spill_dir")
                .hint("specify an existing directory that this user can write to"));
        }
        Ok(resources.with_spill(folder))
    }
}

/// Certificate files.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tls {
    /// The CA certificate, in PEM format.
    pub ca: PathBuf,
    /// The server's certificate, in PEM format.
    pub cert: PathBuf,
    /// Its private key, in PEM format.
    pub key: PathBuf,
}

// The key may be PEM text.
impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tls")
            .field("ca", &shown(&self.ca))
            .field("cert", &shown(&self.cert))
            .field("key", &shown(&self.key))
            .finish()
    }
}

impl Config {
    /// Reads a configuration file, ignoring the environment and flags.
    ///
    /// # Errors
    /// `FILE_NOT_FOUND`, or `CONFIG` with line and key.
    pub fn load(file: &Path) -> Result<Config> {
        Self::of(&Settings::file(file)?)
    }

    /// Builds the configuration from a process's combined settings.
    ///
    /// # Errors
    /// `CONFIG`, with the source and the key.
    pub fn of(settings: &Settings) -> Result<Config> {
        let mut config: Config = settings.read()?;
        if config.transactors.is_empty() {
            return Err(Error::new(Code::Config, "'transactors' must list at least one address")
                .with("field", "transactors"));
        }
        Quotas::new(config.quotas, &config.principals)?;
        config.tracing.check()?;
        config.check()?;
        let file = settings.path().and_then(Path::parent);
        config.base = file.unwrap_or(Path::new("")).to_path_buf();
        let tls = &mut config.tls;
        for (key, file) in [("tls.ca", &mut tls.ca), ("tls.cert", &mut tls.cert), ("tls.key", &mut tls.key)] {
            settings.resolve_path(key, file);
        }
        if let Some(dir) = &mut config.queries.spill_dir {
            settings.resolve_path("queries.spill_dir", dir);
        }
        if let Some(file) = &mut config.auth.pairs_file {
            settings.resolve_path("auth.pairs_file", file);
        }
        config.jwt.resolve_paths(settings);
        config.web.resolve_paths(settings);
        config.audit.resolve_paths(settings);
        Ok(config)
    }

    /// Validates the database names, and the authentication and HTTP settings. A server also does this when it starts.
    ///
    /// # Errors
    /// `CONFIG`, with the key. The error never quotes a secret.
    pub fn check(&self) -> Result<()> {
        self.databases.iter().flatten().try_for_each(|name| check_database(name))?;
        self.auth.check()?;
        if self.databases.is_none() && self.auth.has_writer_pairs() && !self.auth.disabled {
            let message =
                "a key pair can write to every served database, so the server must name its databases";
            return Err(Error::new(Code::Config, message)
                .with("field", "databases")
                .hint("list them with -d or in the setting databases; '*' stands for all"));
        }
        self.web.check(&self.auth)?;
        self.http.check(&self.auth)?;
        self.jwt.check()
    }

    /// The names of the served databases, or `None` for all.
    pub(crate) fn served_databases(&self) -> Option<Vec<String>> {
        self.databases.clone().filter(|names| names.iter().all(|name| name != "*"))
    }

    /// Converts the cache settings for the store. The memory cache gets at most three fifths of the memory limit, or it
    /// would leave no room for queries.
    #[must_use]
    pub fn caches(&self) -> Caches {
        let limit_bytes = self.memory.limit_bytes();
        let caches = self.cache.caches_within(&self.base, limit_bytes);
        Caches { memory_bytes: caches.memory_bytes.min(limit_bytes / 5 * 3), ..caches }
    }

    /// Fills in the settings that derive from the host name, so that many servers can share one file.
    #[must_use]
    pub fn of_host(mut self, host: &str) -> Config {
        if self.id.is_empty() {
            self.id = if host.is_empty() { "peer".to_owned() } else { host.to_owned() };
        }
        self.advertise = self.advertise.map(|address| address.replace("{host}", host));
        self
    }

    /// Converts the certificate paths for the transport.
    #[must_use]
    pub fn tls_files(&self) -> TlsFiles {
        TlsFiles { ca: self.tls.ca.clone(), cert: self.tls.cert.clone(), key: self.tls.key.clone() }
    }
}

fn check_database(name: &str) -> Result<()> {
    if name == "*" || check_name(name).is_ok() {
        return Ok(());
    }
    Err(Error::new(Code::Config, format!("invalid database name {name:?}"))
        .with("field", "databases")
        .hint(format!("use up to {MAX_NAME_BYTES} letters, digits and hyphens")))
}
