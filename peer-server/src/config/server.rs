//! The complete configuration of a peer server.
//!
//! Programs can build a [`Config`] and its tables as literals, so those types cannot get new fields. New keys are added
//! here instead.

use std::num::NonZeroUsize;
use std::ops::RangeInclusive;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_peer::Loading;
use annals_transport::{JwtIssuers, Settings};
use serde::Deserialize;

use super::Config;
use crate::Result;

/// The keys and tables that [`Config`] does not read.
const OWN_KEYS: [&str; 6] = [
    "jwt",
    "loading",
    "http.cache_key_has_authorization",
    "web.console",
    "web.idle_timeout_seconds",
    "web.anonymous_idle_timeout_seconds",
];
const IDLE_SECONDS: RangeInclusive<u64> = 1..=3600;
/// By default, one database is kept in memory per this much of the memory limit.
const MEMORY_PER_DATABASE: u64 = 192 << 10;
/// The memory limit divided by this is [`Loading::max_backlog_bytes`].
const LIMIT_PER_BACKLOG: u64 = 8;

/// Every setting of a peer server.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ServerConfig {
    /// Most of the settings. Its `jwt` is not used.
    pub core: Config,
    /// The issuers whose JWTs are accepted.
    pub jwt: JwtIssuers,
    /// Whether all shared caches keep the responses of different credentials apart. `http.cache_public` requires it.
    pub cache_key_has_authorization: bool,
    /// Whether the web listener serves the console.
    pub web_console: bool,
    /// How long a connection of the web listener that has carried a valid credential waits for a request.
    pub web_idle_timeout: Duration,
    /// The same for any other connection.
    pub web_anonymous_idle_timeout: Duration,
    /// The number of databases to keep in memory. The default follows from the memory limit.
    pub max_databases: Option<NonZeroUsize>,
    /// A catalog of at most this many databases is loaded completely.
    pub preload_databases: usize,
    /// The longest that a starting server warms its cache before it is ready.
    pub warm_up: Duration,
}

/// [`OWN_KEYS`], as a file has them.
#[derive(Default, Deserialize)]
#[serde(default)]
struct OwnKeys {
    jwt: JwtIssuers,
    http: HttpKeys,
    web: WebKeys,
    loading: LoadingKeys,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, default)]
struct LoadingKeys {
    max_databases: Option<NonZeroUsize>,
    preload: usize,
    warm_up_seconds: u32,
}

impl Default for LoadingKeys {
    fn default() -> LoadingKeys {
        LoadingKeys { max_databases: None, preload: 1000, warm_up_seconds: 30 }
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct HttpKeys {
    cache_key_has_authorization: bool,
}

#[derive(Deserialize)]
#[serde(default)]
struct WebKeys {
    console: bool,
    idle_timeout_seconds: u64,
    anonymous_idle_timeout_seconds: u64,
}

impl Default for WebKeys {
    fn default() -> WebKeys {
        WebKeys { console: false, idle_timeout_seconds: 75, anonymous_idle_timeout_seconds: 5 }
    }
}

impl From<Config> for ServerConfig {
    fn from(mut core: Config) -> ServerConfig {
        let jwt = std::mem::take(&mut core.jwt).into();
        ServerConfig::new(core, OwnKeys { jwt, ..OwnKeys::default() })
    }
}

impl ServerConfig {
    /// Builds the configuration from a process's combined settings.
    ///
    /// # Errors
    /// `CONFIG`, with the source and the key.
    pub fn of(settings: &Settings) -> Result<ServerConfig> {
        let own = settings.read()?;
        let core = settings.read_without::<Config>(&OWN_KEYS)?.completed(settings)?;
        let mut config = ServerConfig::new(core, own);
        config.check()?;
        config.jwt.resolve_paths(settings);
        Ok(config)
    }

    pub(crate) fn check(&self) -> Result<()> {
        self.core.check()?;
        self.jwt.check()?;
        if self.web_console && self.core.web.listen.is_none() {
            let error = Error::new(Code::Config, "web.console is set, but web.listen is not");
            return Err(error
                .with("field", "web.listen")
                .hint("set it to an address such as 127.0.0.1:7090"));
        }
        let (idle, anonymous) = (self.web_idle_timeout.as_secs(), self.web_anonymous_idle_timeout.as_secs());
        let (key, expected) = if !IDLE_SECONDS.contains(&idle) {
            ("web.idle_timeout_seconds", IDLE_SECONDS.end().to_string())
        } else if !(*IDLE_SECONDS.start()..=idle).contains(&anonymous) {
            ("web.anonymous_idle_timeout_seconds", format!("web.idle_timeout_seconds, which is {idle}"))
        } else {
            return Ok(());
        };
        let message = format!("{key} must be between {} and {expected}", IDLE_SECONDS.start());
        Err(Error::new(Code::Config, message).with("field", key))
    }

    /// Converts the `[loading]` table for the peer.
    pub(crate) fn loading(&self) -> Loading {
        let fitting = (self.core.memory.limit_bytes() / MEMORY_PER_DATABASE).max(1);
        let fitting = usize::try_from(fitting).unwrap_or(usize::MAX);
        let mut loading = Loading::up_to(self.max_databases.map_or(fitting, usize::from));
        loading.preload = self.preload_databases;
        loading.has_disk_cache = self.core.caches().disk.is_some();
        loading.max_backlog_bytes = self.core.memory.limit_bytes() / LIMIT_PER_BACKLOG;
        loading
    }

    fn new(core: Config, OwnKeys { jwt, http, web, loading }: OwnKeys) -> ServerConfig {
        ServerConfig {
            core,
            jwt,
            cache_key_has_authorization: http.cache_key_has_authorization,
            web_console: web.console,
            web_idle_timeout: Duration::from_secs(web.idle_timeout_seconds),
            web_anonymous_idle_timeout: Duration::from_secs(web.anonymous_idle_timeout_seconds),
            max_databases: loading.max_databases,
            preload_databases: loading.preload,
            warm_up: Duration::from_secs(loading.warm_up_seconds.into()),
        }
    }
}
