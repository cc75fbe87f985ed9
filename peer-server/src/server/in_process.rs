//! The operations of a peer server for the program that embeds a peer.

use annals_peer::Peer;
use annals_server::server::serve_in_process;
use annals_transport::client::Pipe;
use annals_transport::{CancellationToken, TlsIdentity};
use tokio::runtime::Handle;

use super::{Names, Reads};
use crate::Result;
use crate::grpc::routes;

/// Stops a peer when it is dropped.
struct StopOnDrop(Peer, Handle);

/// Serves the databases of `peer` to this process only, without a socket or any file. Writes to a cluster are sent with
/// `identity`. The peer is stopped once the pipe and its connections are dropped. Must be called inside a tokio runtime.
///
/// # Errors
/// `CONFIG` if the default limits cannot be applied.
pub fn in_process(peer: Peer, identity: &TlsIdentity) -> Result<Pipe> {
    let stop = StopOnDrop(peer.clone(), Handle::current());
    let cluster_id = identity.identity().map_or_else(|| "store".to_owned(), |own| own.cluster);
    let names = Names { id: "embedded".to_owned(), cluster_id, endpoint: String::new() };
    let api = Reads::by_default()?.into_api(names, &peer, identity, CancellationToken::new());
    Ok(serve_in_process(routes(api), identity, peer.access(), stop))
}

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        let peer = self.0.clone();
        self.1.spawn(async move { peer.stop().await });
    }
}
