//! Dispatches subcommands. Each has a module that interprets its arguments and prints its result.

pub mod access;
mod activity;
#[cfg(feature = "dev")]
mod backup;
mod cert;
#[cfg(feature = "dev")]
mod clone;
mod cluster;
#[cfg(feature = "dev")]
mod config;
mod datoms;
mod db;
#[cfg(feature = "dev")]
mod dev;
mod diff;
#[cfg(feature = "dev")]
mod doctor;
#[cfg(feature = "dev")]
mod embedded;
mod entity;
mod explain;
mod export;
mod gc;
pub mod import;
mod index;
mod log;
mod manual;
#[cfg(feature = "dev")]
mod publish;
mod pull;
mod query;
#[cfg(feature = "dev")]
mod reindex;
mod repl;
pub mod revert;
mod schema;
#[cfg(feature = "dev")]
mod serve;
#[cfg(feature = "dev")]
mod server;
mod status;
pub mod transact;
mod tx;
#[cfg(feature = "dev")]
mod verify;
mod watch;

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use annals_client::{Client, Profile, Read, With};
use annals_edn::{Code, Error, Kind};
use annals_operations::failure::Failure;
use annals_operations::target::{INDEX_WAIT, is_standalone};
use annals_server::process::ended;
use annals_server::telemetry::writer::LastLines;
use annals_transport::runtime::need_threads;
use annals_wire::v1;
use tokio::runtime::Builder;

use crate::args::{Arguments, Command, LogFormat, PageArguments, ReadLevel, ViewArguments};
use crate::output::note;

/// How long to wait for the transactors before falling back to the peer servers. It is longer than an election.
const TRANSACTOR_TIMEOUT: Duration = Duration::from_secs(3);

/// The result of a command.
pub type Outcome = Result<ExitCode, Failure>;

/// Runs the command on a new runtime.
pub fn run(arguments: Arguments) -> Outcome {
    let serves = serves(&arguments.command);
    let _last_lines = LastLines;
    start_logging(&arguments, serves)?;
    annals_client::propagate_traces(|| std::env::var("TRACEPARENT").ok());
    if serves {
        need_threads()?;
    }
    let runtime = annals_transport::runtime::start(&mut Builder::new_multi_thread()).map_err(internal)?;
    let may_index = writes_to_store(&arguments);
    let outcome = runtime.block_on(dispatch(arguments));
    // Other commands do not wait for blocking tasks, such as an abandoned index job of a server.
    runtime.shutdown_timeout(if may_index && outcome.is_ok() { INDEX_WAIT } else { Duration::ZERO });
    match outcome {
        // A server must exit even if nothing reads its standard error.
        Err(failure) if serves => Ok(ended(failure.into_error().map_or(Ok(()), Err))),
        outcome => outcome,
    }
}

/// The error for a basic resource, such as threads or signal handlers, that the operating system denies.
fn internal(error: std::io::Error) -> Error {
    Error::new(Code::Internal, error.to_string())
}

async fn dispatch(arguments: Arguments) -> Outcome {
    let embedded = store_client(&arguments).await?;
    let (profile, target) = (arguments.profile.as_deref(), target_options(&arguments));
    let connect = |profile| client_at(arguments.read_level, embedded.clone(), profile);
    match arguments.command {
        #[cfg(feature = "dev")]
        Command::Dev(command) => dev::run(command).await,
        #[cfg(feature = "dev")]
        Command::Server(command) => server::run(&command, arguments.log_level.is_some()).await,
        #[cfg(feature = "dev")]
        Command::Transactor(command) => serve::transactor(&command).await,
        #[cfg(feature = "dev")]
        Command::PeerServer(command) => serve::peer_server(&command).await,
        #[cfg(feature = "dev")]
        Command::Config { command } => config::run(command),
        #[cfg(feature = "dev")]
        Command::Doctor(settings) => doctor::run(profile, &settings).await,
        #[cfg(feature = "dev")]
        Command::Backup(command) => backup::run(profile, &arguments.store, command).await,
        #[cfg(feature = "dev")]
        Command::Restore(command) => backup::restore(profile, &arguments.store, command).await,
        #[cfg(feature = "dev")]
        Command::Fork(command) => backup::fork(profile, &arguments.store, command).await,
        #[cfg(feature = "dev")]
        Command::Verify(command) => verify::run(profile, command).await,
        #[cfg(feature = "dev")]
        Command::Clone(command) => clone::clone(profile, command).await,
        #[cfg(feature = "dev")]
        Command::Follow(command) => clone::follow(profile, command).await,
        #[cfg(feature = "dev")]
        Command::Publish(command) => publish::run(profile, &arguments.store, command).await,
        #[cfg(feature = "dev")]
        Command::Reindex(command) => reindex::run(profile, &arguments.store, command).await,
        #[cfg(feature = "dev")]
        Command::Store { command } => clone::store(profile, command).await,
        Command::Gc { claim: true, .. } => gc::claim(&connect(profile)?, &target).await,
        #[cfg(feature = "dev")]
        Command::Gc { dry_run, retain, delete_unowned, .. } if retain.is_some() || delete_unowned => {
            gc::of_stores(&arguments.store, retain, delete_unowned, dry_run).await
        }
        Command::Gc { dry_run, .. } => gc::run(&connect(profile)?, dry_run).await,
        Command::Cert { command } => cert::run(command),
        Command::Access { command } => access::run(&connect(profile)?, command).await,
        Command::Cluster { command } => cluster::run(|| connect(profile), command).await,
        Command::Db { command } => db::run(&connect(profile)?, &target, command).await,
        Command::Transact(command) => transact::run(&connect(profile)?, &command).await,
        Command::Tx { command } => tx::run(&connect(profile)?, command).await,
        Command::Schema { command } => schema::run(|| connect(profile), command).await,
        Command::Import(command) => import::run(&connect(profile)?, &target, &command).await,
        Command::Export(command) => export::run(&connect(profile)?, &command).await,
        Command::Repl(command) => repl::run(&connect(profile)?, &command).await,
        Command::Query(command) => query::run(&connect(profile)?, &command).await,
        Command::Explain(command) => explain::run(&connect(profile)?, &command).await,
        Command::Pull(command) => pull::run(&connect(profile)?, &command).await,
        Command::Entity(command) => entity::run(&connect(profile)?, &command).await,
        Command::Datoms(command) => datoms::run(&connect(profile)?, &command).await,
        Command::IndexRange(command) => index::range(&connect(profile)?, &command).await,
        Command::IndexPull(command) => index::pull(&connect(profile)?, &command).await,
        Command::Log(command) => log::run(&connect(profile)?, &command).await,
        Command::Diff(command) => diff::run(&connect(profile)?, &command).await,
        Command::Revert(command) => revert::run(&connect(profile)?, &command).await,
        Command::Status { format, all } => status::run(&connect(profile)?, format, all).await,
        Command::Top(command) => activity::top(&connect(profile)?, command).await,
        Command::Cancel { id } => activity::cancel(&connect(profile)?, id).await,
        Command::LogLevel(command) => activity::log_level(&connect(profile)?, command).await,
        Command::Completions { shell } => manual::completions(shell),
        Command::Man { directory } => manual::pages(&directory),
    }
}

/// The client of `--store`, if the command has that option.
#[cfg_attr(not(feature = "dev"), expect(unused_variables, reason = "this build has no --store"))]
async fn store_client(arguments: &Arguments) -> Result<Option<Client>, Error> {
    #[cfg(feature = "dev")]
    return embedded::client(arguments).await;
    #[cfg(not(feature = "dev"))]
    Ok(None)
}

/// The client of a store if there is one, and otherwise that of the profile. It reads at `level`.
fn client_at(level: ReadLevel, embedded: Option<Client>, profile: Option<&Path>) -> Result<Client, Error> {
    let level = match level {
        ReadLevel::Linearizable => annals_client::ReadLevel::Linearizable,
        ReadLevel::Session => annals_client::ReadLevel::Session,
    };
    Ok(embedded.map_or_else(|| connect(profile), Ok)?.with_read_level(level))
}

/// The options that select the same cluster or store in a suggested command.
fn target_options(arguments: &Arguments) -> Vec<(&'static str, String)> {
    let options = arguments.profile.iter().map(|profile| ("--profile", profile.display().to_string()));
    #[cfg(feature = "dev")]
    let options = options.chain(arguments.store.iter().map(|store| ("--store", store.clone())));
    options.collect()
}

/// Whether the command may commit transactions to a standalone store.
fn writes_to_store(arguments: &Arguments) -> bool {
    matches!(
        arguments.command,
        Command::Transact(_)
            | Command::Import(_)
            | Command::Revert(_)
            | Command::Repl(_)
            | Command::Schema { .. }
    ) && is_standalone(&target_options(arguments))
}

/// Whether the command runs until it is stopped.
fn serves(command: &Command) -> bool {
    match command {
        #[cfg(feature = "dev")]
        Command::Dev(_) | Command::Server(_) | Command::Transactor(_) | Command::PeerServer(_) => true,
        _ => false,
    }
}

/// The default log level is info for servers. Other commands log errors, and the warnings about a standalone store.
fn start_logging(arguments: &Arguments, serves: bool) -> Result<(), Failure> {
    let default = if serves { "info" } else { "error" }.to_owned();
    #[cfg(feature = "dev")]
    let default = match serves || arguments.store.is_empty() {
        true => default,
        false => format!("{default},{}=warn", annals_store::standalone::WARNINGS),
    };
    let level = arguments.log_level.as_deref().unwrap_or(&default);
    let format = match arguments.log_format {
        LogFormat::Text => annals_server::telemetry::LogFormat::Text,
        LogFormat::Json => annals_server::telemetry::LogFormat::Json,
    };
    Ok(annals_server::telemetry::init(format, level)?)
}

/// Returns the response of the transactors. If none responds, warns and returns that of the peer servers.
async fn from_group_or_peers<T>(
    group: impl Future<Output = annals_client::Result<T>>,
    peers: impl Future<Output = annals_client::Result<T>>,
) -> Result<T, Error> {
    let why = match tokio::time::timeout(TRANSACTOR_TIMEOUT, group).await {
        Ok(Ok(answer)) => return Ok(answer),
        // The profile lists no transactors.
        Ok(Err(error)) if error.code() == Code::Config => error.message().to_string(),
        // Only peer servers accept key pairs and JWTs.
        Ok(Err(error)) if error.code() == Code::Unauthenticated => match peers.await {
            Ok(answer) => {
                note(
                    "the transactors do not accept this credential; showing information from the peer servers",
                );
                return Ok(answer);
            }
            Err(of_peers) => return Err(if of_peers.kind() == Kind::Forbidden { of_peers } else { error }),
        },
        Ok(Err(error)) if !matches!(error.kind(), Kind::Unavailable | Kind::Interrupted) => {
            return Err(error);
        }
        _ => "no transactor answered".to_string(),
    };
    let answer = peers.await.map_err(|error| {
        if error.kind() == Kind::Forbidden {
            return error;
        }
        Error::new(error.code(), format!("{why}, and {}", error.message()))
            .hint(
                "check that the servers are running, and that the profile's endpoints and certificates are correct; \
                 without a majority of the transactors, --read-level session lists possibly stale databases",
            )
    })?;
    note(format_args!("{why}; showing information from the peer servers instead"));
    Ok(answer)
}

fn connect(profile: Option<&Path>) -> Result<Client, Error> {
    let profile = Profile::find(profile)?;
    Ok(annals_client::internal::pinned(Client::new(&profile)?)
        .telling(|error| note(format_args!("waiting: {}", error.message()))))
}

/// Builds the read options from the arguments of a command.
fn read(view: &ViewArguments, page: Option<&PageArguments>) -> Result<Read, Failure> {
    let mut with = With::new();
    for file in &view.with {
        with = annals_operations::forms::Input::open(file)?.texts()?.into_iter().fold(with, With::and);
    }
    Ok(Read {
        with,
        filters: view.filter.clone(),
        view: v1::View { as_of: view.as_of, since: view.since, history: view.history },
        options: v1::StreamOptions {
            timeout_ms: view.timeout.map_or(0, |timeout| timeout.as_millis() as u32),
            offset: page.map_or(0, |page| page.offset),
            limit: page.and_then(|page| page.limit),
            ..v1::StreamOptions::default()
        },
    })
}
