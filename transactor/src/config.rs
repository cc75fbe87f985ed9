//! A transactor's configuration, as its TOML file says it.
//!
//! ```toml
//! cluster_id = "music"
//! node_id = 1                  # left out: one more than the number at the end of the host's name
//! listen = "0.0.0.0:4401"
//! health_listen = "0.0.0.0:4402" # probes over plain HTTP; left out: none
//! data_dir = "data"            # left out: nothing is kept
//! store = "file:///srv/annals" # segments that all processes share, s3://bucket too; left out: each keeps its own in data_dir
//! serve_bytes_per_second = 0   # how much of them other nodes may fetch from this one; 0: no bound
//! bootstrap = true             # founds the group once all members are there and new; on one or on all of them
//! members = [{ id = 1, addr = "a.example:4401" }, { id = 2, addr = "b.example:4401" }]
//!
//! # instead of members, for one that joins a group that is there:
//! join = ["a.example:4401"]    # any of its members
//! advertise = "c.example:4401" # where the others reach this one; left out: localhost and the port of listen.
//!                              # `{host}` in it stands for the host's name
//!
//! rejoin = false               # true: with an empty data directory it asks the group by itself to be filled again
//! enroll = false               # true: a new member asks the group by itself to be added and given a vote
//!
//! [raft]                        # left out: for members that reach one another within 20 ms
//! heartbeat_ms = 75             # how often a leader speaks, and the longest that an answer may take
//! election_min_ms = 225         # a leader's silence after which the others elect, at least; left out: 3 heartbeats
//! election_max_ms = 450         # at most, and how long a leader may write without hearing a majority; left out: 6
//!
//! [tls]
//! ca = "ca.pem"
//! cert = "node-1.pem"
//! key = "node-1.key"
//!
//! [limits]                      # what one transaction may be; left out: these
//! transaction_datoms = 200000   # assertions and retractions, after expansion
//! transaction_bytes = 4194304   # bytes, after expansion
//! string_bytes = 1048576        # bytes of a string, uri, keyword or symbol
//! blob_bytes = 1048576          # bytes of a value of type bytes
//! nesting = 128                 # maps and calls within one another; at most 1024
//! fuel = 1000000                # units of work of stored functions: rows read or made, parts of forms
//! ```
//!
//! Members with different limits decide differently as they lead: give all of them the same.
//!
//! Relative paths are relative to the file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use annals_db::Limits;
use annals_edn::{Code, Error};
use annals_store::CacheConfig;
use annals_store::config::bytes;
use annals_transport::{Settings, TlsFiles};
use serde::Deserialize;

use crate::raft::{Member, NodeId};

/// The most that a transaction may take in the log, the values that it supersedes included. With what is beside it, it
/// must fit a message between members, a frame of the feed and a log leaf, 64 MiB each: the group could not get past
/// it.
pub const MAX_BODY_BYTES: usize = 48 << 20;

/// Everything a transactor is told.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The cluster; certificates carry it too.
    pub cluster_id: String,
    /// This member. Never given to another member, ever. 0 until [`Config::of_host`] names it after its host.
    #[serde(default)]
    pub node_id: NodeId,
    /// Host and port; port 0 takes any free one.
    pub listen: String,
    /// Host and port for probes over plain HTTP; none where absent.
    #[serde(default)]
    pub health_listen: Option<String>,
    /// Where log and snapshot are kept; nothing is kept without.
    #[serde(default)]
    pub data_dir: Option<PathBuf>,
    /// The store that all processes share: the URL of a folder or a bucket. Without it each member keeps its own
    /// segments in its data directory, and one that keeps nothing builds no index.
    #[serde(default)]
    pub store: Option<String>,
    /// The most that other nodes may fetch of segments from this one; 0 for no bound.
    #[serde(default, deserialize_with = "bytes")]
    pub serve_bytes_per_second: u64,
    /// How much it keeps of the segments that it reads.
    #[serde(default)]
    pub cache: CacheConfig,
    /// Founds the group once all its members are there and new.
    #[serde(default)]
    pub bootstrap: bool,
    /// The members of a new group. Empty: this one alone.
    #[serde(default)]
    pub members: Vec<MemberConfig>,
    /// Members of the group that this one is to be added to.
    #[serde(default)]
    pub join: Vec<String>,
    /// Host and port where the others reach this member, if no list of members says so.
    #[serde(default)]
    pub advertise: Option<String>,
    /// With an empty data directory it asks the group by itself to put it in its old place.
    #[serde(default)]
    pub rejoin: bool,
    /// A new member asks the group by itself to be added and given a vote. One that `members` does not list joins
    /// those.
    #[serde(default)]
    pub enroll: bool,
    /// How the group keeps time.
    #[serde(default)]
    pub raft: RaftTimes,
    /// Where the certificates are.
    pub tls: TlsConfig,
    /// When the index is built.
    #[serde(default)]
    pub index: IndexConfig,
    /// What one transaction may be.
    #[serde(default)]
    pub limits: LimitsConfig,
}

/// The most that one transaction may be, and a value of it.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LimitsConfig {
    /// Assertions and retractions, after expansion.
    pub transaction_datoms: usize,
    /// Bytes, after expansion.
    #[serde(deserialize_with = "bytes")]
    pub transaction_bytes: usize,
    /// Bytes of a string, uri, keyword or symbol.
    #[serde(deserialize_with = "bytes")]
    pub string_bytes: usize,
    /// Bytes of a value of type bytes.
    #[serde(deserialize_with = "bytes")]
    pub blob_bytes: usize,
    /// Maps and calls within one another; at most [`MAX_NESTING`].
    pub nesting: usize,
    /// Units of work that stored functions may do.
    pub fuel: u64,
}

/// Deeper nesting would need more stack than evaluation has.
pub const MAX_NESTING: usize = 1024;

impl Default for LimitsConfig {
    fn default() -> Self {
        let Limits { datoms, bytes, string_bytes, blob_bytes, nesting, fuel } = Limits::default();
        Self { transaction_datoms: datoms, transaction_bytes: bytes, string_bytes, blob_bytes, nesting, fuel }
    }
}

impl LimitsConfig {
    /// As evaluation takes them.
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
    /// Its number.
    pub id: NodeId,
    /// Host and port where the others reach it.
    pub addr: String,
}

/// How the group keeps time; every member should have the same.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RaftTimes {
    /// Between two heartbeats of a leader, and the longest that their answers may take.
    pub heartbeat_ms: Option<u64>,
    /// The least silence of a leader after which others stand for election.
    pub election_min_ms: Option<u64>,
    /// The most; also how long a leader may write without hearing a majority.
    pub election_max_ms: Option<u64>,
}

/// The shortest and the longest heartbeat.
const HEARTBEAT_MS: std::ops::RangeInclusive<u64> = 10..=10_000;

/// The longest silence of a leader: nobody writes meanwhile.
const ELECTION_MAX_MS: u64 = 600_000;

impl RaftTimes {
    /// Heartbeat, least and most silence, milliseconds.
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
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsConfig {
    /// The authorities to trust.
    pub ca: PathBuf,
    /// This member's certificate.
    pub cert: PathBuf,
    /// Its key.
    pub key: PathBuf,
}

/// When novelty becomes segments, and when writers have to wait for that.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct IndexConfig {
    /// An index job starts at so many bytes of novelty.
    #[serde(deserialize_with = "bytes")]
    pub threshold_bytes: u64,
    /// Beyond it new transactions are refused as busy.
    #[serde(deserialize_with = "bytes")]
    pub max_bytes: u64,
    /// How long the segments of an index stay that a newer one has replaced.
    pub retain_seconds: u64,
}

impl Default for IndexConfig {
    fn default() -> Self {
        Self { threshold_bytes: 32 << 20, max_bytes: 256 << 20, retain_seconds: 900 }
    }
}

impl Config {
    /// Reads the file at `path`, and nothing else.
    ///
    /// # Errors
    /// `FILE_NOT_FOUND`; `CONFIG`, naming line and field.
    pub fn read(path: &Path) -> Result<Self, Error> {
        Self::of(&Settings::file(path)?)
    }

    /// Reads what a process is told.
    ///
    /// # Errors
    /// `CONFIG`, naming the place and the field.
    pub fn of(settings: &Settings) -> Result<Self, Error> {
        let mut config: Config = settings.read()?;
        let tls = &mut config.tls;
        for (key, file) in [("tls.ca", &mut tls.ca), ("tls.cert", &mut tls.cert), ("tls.key", &mut tls.key)] {
            settings.place_beside_file(key, file);
        }
        config.data_dir.iter_mut().for_each(|dir| settings.place_beside_file("data_dir", dir));
        config.check()?;
        Ok(config)
    }

    /// # Errors
    /// `CONFIG`, naming the field that is wrong or does not go with another.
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
        if self.of_several() && self.data_dir.is_none() {
            let message =
                "data_dir is required in a multi-member cluster: acknowledged writes must survive a restart";
            return Err(Error::new(Code::Config, message).with("field", "data_dir"));
        }
        if !self.join.is_empty() && (self.bootstrap || !members.is_empty()) {
            let message = "join cannot be combined with members or bootstrap: join is for an existing cluster, and they \
             create a new one";
            return Err(Error::new(Code::Config, message).with("field", "join"));
        }
        self.raft.check()
    }

    /// True unless this member is a group by itself.
    #[must_use]
    pub fn of_several(&self) -> bool {
        self.members.iter().any(|member| member.id != self.node_id) || !self.join.is_empty()
    }

    /// Whether it founds a group with the others that are configured, once all are there and new.
    #[must_use]
    pub fn founds(&self) -> bool {
        self.bootstrap
            && (self.members.is_empty() || self.members.iter().any(|member| member.id == self.node_id))
    }

    /// Fills in what the file leaves to the name of the host: this member's number, and `{host}` in `advertise`. So all
    /// members of a group can have the same file.
    ///
    /// # Errors
    /// `CONFIG`: there is no number in the name either; those of [`Config::check`].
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

/// One more than the number at the end of a host's name, whose first is 0.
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
        assert_eq!(config.index.threshold_bytes, 32 << 20);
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
    fn a_member_of_several_that_keeps_nothing_is_refused() {
        let error = read(&TEXT.replace("data_dir = \"data\"", "")).unwrap_err();
        assert!(error.message().contains("data_dir"), "{error}");
    }

    #[test]
    fn limits_are_given_one_by_one() {
        let limits = read(&format!("{TEXT}[limits]\ntransaction_datoms = 10")).unwrap().limits.limits();
        assert_eq!((limits.datoms, limits.bytes, limits.nesting), (10, 4 << 20, 128));
    }
}
