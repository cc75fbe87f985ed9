//! The process by itself: a configuration file in, a running member out.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use annals_edn::Error;
use annals_transport::machine_name;
use futures_util::future::BoxFuture;

use super::Node;
use crate::config::Config;
use crate::engine::db::DbEngine;
use crate::raft::{set_aside, was_removed};

/// Runs the transactor that the file `config` describes; see [`run_as`].
///
/// # Errors
/// Those of [`Config::read`] and [`run_as`].
pub async fn run(
    config: &Path,
    stop: impl Future<Output = ()>,
    ready: impl FnOnce(SocketAddr),
) -> Result<(), Error> {
    run_as(&Config::read(config)?, stop, ready).await
}

/// Runs a transactor until `stop` resolves; `ready` hears where it listens once it writes or follows a leader. What the
/// configuration leaves to the name of the host is taken from there.
///
/// # Errors
/// Those of [`Config::of_host`] and [`Node::start`]; what ended the member before it was told to stop.
pub async fn run_as(
    config: &Config,
    stop: impl Future<Output = ()>,
    ready: impl FnOnce(SocketAddr),
) -> Result<(), Error> {
    let config = config.clone().of_host(&machine_name().unwrap_or_default())?;
    let outcome = serve(&config, stop, ready).await;
    match (outcome, &config.data_dir) {
        (Err(error), Some(dir)) if config.enroll && was_removed(&error) => {
            let former = set_aside(dir)?;
            let hint = format!(
                "the old data was moved to {}; restart this process to join as a new member",
                former.display()
            );
            Err(error.hint(hint))
        }
        (outcome, _) => outcome,
    }
}

/// Starts a member that keeps databases; see [`Node::start`].
///
/// All that a member does hangs on this future. Behind a pointer it is compiled here, once, and not again into each
/// program that starts one.
///
/// # Errors
/// Those of [`DbEngine::of`] and [`Node::start`].
pub fn start(config: &Config) -> BoxFuture<'_, Result<Node<DbEngine>, Error>> {
    Box::pin(async { Node::start(config, Arc::new(DbEngine::of(config)?)).await })
}

async fn serve(
    config: &Config,
    stop: impl Future<Output = ()>,
    ready: impl FnOnce(SocketAddr),
) -> Result<(), Error> {
    let node = start(config).await?;
    let outcome = tokio::select! {
        () = async {
            node.ready().await;
            ready(node.local_addr());
            std::future::pending().await
        } => Ok(()),
        error = node.failed() => Err(error),
        () = stop => Ok(()),
    };
    node.stop().await;
    outcome
}
