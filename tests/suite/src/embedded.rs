//! An embedded peer as a system under test. It writes through the thin client and reads its own database values, which
//! a transactor's feed keeps up to date.

use std::time::Duration;

use annals_client::Client;
use annals_edn::{Edn, Error};
use annals_peer::{Config, Peer};
use annals_transport::TlsIdentity;

use crate::engine::EngineDatabase;
use crate::remote::{Remote, RemoteDatabase};
use crate::system::{Database, Feature, Options, System};

/// How long a transaction may take from its acknowledgement to the peer.
const PATIENCE: Duration = Duration::from_secs(10);

/// Makes databases on a cluster and follows them in this process.
pub struct Embedded {
    remote: Remote,
    peer: Peer,
}

impl Embedded {
    /// A peer of `config` that proves itself by `identity` and reads published roots in the store at `store`; `client`
    /// writes.
    ///
    /// # Errors
    /// Those of starting the peer, and `NOT_READY` when it is stopped first.
    pub fn start(
        client: Client,
        config: Config,
        identity: TlsIdentity,
        store: &str,
    ) -> Result<Embedded, Error> {
        let (remote, roots) = (Remote::new(client)?, annals_peer::roots::stored(store)?);
        let peer = remote.handle().block_on(async {
            let peer = Peer::start(config, identity, roots)?;
            peer.ready().await.map(|()| peer)
        })?;
        Ok(Embedded { remote, peer })
    }

    fn follow(&self, mut remote: RemoteDatabase) -> Result<Box<dyn Database>, Error> {
        let (db, peer) = (remote.wait(self.peer.sync(&remote.name, PATIENCE))?, self.peer.clone());
        let write = move |tx_data: &Edn| {
            let (committed, database) = (remote.transact(tx_data)?, peer.database(&remote.name)?);
            let after = remote.wait(database.reached(committed.t.unsigned_abs(), PATIENCE))?;
            Ok((committed, after))
        };
        Ok(Box::new(EngineDatabase::written_by(db, Box::new(write))))
    }
}

impl System for Embedded {
    fn create(&self, options: Options) -> Result<Box<dyn Database>, Error> {
        self.follow(self.remote.fresh(options)?)
    }

    fn open(&self, name: &str) -> Result<Option<Box<dyn Database>>, Error> {
        self.remote.loaded(name)?.map(|remote| self.follow(remote)).transpose()
    }

    fn offers(&self, feature: Feature) -> bool {
        self.remote.offers(feature)
    }
}
