//! `annals transactor` and `annals peer-server`: run the same servers as the standalone binaries.

use std::io::Read;
use std::net::SocketAddr;
use std::process::ExitCode;

use annals_edn::Error;
use annals_peer_server::PeerServer;
use annals_server::NonBlockingWriter;
use annals_server::process::Signals;
use annals_server::telemetry::traces;
use annals_transport::Settings;
use annals_transport::settings::Kind;

use super::dev::children::{READY_PREFIX, WEB_PREFIX};
use super::dev::transient;
use crate::args::{PeerServerArguments, ProcessSettings, ServerArguments};
use crate::commands::{Outcome, internal};

pub async fn transactor(arguments: &ServerArguments) -> Outcome {
    let stop = stopped(Signals::listen().map_err(internal)?, arguments.stop_with_input);
    let config = annals_transactor::config::Config::of(&settings(Kind::Transactor, &arguments.settings)?)?;
    let _last_spans = traces::start(&config.tracing, "annals-transactor")?;
    annals_transactor::node::process::run(&config, stop, announce_ready).await?;
    Ok(ExitCode::SUCCESS)
}

pub async fn peer_server(PeerServerArguments { server, flags }: &PeerServerArguments) -> Outcome {
    let stop = stopped(Signals::listen().map_err(internal)?, server.stop_with_input);
    let settings = flags.apply(settings(Kind::PeerServer, &server.settings)?)?;
    if flags.is_transient()? {
        transient::serve(settings, stop).await?;
        return Ok(ExitCode::SUCCESS);
    }
    let config = annals_peer_server::Config::of(&settings)?;
    let _last_spans = traces::start(&config.tracing, "annals-peer-server")?;
    annals_peer_server::server::run(config, stop, announce_peer_server).await?;
    Ok(ExitCode::SUCCESS)
}

/// Combines the file, the environment and the flags, and logs any warnings.
fn settings(kind: Kind, arguments: &ProcessSettings) -> Result<Settings, Error> {
    let settings = Settings::of_process(kind, arguments.config.as_deref(), &arguments.set)?;
    settings.warnings(kind).iter().for_each(|warning| tracing::warn!("{warning}"));
    Ok(settings)
}

fn announce_ready(address: SocketAddr) {
    NonBlockingWriter::stdout().send(format!("{READY_PREFIX}{address}\n").as_bytes());
}

fn announce_peer_server(server: &PeerServer) {
    let web = server.web_url().map(|url| format!("{WEB_PREFIX}{url}\n")).unwrap_or_default();
    NonBlockingWriter::stdout().send(format!("{READY_PREFIX}{}\n{web}", server.local_addr()).as_bytes());
}

/// Waits for a signal or, if `with_input` is set, for the end of standard input.
async fn stopped(mut signals: Signals, with_input: bool) {
    tokio::select! {
        () = signals.received() => {}
        () = input_closed(with_input) => {}
    }
}

/// Waits until standard input ends, or forever if not `enabled`. A dedicated thread reads it, so that a blocked read
/// does not delay the exit.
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
