//! The configuration of a peer server: one TOML file.

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use annals_edn::{Code, Error};
use annals_peer::query::{QueryLimits, Resources, SpillSpace};
use annals_peer::spill::SpillFolder;
use annals_peer::store::{CacheConfig, Caches};
use annals_transport::{Settings, TlsFiles};
use serde::Deserialize;

use crate::Result;

/// What a peer server is started with. Relative paths are relative to the file.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// the cluster it belongs to
    pub cluster_id: String,
    /// its name in that cluster; empty until [`Config::of_host`] names it after its host
    #[serde(default)]
    pub id: String,
    /// where it listens, `host:port`; port 0 takes any free one
    pub listen: String,
    /// where probes and metrics are answered over plain HTTP, `host:port`; nowhere if there is no such line
    #[serde(default)]
    pub health_listen: Option<String>,
    /// where clients reach it, if not where it listens; `{host}` stands for the host's name
    #[serde(default)]
    pub advertise: Option<String>,
    /// transactors, `host:port`
    pub transactors: Vec<String>,
    /// the store that all processes share: a folder or a bucket; empty where each transactor keeps its own, and lends them
    #[serde(default)]
    pub store: String,
    /// the databases to serve; every one of the group if there is no such line
    #[serde(default)]
    pub databases: Option<Vec<String>>,
    /// what each query may take
    #[serde(default)]
    pub limits: Limits,
    /// what all queries share
    #[serde(default)]
    pub queries: Queries,
    /// how much it keeps of the segments that it reads
    #[serde(default)]
    pub cache: CacheConfig,
    /// its certificate
    pub tls: Tls,
    /// the folder of the file
    #[serde(skip)]
    pub base: PathBuf,
}

/// What one query may take at most; its time is named by the request.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// rows that its steps together may make
    pub rows: u64,
    /// bytes that rows held at one time may take, about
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

/// Cores and disk for large queries.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Queries {
    /// queries take more threads while fewer than these are at work; those of the machine or container
    pub cores: Option<NonZeroUsize>,
    /// of one query at most; as many as cores
    pub threads: Option<NonZeroUsize>,
    /// bytes that all may hold on a disk; with 0 what does not fit the memory is refused
    #[serde(deserialize_with = "annals_peer::store::config::bytes")]
    pub spill: u64,
    /// where; the system's folder of temporary files
    pub spill_dir: Option<PathBuf>,
}

impl Default for Queries {
    fn default() -> Queries {
        Queries { cores: None, threads: None, spill: 8 << 30, spill_dir: None }
    }
}

impl Queries {
    /// As the engine takes them.
    ///
    /// # Errors
    /// `CONFIG` for a folder that was named and cannot be written.
    pub fn resources(&self) -> Result<Resources> {
        let cores = self.cores.or_else(|| std::thread::available_parallelism().ok()).map_or(1, usize::from);
        let resources = Resources::new(cores).with_threads_per_query(self.threads.map_or(cores, usize::from));
        if self.spill == 0 {
            return Ok(resources);
        }
        let folder = SpillFolder::new(self.spill_dir.clone().unwrap_or_else(std::env::temp_dir), self.spill);
        if let Some(dir) = &self.spill_dir
            && let Err(error) = folder.create()
        {
            let message = format!("no file can be made in {}: {}", dir.display(), error.kind());
            return Err(Error::new(Code::Config, message)
                .with("field", "queries.spill_dir")
                .hint("name a folder that exists and that this user may write"));
        }
        Ok(resources.with_spill(folder))
    }
}

/// Certificate files.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tls {
    /// the authority, PEM
    pub ca: PathBuf,
    /// the certificate, PEM
    pub cert: PathBuf,
    /// its key, PEM
    pub key: PathBuf,
}

impl Config {
    /// Reads a configuration file, and nothing else.
    ///
    /// # Errors
    /// `FILE_NOT_FOUND`, or `CONFIG` with line and key.
    pub fn load(file: &Path) -> Result<Config> {
        Self::of(&Settings::file(file)?)
    }

    /// Reads what a process is told.
    ///
    /// # Errors
    /// `CONFIG`, naming the place and the key.
    pub fn of(settings: &Settings) -> Result<Config> {
        let mut config: Config = settings.read()?;
        if config.transactors.is_empty() {
            return Err(Error::new(Code::Config, "'transactors' names none").with("field", "transactors"));
        }
        let file = settings.path().and_then(Path::parent);
        config.base = file.unwrap_or(Path::new("")).to_path_buf();
        let tls = &mut config.tls;
        for (key, file) in [("tls.ca", &mut tls.ca), ("tls.cert", &mut tls.cert), ("tls.key", &mut tls.key)] {
            settings.place_beside_file(key, file);
        }
        if let Some(dir) = &mut config.queries.spill_dir {
            settings.place_beside_file("queries.spill_dir", dir);
        }
        Ok(config)
    }

    /// The caches as the store takes them.
    #[must_use]
    pub fn caches(&self) -> Caches {
        self.cache.caches(&self.base)
    }

    /// Fills in what the file leaves to the name of the host, so that many servers can have the same file.
    #[must_use]
    pub fn of_host(mut self, host: &str) -> Config {
        if self.id.is_empty() {
            self.id = if host.is_empty() { "peer".to_owned() } else { host.to_owned() };
        }
        self.advertise = self.advertise.map(|address| address.replace("{host}", host));
        self
    }

    /// The certificate files as the transport takes them.
    #[must_use]
    pub fn tls_files(&self) -> TlsFiles {
        TlsFiles { ca: self.tls.ca.clone(), cert: self.tls.cert.clone(), key: self.tls.key.clone() }
    }
}
