//! A layer 4 load balancer that behaves like a Kubernetes Service: new connections go to ready peer servers, and
//! existing connections stay.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use tokio::net::{TcpListener, TcpStream};

use super::monitor::Monitor;
use crate::cluster::PORT;
use crate::network::{self, CLIENTS, Machine};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// A handle on the balancer, which listens on the clients' host and ends with the runtime.
pub(super) struct Balancer {
    spreads: Arc<AtomicBool>,
}

impl Balancer {
    /// Until [`Balancer::spread`], it prefers the first of `peers`, so that a fault there affects every connection.
    pub(super) async fn start(mut peers: Vec<Machine>, monitor: Monitor) -> Result<Balancer> {
        let listener = TcpListener::bind((network::address(CLIENTS), PORT)).await?;
        let spreads = Arc::new(AtomicBool::new(false));
        let balancer = Balancer { spreads: Arc::clone(&spreads) };
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                peers.rotate_left(usize::from(spreads.load(Ordering::Relaxed)));
                let unready = monitor.unready();
                if let Some(peer) = peers.iter().find(|peer| !unready.contains(peer)) {
                    tokio::spawn(forward(client, *peer));
                }
            }
        });
        Ok(balancer)
    }

    /// Sends later connections to the peer servers in turn.
    pub(super) fn spread(&self) {
        self.spreads.store(true, Ordering::Relaxed);
    }
}

/// An error closes both connections.
async fn forward(mut client: TcpStream, peer: Machine) -> Result<()> {
    let connecting = TcpStream::connect((network::address(peer), PORT));
    let mut server = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await??;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    tokio::io::copy_bidirectional(&mut client, &mut server).await?;
    Ok(())
}
