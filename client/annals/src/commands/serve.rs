//! `annals transactor` and `annals peer-server`: the same processes as the binaries of those names.

use std::io::Read;
use std::net::SocketAddr;
use std::process::ExitCode;

use annals_edn::Error;
use annals_transport::process::Signals;
use annals_transport::settings::Kind;
use annals_transport::{Outlet, Settings};

use super::dev::children::READY_PREFIX;
use crate::args::{ProcessSettings, ServerArguments};
use crate::commands::{Outcome, internal};

pub async fn transactor(arguments: &ServerArguments) -> Outcome {
    let stop = stopped(Signals::listen().map_err(internal)?, arguments.stop_with_input);
    let config = annals_transactor::config::Config::of(&settings(Kind::Transactor, &arguments.settings)?)?;
    annals_transactor::process::run_as(&config, stop, announce_ready).await?;
    Ok(ExitCode::SUCCESS)
}

pub async fn peer_server(arguments: &ServerArguments) -> Outcome {
    let stop = stopped(Signals::listen().map_err(internal)?, arguments.stop_with_input);
    let config = annals_peer_server::Config::of(&settings(Kind::PeerServer, &arguments.settings)?)?;
    annals_peer_server::run_as(config, stop, announce_ready).await?;
    Ok(ExitCode::SUCCESS)
}

/// What the process is told by the file, the environment and flags.
fn settings(kind: Kind, arguments: &ProcessSettings) -> Result<Settings, Error> {
    let settings = Settings::of_process(kind, arguments.config.as_deref(), &arguments.set)?;
    settings.doubts(kind).iter().for_each(|doubt| tracing::warn!("{doubt}"));
    Ok(settings)
}

fn announce_ready(address: SocketAddr) {
    Outlet::stdout().send(format!("{READY_PREFIX}{address}\n").as_bytes());
}

/// Waits for a signal, or for the end of standard input where that is asked for.
async fn stopped(mut signals: Signals, with_input: bool) {
    tokio::select! {
        () = signals.received() => {}
        () = input_closed(with_input) => {}
    }
}

/// Waits until standard input ends, or for ever if that is not asked for. A thread of its own reads it, so that a
/// read that never returns does not hold up the end of the process.
async fn input_closed(enabled: bool) {
    if !enabled {
        return std::future::pending().await;
    }
    let (sender, closed) = tokio::sync::oneshot::channel::<()>();
    std::thread::spawn(move || {
        let mut buffer = [0; 64];
        while matches!(std::io::stdin().read(&mut buffer), Ok(read) if read > 0) {}
        drop(sender);
    });
    let _ = closed.await;
}
