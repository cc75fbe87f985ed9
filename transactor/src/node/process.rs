//! Runs a transactor as a process, from its configuration to its shutdown.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use annals_edn::Error;
use annals_server::process::memory::choose_page_size;
use annals_server::purge_immediately;
use annals_store::is_outage;
use annals_transport::machine_name;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::Node;
use crate::config::Config;
use crate::engine::db::DbEngine;
use crate::raft::{has_identity, set_aside, was_removed};

/// A request to stop interrupts a startup that takes longer than this, for example because it waits for its store.
const USUAL_STARTUP: Duration = Duration::from_secs(2);

/// Runs a transactor until `stop` resolves. Calls `ready` with the listening address once the member accepts writes or
/// follows a leader. Settings that depend on the host name are resolved first.
///
/// # Errors
/// Errors of [`Config::of_host`] and [`Node::start`]; a fatal error before `stop` resolved.
pub async fn run(
    config: &Config,
    stop: impl Future<Output = ()>,
    ready: impl FnOnce(SocketAddr),
) -> Result<(), Error> {
    let config = config.clone().of_host(&machine_name().unwrap_or_default())?;
    choose_page_size(config.memory.limit_bytes());
    purge_immediately(config.memory.limit_bytes());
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
    // A member that has run before waits for a store that does not respond. For a new one, it is probably misconfigured.
    let has_run = config.data_dir.as_deref().is_some_and(has_identity);
    let owned = config.clone();
    let open = move || DbEngine::of(&owned).map(Arc::new);
    let waits = move |error: &Error| has_run && is_outage(error);
    Box::pin(Node::start_with(config, async move |startup| startup.open_store(open, waits).await))
}

async fn serve(
    config: &Config,
    stop: impl Future<Output = ()>,
    ready: impl FnOnce(SocketAddr),
) -> Result<(), Error> {
    let mut stop = std::pin::pin!(stop);
    let node = tokio::select! {
        biased;
        node = start(config) => node?,
        // Interrupting the startup is as safe as a crash.
        () = tokio::time::sleep(USUAL_STARTUP).then(|()| &mut stop) => return Ok(()),
    };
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
