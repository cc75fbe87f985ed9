//! Runs a transactor and a peer server in this process. Single transactions are passed by a call, and
//! everything else over loopback, as between separate processes.

use annals_edn::Error;
use annals_peer_server::PeerServer;
use annals_server::AuditConfig;
use annals_server::telemetry::traces::{self, LastSpans};
use annals_store::cache::SharedCache;
use annals_transactor::config::Config;
use annals_transactor::engine::db::DbEngine;
use annals_transactor::node::{Node, process};
use annals_transport::TlsIdentity;
use annals_transport::settings::Kind;

use super::layout::Layout;
use super::overrides::Overrides;
use super::web::Web;
use super::{Options, config};

/// The two servers.
pub struct Parts {
    transactor: Node<DbEngine>,
    server: PeerServer,
    /// Whether the web listener serves the console.
    pub has_console: bool,
    _last_spans: LastSpans,
}

/// Starts both servers without waiting for readiness.
///
/// They share one segment cache. The transactor sizes its buffers for half of the budget, because the peer server holds
/// the same novelty. The peer server compares its limit with the memory of the whole process, so it gets all of it.
pub async fn start(
    layout: &Layout,
    options: &Options,
    overrides: &Overrides,
    web: &Web,
) -> Result<Parts, Error> {
    config::check_free(&options.listen, "--listen")?;
    let (member, budget) = (config::transactors(layout, 1)?.remove(0), overrides.budget_bytes);
    let (settings, _) = overrides.apply(Kind::Transactor, &member.config, budget / 2, Vec::new())?;
    let mut transactor = Config::of(&settings)?;
    if options.memory {
        transactor.data_dir = None;
        transactor.store = None;
    }
    let peer = config::peers(layout, 1, &options.listen, &[member.address])?.remove(0);
    let (settings, _) =
        overrides.apply(Kind::PeerServer, &peer.config, budget, web.flags(0, &peer.config)?)?;
    let mut peer = annals_peer_server::Config::of(&settings)?;
    let has_console = peer.web.console;
    // This process logs to the user's terminal, which should not show audit records by default.
    for audit in [&mut transactor.audit, &mut peer.audit] {
        if *audit == AuditConfig::default() {
            audit.file = Some(layout.at("audit.log"));
        }
    }
    peer.cache.memory = peer.cache.memory.or(transactor.cache.memory);
    let _shared = SharedCache::new(peer.caches().memory_bytes);
    let _last_spans = traces::start(&peer.tracing, "annals-dev")?;
    let transactor = process::start(&transactor).await?;
    // The configured port may be 0.
    peer.transactors = vec![transactor.local_addr().to_string()];
    let transactions = transactor.local_transactions(&TlsIdentity::load(peer.tls_files())?)?;
    let server = PeerServer::start(peer).await?;
    server.commit_through(transactions);
    Ok(Parts { transactor, server, has_console, _last_spans })
}

impl Parts {
    /// Waits until both are ready.
    pub async fn ready(&mut self) -> Result<(), Error> {
        self.transactor.ready().await;
        self.server.ready().await
    }

    /// The addresses of the peer server and of the transactor.
    pub fn endpoints(&self) -> (Vec<String>, Vec<String>) {
        (vec![self.server.local_addr().to_string()], vec![self.transactor.local_addr().to_string()])
    }

    /// The URL of the web listener.
    pub fn urls(&self) -> Vec<String> {
        Vec::from_iter(self.server.web_url())
    }

    /// Waits until the peer server fails.
    pub async fn failed(&mut self) -> Error {
        self.server.failed().await
    }

    /// Drains the peer server, then stops the transactor.
    pub async fn stop(self) {
        self.server.stop().await;
        self.transactor.stop().await;
    }
}
