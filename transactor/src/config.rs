//! The configuration of a transactor. `docs/configuration.md` describes every key.
//!
//! ```toml
//! cluster_id = "music"
//! node_id = 1                  # default: the number at the end of the host name, plus one
//! listen = "0.0.0.0:4401"
//! health_listen = "0.0.0.0:4402" # health probes over plain HTTP; default: none
//! data_dir = "data"
//! store = "file:///srv/annals" # shared segment store, or s3://bucket; default: a local store in data_dir
//! serve_bytes_per_second = 0   # rate limit for serving segments to other nodes; 0: unlimited
//! function_timeout_ms = 0      # time limit for the stored functions of a transaction; 0: unlimited
//! bootstrap = true             # bootstrap once all members are reachable and new; set on one or all members
//! members = [{ id = 1, addr = "a.example:4401" }, { id = 2, addr = "b.example:4401" }]
//!
//! # instead of members, to join an existing cluster:
//! join = ["a.example:4401"]    # any of its members
//! advertise = "c.example:4401" # this member's address; default: localhost and the port of listen.
//!                              # `{host}` is replaced by the host name
//!
//! rejoin = false               # true: automatically rejoin after starting with an empty data directory
//! enroll = false               # true: a new member automatically requests to be added and promoted
//!
//! [raft]                        # the defaults suit members within 20 ms of each other
//! heartbeat_ms = 75             # heartbeat interval and response timeout
//! election_min_ms = 225         # minimum election timeout; default: 3 heartbeats
//! election_max_ms = 450         # maximum election timeout and the leader's lease; default: 6 heartbeats
//!
//! [memory]
//! limit = "2GiB"                # default: the limit of the cgroup, or the memory of the host
//!
//! [tls]
//! ca = "ca.pem"
//! cert = "node-1.pem"
//! key = "node-1.key"
//!
//! [limits]                      # transaction limits, with their defaults
//! transaction_datoms = 200000   # assertions and retractions, after expansion
//! transaction_bytes = 4194304   # bytes, after expansion
//! string_bytes = 1048576        # bytes of a string, uri, keyword or symbol
//! blob_bytes = 1048576          # bytes of a value of type bytes
//! nesting = 128                 # nesting depth of maps and calls; at most 1024
//! fuel = 1000000                # units of work of stored functions: rows read or produced, parts of forms
//! ```
//!
//! Give all members the same limits, because the current leader's limits apply. Relative paths are resolved against the
//! directory of the file.

mod budget;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use annals_db::Limits;
use annals_edn::{Code, Error};
use annals_server::{AuditConfig, JwtConfig, TracingConfig};
use annals_store::config::bytes;
use annals_store::{CacheConfig, Caches, MemoryConfig};
use annals_transport::secrets::shown;
use annals_transport::{Settings, TlsFiles};
use serde::Deserialize;

use crate::raft::{Member, NodeId};

pub use annals_transactions::MAX_BODY_BYTES;
pub use budget::MIN_MEMORY_BYTES;
pub(crate) use budget::MemoryBudget;

/// The configuration of a transactor.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The cluster id, which certificates also contain.
    pub cluster_id: String,
    /// This member's number, which must never be reused. 0 until [`Config::of_host`] derives it from the host name.
    #[serde(default)]
    pub node_id: NodeId,
    /// The host and port to listen on. Port 0 selects a free port.
    pub listen: String,
    /// The host and port for health probes over plain HTTP, if any.
    #[serde(default)]
    pub health_listen: Option<String>,
    /// The directory for the log and the snapshot. Settings must name one. A program that runs a member in memory removes
    /// it afterwards.
    #[serde(default)]
    pub data_dir: Option<PathBuf>,
    /// The URL of the directory or bucket that all processes share as their store. Without it, each member stores
    /// segments in its data directory, and a member without a data directory builds no indexes.
    #[serde(default)]
    pub store: Option<String>,
    /// The rate limit for serving segments to other nodes; 0 means unlimited.
    #[serde(default, deserialize_with = "bytes")]
    pub serve_bytes_per_second: u64,
    /// How long the stored functions, predicates and policies of one transaction may run; 0 means unlimited.
    #[serde(default)]
    pub function_timeout_ms: u64,
    /// The memory limit, from which the sizes of caches and buffers derive.
    #[serde(default)]
    pub memory: MemoryConfig,
    /// The sizes of the segment caches.
    #[serde(default)]
    pub cache: CacheConfig,
    /// Bootstraps the cluster once all its members are reachable and new.
    #[serde(default)]
    pub bootstrap: bool,
    /// The members of a new cluster. If empty, this is the only member.
    #[serde(default)]
    pub members: Vec<MemberConfig>,
    /// Addresses of members of an existing cluster to join.
    #[serde(default)]
    pub join: Vec<String>,
    /// The host and port at which other members reach this one, unless `members` specifies them.
    #[serde(default)]
    pub advertise: Option<String>,
    /// Automatically replaces its former self when it starts with an empty data directory.
    #[serde(default)]
    pub rejoin: bool,
    /// Automatically requests to be added and promoted to voter. A member that `members` does not list joins the listed
    /// ones.
    #[serde(default)]
    pub enroll: bool,
    /// Raft timeouts.
    #[serde(default)]
    pub raft: RaftTimes,
    /// Certificate files.
    pub tls: TlsConfig,
    /// Trace export, which the program's `main` starts.
    #[serde(default)]
    pub tracing: TracingConfig,
    /// The issuers whose JWTs are accepted from clients that connect directly.
    #[serde(default)]
    pub jwt: JwtConfig,
    /// The audit log.
    #[serde(default)]
    pub audit: AuditConfig,
    /// Indexing thresholds.
    #[serde(default)]
    pub index: IndexConfig,
    /// Transaction limits.
    #[serde(default)]
    pub limits: LimitsConfig,
    /// The sizes that [`Config::of`] derived from the memory limit.
    #[serde(skip)]
    pub(crate) budget: MemoryBudget,
}

/// The limits on a transaction and its values.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LimitsConfig {
    /// The maximum number of assertions and retractions, after expansion.
    pub transaction_datoms: usize,
    /// The maximum size after expansion.
    #[serde(deserialize_with = "bytes")]
    pub transaction_bytes: usize,
    /// The maximum size of a string, URI, keyword or symbol.
    #[serde(deserialize_with = "bytes")]
    pub string_bytes: usize,
    /// The maximum size of a value of type bytes.
    #[serde(deserialize_with = "bytes")]
    pub blob_bytes: usize,
    /// The maximum nesting depth of maps and calls; at most [`MAX_NESTING`].
    pub nesting: usize,
    /// The maximum units of work for stored functions.
    pub fuel: u64,
}

/// The upper bound of [`LimitsConfig::nesting`]. Deeper nesting would overflow the evaluator's stack.
pub const MAX_NESTING: usize = 1024;

impl Default for LimitsConfig {
    fn default() -> Self {
        let Limits { datoms, bytes, string_bytes, blob_bytes, nesting, fuel } = Limits::default();
        Self { transaction_datoms: datoms, transaction_bytes: bytes, string_bytes, blob_bytes, nesting, fuel }
    }
}

impl LimitsConfig {
    /// Converts to the limits that evaluation uses.
    #[must_use]
    pub fn limits(&self) -> Limits {
        let Self { transaction_datoms: datoms, transaction_bytes: bytes, string_bytes, blob_bytes, .. } =
            *self;
        Limits { datoms, bytes, string_bytes, blob_bytes, nesting: self.nesting, fuel: self.fuel }
    }
}

/// One member of the group.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberConfig {
    /// The member number.
    pub id: NodeId,
    /// The host and port at which other members reach it.
    pub addr: String,
}

/// Raft timeouts, which should be the same on every member.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RaftTimes {
    /// The interval between heartbeats, and the timeout for their responses.
    pub heartbeat_ms: Option<u64>,
    /// The minimum time without contact from a leader before a follower starts an election.
    pub election_min_ms: Option<u64>,
    /// The maximum election timeout, and how long a leader may accept writes without contact from a majority.
    pub election_max_ms: Option<u64>,
}

/// The valid range of the heartbeat interval.
const HEARTBEAT_MS: std::ops::RangeInclusive<u64> = 10..=10_000;

/// The upper bound of the election timeout, during which writes are unavailable.
const ELECTION_MAX_MS: u64 = 600_000;

impl RaftTimes {
    /// Returns the heartbeat interval and the minimum and maximum election timeouts in milliseconds, with defaults
    /// applied.
    #[must_use]
    pub fn resolved(&self) -> (u64, u64, u64) {
        let heartbeat = self.heartbeat_ms.unwrap_or(75);
        let least = self.election_min_ms.unwrap_or(heartbeat.saturating_mul(3));
        (heartbeat, least, self.election_max_ms.unwrap_or(least.saturating_mul(2)))
    }

    fn check(&self) -> Result<(), Error> {
        let (heartbeat, least, most) = self.resolved();
        let (field, message) = if !HEARTBEAT_MS.contains(&heartbeat) {
            let (from, to) = (HEARTBEAT_MS.start(), HEARTBEAT_MS.end());
            ("raft.heartbeat_ms", format!("heartbeat_ms is {heartbeat}, but must be between {from} and {to}"))
        } else if least < 2 * heartbeat {
            let message = format!(
                "election_min_ms is {least}, but must be at least twice heartbeat_ms: a single late \
                 heartbeat would start an election"
            );
            ("raft.election_min_ms", message)
        } else if most > ELECTION_MAX_MS {
            let message = format!("election_max_ms is {most}, but must be at most {ELECTION_MAX_MS}");
            ("raft.election_max_ms", message)
        } else if most <= least {
            (
                "raft.election_max_ms",
                format!("election_max_ms is {most}, but must be greater than election_min_ms ({least})"),
            )
        } else {
            return Ok(());
        };
        let hint = format!(
            "for this heartbeat interval, use election_min_ms = {}, election_max_ms = {}",
            3 * heartbeat,
            6 * heartbeat
        );
        Err(Error::new(Code::Config, message).hint(hint).with("field", field))
    }
}

/// PEM files.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsConfig {
    /// The trusted CA certificates.
    pub ca: PathBuf,
    /// This member's certificate.
    pub cert: PathBuf,
    /// This member's private key.
    pub key: PathBuf,
}

// The key may be PEM text.
impl std::fmt::Debug for TlsConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TlsConfig")
            .field("ca", &shown(&self.ca))
            .field("cert", &shown(&self.cert))
            .field("key", &shown(&self.key))
            .finish()
    }
}

/// The thresholds for indexing and write backpressure. The defaults suit ample memory; [`Config::of`] lowers them to
/// fit the memory limit.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct IndexConfig {
    /// The amount of novelty that starts an index job.
    #[serde(deserialize_with = "bytes")]
    pub threshold_bytes: u64,
    /// The amount of novelty above which new transactions are rejected as busy.
    #[serde(deserialize_with = "bytes")]
    pub max_bytes: u64,
    /// How long the segments of a superseded index are retained.
    pub retain_seconds: u64,
}

impl Default for IndexConfig {
    fn default() -> Self {
        Self { threshold_bytes: 32 << 20, max_bytes: 256 << 20, retain_seconds: 900 }
    }
}

impl Config {
    /// Reads the file at `path`, ignoring the environment and flags.
    ///
    /// # Errors
    /// `FILE_NOT_FOUND`; `CONFIG`, with the line and field.
    pub fn read(path: &Path) -> Result<Self, Error> {
        Self::of(&Settings::file(path)?)
    }

    /// Reads the configuration from the combined settings of a process.
    ///
    /// # Errors
    /// `CONFIG`, with the source and the field.
    pub fn of(settings: &Settings) -> Result<Self, Error> {
        let mut config: Config = settings.read()?;
        let tls = &mut config.tls;
        for (key, file) in [("tls.ca", &mut tls.ca), ("tls.cert", &mut tls.cert), ("tls.key", &mut tls.key)] {
            settings.resolve_path(key, file);
        }
        let Some(data_dir) = &mut config.data_dir else {
            let message = "data_dir is required, because acknowledged writes must survive a restart";
            let hint = "set data_dir; for a server that keeps nothing, run 'annals dev --memory'";
            return Err(Error::new(Code::Config, message).with("field", "data_dir").hint(hint));
        };
        settings.resolve_path("data_dir", data_dir);
        config.jwt.resolve_paths(settings);
        config.audit.resolve_paths(settings);
        config.check()?;
        config.jwt.check()?;
        config.tracing.check()?;
        let configured = |key, value| Ok::<_, Error>(settings.lookup(key)?.map(|_| value));
        let threshold = configured("index.threshold_bytes", config.index.threshold_bytes)?;
        let max = configured("index.max_bytes", config.index.max_bytes)?;
        let cache_bytes = config.caches().memory_bytes;
        config.budget = MemoryBudget::new(config.memory.limit_bytes(), cache_bytes, threshold, max);
        config.index.threshold_bytes = config.budget.threshold_bytes;
        config.index.max_bytes = config.budget.novelty_bytes;
        Ok(config)
    }

    /// The segment caches.
    #[must_use]
    pub fn caches(&self) -> Caches {
        let base = self.data_dir.as_deref().unwrap_or(Path::new("."));
        self.cache.caches_within(base, self.memory.limit_bytes())
    }

    /// Validates the configuration.
    ///
    /// # Errors
    /// `CONFIG`, with the field that is invalid or conflicts with another.
    pub fn check(&self) -> Result<(), Error> {
        let members = self.members();
        if members.len() != self.members.len() {
            return Err(Error::new(Code::Config, "two members have the same id").with("field", "members"));
        }
        if !self.enroll && self.node_id != 0 && !members.is_empty() && !members.contains_key(&self.node_id) {
            let message = format!("node {} is not among the members", self.node_id);
            return Err(Error::new(Code::Config, message).with("field", "node_id"));
        }
        if self.limits.nesting > MAX_NESTING {
            let message = format!("nesting is {}, but must be at most {MAX_NESTING}", self.limits.nesting);
            return Err(Error::new(Code::Config, message).with("field", "limits.nesting"));
        }
        let bytes = self.limits.transaction_bytes;
        if bytes > MAX_BODY_BYTES {
            let message = format!(
                "transaction_bytes is {bytes}, but must be at most {MAX_BODY_BYTES}, the maximum that \
                 followers accept"
            );
            return Err(Error::new(Code::Config, message).with("field", "limits.transaction_bytes"));
        }
        if let Some(limit) = self.memory.limit.filter(|limit| limit.as_u64() < MIN_MEMORY_BYTES) {
            let least = MIN_MEMORY_BYTES >> 20;
            let message = format!("the memory limit is {limit}, but must be at least {least} MiB");
            let error = Error::new(Code::Config, message).hint("specify a unit, as in \"2GiB\"");
            return Err(error.with("field", "memory.limit"));
        }
        if !self.join.is_empty() && (self.bootstrap || !members.is_empty()) {
            let message = "join cannot be combined with members or bootstrap: join is for an existing cluster, but members and bootstrap \
             create a new one";
            return Err(Error::new(Code::Config, message).with("field", "join"));
        }
        self.raft.check()
    }

    /// Whether the configuration refers to other members.
    #[must_use]
    pub fn of_several(&self) -> bool {
        self.members.iter().any(|member| member.id != self.node_id) || !self.join.is_empty()
    }

    /// Whether this member bootstraps a cluster with the configured members, once all are reachable and new.
    #[must_use]
    pub fn founds(&self) -> bool {
        self.bootstrap
            && (self.members.is_empty() || self.members.iter().any(|member| member.id == self.node_id))
    }

    /// Derives this member's number, if unset, and `{host}` in `advertise` from the host name, so that all members can
    /// share one file.
    ///
    /// # Errors
    /// `CONFIG` if the number is unset and the host name has none; errors of [`Config::check`].
    pub fn of_host(mut self, host: &str) -> Result<Self, Error> {
        if self.node_id == 0 {
            self.node_id = number_after(host).ok_or_else(|| {
                let message =
                    format!("node_id is not set, and the host name '{host}' does not end with a number");
                Error::new(Code::Config, message).with("field", "node_id")
            })?;
        }
        self.advertise = self.advertise.map(|address| address.replace("{host}", host));
        self.check()?;
        Ok(self)
    }

    /// The configured members by id.
    #[must_use]
    pub fn members(&self) -> BTreeMap<NodeId, Member> {
        let member = |member: &MemberConfig| {
            (member.id, Member { addr: member.addr.clone(), name: format!("transactor-{}", member.id) })
        };
        self.members.iter().map(member).collect()
    }

    /// The certificate files.
    #[must_use]
    pub fn tls_files(&self) -> TlsFiles {
        TlsFiles { ca: self.tls.ca.clone(), cert: self.tls.cert.clone(), key: self.tls.key.clone() }
    }
}

/// Returns the ordinal at the end of a host name plus one, because ordinals start at 0.
fn number_after(host: &str) -> Option<NodeId> {
    let name = host.split('.').next()?;
    let digits = name.trim_start_matches(|character: char| !character.is_ascii_digit());
    let digits = digits.rsplit(|character: char| !character.is_ascii_digit()).next()?;
    digits.parse::<u32>().ok().map(|ordinal| NodeId::from(ordinal) + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = r#"
        cluster_id = "music"
        node_id = 2
        listen = "127.0.0.1:0"
        data_dir = "data"
        members = [{ id = 1, addr = "a:1" }, { id = 2, addr = "b:1" }]
        tls = { ca = "ca.pem", cert = "/etc/n.pem", key = "n.key" }
    "#;

    fn read(text: &str) -> Result<Config, Error> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("t.toml");
        std::fs::write(&path, text).unwrap();
        Config::read(&path)
    }

    #[test]
    fn paths_are_relative_to_the_file() {
        let config = read(TEXT).unwrap();
        assert_eq!(config.tls.cert, Path::new("/etc/n.pem"));
        assert!(config.tls.ca.is_absolute() && config.data_dir.unwrap().ends_with("data"));
    }

    #[test]
    fn defaults_derive_from_the_memory_limit() {
        let sizes = |more: &str| {
            let config = read(&format!("{TEXT}{more}")).unwrap();
            let sizes = [config.caches().memory_bytes, config.index.threshold_bytes, config.index.max_bytes];
            sizes.map(|bytes| bytes >> 20)
        };
        assert_eq!(sizes("memory.limit = '1GiB'"), [256, 5, 21]);
        assert_eq!(sizes("memory.limit = '16GiB'"), [4096, 32, 256]);
        assert_eq!(sizes("memory.limit = '1GiB'\nindex.max_bytes = '256MiB'"), [256, 5, 256]);
        assert_eq!(sizes("memory.limit = '1GiB'\ncache.memory = '640MiB'"), [640, 2, 10]);
        let error = read(&format!("{TEXT}memory.limit = 512")).unwrap_err();
        assert_eq!(error.message(), "the memory limit is 512 B, but must be at least 128 MiB");
    }

    #[test]
    fn mistakes_are_named() {
        let message = |text: &str| read(text).unwrap_err().message().to_owned();
        assert!(message(&TEXT.replace("listen", "lisen")).contains("lisen"));
        assert!(message(&TEXT.replace("node_id = 2", "node_id = 3")).contains("not among the members"));
        assert!(message(&TEXT.replace("id = 2, addr", "id = 1, addr")).contains("same id"));
        assert!(message(&format!("{TEXT}[limits]\nnesting = 5000")).contains("at most 1024"));
        assert!(
            message(&format!("{TEXT}[limits]\ntransaction_bytes = 99000000"))
                .contains("the maximum that followers accept")
        );
    }

    #[test]
    fn members_that_share_a_file_are_named_after_their_hosts() {
        let text =
            TEXT.replace("node_id = 2", "enroll = true\nbootstrap = true\nadvertise = \"{host}.db:1\"");
        let of = |host: &str| read(&text).unwrap().of_host(host);
        let second = of("annals-transactor-1").unwrap();
        assert_eq!((second.node_id, second.founds()), (2, true));
        let third = of("annals2-transactor-2.example").unwrap();
        assert_eq!((third.node_id, third.founds(), third.of_several()), (3, false, true));
        assert_eq!(third.advertise.as_deref(), Some("annals2-transactor-2.example.db:1"));
        for nameless in ["", "db", "db-1-main", "db-99999999999"] {
            assert!(of(nameless).unwrap_err().message().contains("node_id"), "{nameless}");
        }
        let given = read(TEXT).unwrap().of_host("db-7").unwrap();
        assert_eq!(given.node_id, 2, "what the file says stands");
    }

    #[test]
    fn times_go_together() {
        let times = |text: &str| read(&format!("{TEXT}[raft]\n{text}")).map(|config| config.raft.resolved());
        assert_eq!(read(TEXT).unwrap().raft.resolved(), (75, 225, 450));
        assert_eq!(times("heartbeat_ms = 400").unwrap(), (400, 1_200, 2_400));
        for (text, named) in [
            ("heartbeat_ms = 2", "heartbeat_ms is 2"),
            ("heartbeat_ms = 400\nelection_min_ms = 450", "election_min_ms is 450"),
            ("election_max_ms = 200", "election_max_ms is 200"),
        ] {
            assert!(times(text).unwrap_err().message().contains(named), "{text}");
        }
    }

    #[test]
    fn every_member_needs_a_data_directory() {
        let several = TEXT.replace("data_dir = \"data\"", "");
        for text in [several.replace("{ id = 1, addr = \"a:1\" }, ", ""), several] {
            let error = read(&text).unwrap_err();
            assert_eq!(error.detail("field"), Some("data_dir"), "{error}");
        }
    }

    #[test]
    fn limits_are_given_one_by_one() {
        let limits = read(&format!("{TEXT}[limits]\ntransaction_datoms = 10")).unwrap().limits.limits();
        assert_eq!((limits.datoms, limits.bytes, limits.nesting), (10, 4 << 20, 128));
    }
}
