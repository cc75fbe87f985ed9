//! Reading stores without a cluster: an in-process peer server over the databases in those stores.

use annals_client::{Code, Error, Profile};
use annals_peer_server::PeerServer;
use annals_store::{Location, Store};
use annals_transport::{Authority, Identity, Role};
use std::path::PathBuf;
use tempfile::TempDir;

/// The name that certificates need.
const CLUSTER: &str = "store";

/// The server, for as long as it is needed.
pub struct OfflineServer {
    directory: TempDir,
    _server: PeerServer,
}

impl OfflineServer {
    /// Serves the stores that a user names.
    pub async fn start(stores: &[String]) -> Result<OfflineServer, Error> {
        let failed = |error: std::io::Error| Error::new(Code::Storage, error.to_string());
        let mut urls = Vec::new();
        for store in stores {
            urls.push(url_of(store).await?);
        }
        let directory = tempfile::tempdir().map_err(failed)?;
        let authority = Authority::create(directory.path(), CLUSTER)?;
        let server = authority.issue(&Identity::node(CLUSTER, "reader")?, &[], directory.path(), "server")?;
        // With every role: what cannot be done to a folder is refused for what it is.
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
        let this = OfflineServer { directory, _server: server };
        profile.save(&this.profile())?;
        Ok(this)
    }

    /// The profile that leads to it.
    pub fn profile(&self) -> PathBuf {
        self.directory.path().join("profile.toml")
    }
}

/// The URL of a store that is there.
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
