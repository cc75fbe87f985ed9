//! Reading stores without a cluster: an in-process peer server over the databases in those stores.

use annals_client::{Client, Code, Error, Profile};
use annals_peer_server::PeerServer;
use annals_store::{Location, Store};
use annals_transport::{Authority, Identity, Role};
use std::path::PathBuf;
use tempfile::TempDir;

/// The cluster id in the temporary certificates.
const CLUSTER: &str = "store";

/// An in-process peer server, which stops when this is dropped.
pub struct OfflineServer {
    directory: TempDir,
    profile: Profile,
    _server: PeerServer,
}

impl OfflineServer {
    /// Serves the stores at the given locations.
    pub async fn start(stores: &[String]) -> Result<OfflineServer, Error> {
        let failed = |error: std::io::Error| Error::new(Code::Storage, error.to_string());
        let mut urls = Vec::new();
        for store in stores {
            urls.push(url_of(store).await?);
        }
        let directory = tempfile::tempdir().map_err(failed)?;
        let authority = Authority::create(directory.path(), CLUSTER)?;
        let server = authority.issue(&Identity::node(CLUSTER, "reader")?, &[], directory.path(), "server")?;
        // With the admin role, a write is rejected as unsupported instead of forbidden.
        let reader = Identity::client(CLUSTER, "reader", &[Role::Admin])?;
        let client = authority.issue(&reader, &[], directory.path(), "client")?;
        let server = PeerServer::start_on_stores(&urls, server).await?;
        let profile = Profile {
            endpoints: vec![server.local_addr().to_string()],
            transactors: Vec::new(),
            ca: client.ca,
            cert: client.cert,
            key: client.key,
        };
        let this = OfflineServer { directory, profile, _server: server };
        this.profile.save(&this.profile_file())?;
        Ok(this)
    }

    /// A client of this server. The environment does not affect it, because its variables describe a cluster.
    pub fn client(&self) -> Result<Client, Error> {
        Client::new(&self.profile)
    }

    /// The path of the profile that connects to this server.
    pub fn profile_file(&self) -> PathBuf {
        self.directory.path().join("profile.toml")
    }
}

/// The URL of an existing store.
async fn url_of(store: &str) -> Result<String, Error> {
    let location = Location::from_argument(store)?;
    let url = location.url();
    let is_there = tokio::task::spawn_blocking(move || Store::open(&url)?.is_there()).await;
    if !is_there.map_err(|panic| Error::new(Code::Internal, panic.to_string()))?? {
        return Err(Error::new(Code::FileNotFound, format!("no store found in {location}"))
            .hint("specify a backup, or the directory 'store' in a member's data directory"));
    }
    Ok(location.url())
}
