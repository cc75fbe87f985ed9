//! Runs a transactor as a process, from its configuration to its shutdown.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use annals_edn::Error;
use annals_transport::machine_name;
use annals_transport::process::memory::choose_page_size;
use futures_util::future::BoxFuture;

use super::Node;
use crate::config::Config;
use crate::engine::db::DbEngine;
use crate::raft::{set_aside, was_removed};

/// Runs a transactor with the configuration file `config`; see [`run_as`].
///
/// # Errors
/// Errors of [`Config::read`] and [`run_as`].
pub async fn run(
    config: &Path,
    stop: impl Future<Output = ()>,
    ready: impl FnOnce(SocketAddr),
) -> Result<(), Error> {
    run_as(&Config::read(config)?, stop, ready).await
}

/// Runs a transactor until `stop` resolves. Calls `ready` with the listening address once the member accepts writes or
/// follows a leader. Settings that depend on the host name are resolved first.
///
/// # Errors
/// Errors of [`Config::of_host`] and [`Node::start`]; a fatal error before `stop` resolved.
pub async fn run_as(
    config: &Config,
    stop: impl Future<Output = ()>,
    ready: impl FnOnce(SocketAddr),
) -> Result<(), Error> {
    let config = config.clone().of_host(&machine_name().unwrap_or_default())?;
    choose_page_size(config.memory.limit_bytes());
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

/// Starts a member with the production engine; see [`Node::start`].
///
/// This future reaches all of a member's code. Boxing it compiles that code once, in this crate, instead of in every
/// program that starts a member.
///
/// # Errors
/// Errors of [`DbEngine::of`] and [`Node::start`].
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
