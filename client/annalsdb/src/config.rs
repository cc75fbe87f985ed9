//! The choice of a mode, and what each mode starts.

use std::path::Path;
use std::time::Duration;

use annals_client::{Client, Code, Error, Profile, Result};
use annals_peer::store::{CacheConfig, Location};
use annals_peer::{Peer, Selection, roots};
use annals_peer_server::server::in_process;
use annals_transport::TlsIdentity;
use annals_transport::auth::identity::Subject;
use annals_wire::v1;

/// How long a peer may take to reach a transactor.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(10);

/// Connects to `target`; see [`Config::parse`].
///
/// # Errors
/// Those of [`Config::parse`] and [`Config::connect`].
pub async fn connect(target: &str) -> Result<Client> {
    Config::parse(target)?.connect().await
}

/// Where the databases are, and where queries and transactions run.
#[derive(Clone, Debug)]
pub struct Config {
    mode: Mode,
    stores: Vec<Location>,
    selection: Selection,
}

#[derive(Clone, Debug)]
enum Mode {
    Thin(Profile),
    Peer(Profile),
    Standalone,
}

impl Config {
    /// Parses a target.
    ///
    /// | Target | Mode |
    /// |---|---|
    /// | `memory:`, a directory, or the URL of a store | [standalone](Config::standalone) |
    /// | `cluster:PROFILE` | [thin client](Config::thin) |
    /// | `peer:PROFILE` | [peer](Config::peer) |
    ///
    /// `PROFILE` is the path of a profile file. If it is empty, [`Profile::find`] uses the default.
    ///
    /// # Errors
    /// `CONFIG` for an invalid location; those of [`Profile::find`].
    pub fn parse(target: &str) -> Result<Config> {
        let profile = |path: &str| Profile::find((!path.is_empty()).then_some(Path::new(path)));
        match target.split_once(':') {
            Some(("cluster", path)) => profile(path).map(Config::thin),
            Some(("peer", path)) => profile(path).map(Config::peer),
            _ if target.ends_with(".toml") => {
                Err(Error::new(Code::Config, format!("{target} is the name of a profile, not of a store"))
                    .hint(format!("connect to cluster:{target} or peer:{target}")))
            }
            _ => Config::standalone(target),
        }
    }

    /// Everything runs on the servers of a cluster.
    #[must_use]
    pub fn thin(profile: Profile) -> Config {
        Config::of(Mode::Thin(profile))
    }

    /// Reads run in this process, and writes go to the transactors. The profile needs a node certificate, so no policy
    /// applies.
    #[must_use]
    pub fn peer(profile: Profile) -> Config {
        Config::of(Mode::Peer(profile))
    }

    /// Everything runs in this process, on the store at `location`. A backup or a copy can only be read.
    ///
    /// # Errors
    /// `CONFIG` if `location` is neither a path nor the URL of a store.
    pub fn standalone(location: &str) -> Result<Config> {
        Config::of(Mode::Standalone).with_store(location)
    }

    fn of(mode: Mode) -> Config {
        Config { mode, stores: Vec::new(), selection: Selection::All }
    }

    /// Adds the databases of a further store, so that one query can join them with the others.
    ///
    /// # Errors
    /// `CONFIG` for an invalid location, or for a thin client.
    pub fn with_store(mut self, location: &str) -> Result<Config> {
        if matches!(self.mode, Mode::Thin(_)) {
            return Err(Error::new(Code::Config, "a thin client cannot read a store")
                .hint("connect as a peer, which runs queries in this process"));
        }
        self.stores.push(Location::from_argument(location)?);
        Ok(self)
    }

    /// Makes a peer follow only these databases of its cluster, instead of all. Other modes ignore it.
    #[must_use]
    pub fn with_databases(self, names: &[&str]) -> Config {
        Config { selection: Selection::Names(names.iter().map(|name| (*name).to_owned()).collect()), ..self }
    }

    /// Creates a client. A peer waits until it has caught up with its cluster; the other modes connect on first use.
    ///
    /// # Errors
    /// `CONFIG` or `FILE_NOT_FOUND` for a credential or a store that cannot be used; `UNREACHABLE` if a peer reaches no
    /// transactor.
    pub async fn connect(&self) -> Result<Client> {
        let stores: Vec<String> = self.stores.iter().map(Location::url).collect();
        match &self.mode {
            Mode::Thin(profile) => Client::new(profile),
            Mode::Standalone => {
                Client::in_process(in_process(Peer::standalone(&stores)?, &TlsIdentity::none())?, None)
            }
            Mode::Peer(profile) => {
                let identity = node_identity(profile)?;
                let peer = self.start_peer(profile, &identity)?.with_stores(&stores)?;
                // From here on, the pipe stops the peer if it is dropped.
                let pipe = in_process(peer.clone(), &identity)?;
                caught_up(&peer, profile).await?;
                Client::in_process(pipe, Some(profile))
            }
        }
    }

    fn start_peer(&self, profile: &Profile, identity: &TlsIdentity) -> Result<Peer> {
        let (transactors, caches) =
            (profile.transactors.clone(), CacheConfig::default().caches(Path::new("")));
        let roots = roots::published(None, transactors.clone(), identity.clone(), &caches)?;
        let pid = std::process::id();
        let subscriber = v1::SubscriberInfo {
            id: format!("embedded-{pid}"),
            pid,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            ..v1::SubscriberInfo::default()
        };
        let config = annals_peer::Config { transactors, selection: self.selection.clone(), subscriber };
        Peer::start(config, identity.clone(), roots)
    }
}

/// The certificate of `profile`, if a peer can use it.
fn node_identity(profile: &Profile) -> Result<TlsIdentity> {
    if profile.transactors.is_empty() {
        return Err(Error::new(Code::Config, "a peer requires the addresses of the transactors")
            .hint("add transactors = [\"HOST:PORT\"] to the profile"));
    }
    let identity = profile.tls()?;
    if identity.identity().is_some_and(|own| matches!(own.subject, Subject::Node(_))) {
        return Ok(identity);
    }
    Err(Error::new(Code::Config, "reading a cluster in process requires a node certificate").hint(
        "issue one with `annals cert node NAME`, and set cert and key in the profile, or ANNALS_CERT and ANNALS_KEY",
    ))
}

/// Waits until `peer` has the catalog, and then every committed transaction.
async fn caught_up(peer: &Peer, profile: &Profile) -> Result<()> {
    let mut group = peer.group();
    if tokio::time::timeout(CONTACT_TIMEOUT, group.wait_for(|group| group.catalog_seen)).await.is_err() {
        let message = format!("no transactor accepted this peer at {}", profile.transactors.join(", "));
        return Err(Error::new(Code::Unreachable, message)
            .hint("check that the cluster is running, and that the profile's transactors and certificates are correct"));
    }
    tokio::time::timeout(annals_client::DEFAULT_TIMEOUT, peer.ready()).await.unwrap_or_else(|_| {
        let cause =
            peer.group().borrow().trouble.clone().unwrap_or_else(|| "it is too far behind".to_owned());
        Err(Error::new(Code::NotReady, format!("the peer did not catch up in time: {cause}")))
    })
}
