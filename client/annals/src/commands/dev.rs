//! `annals dev`: a local development cluster. By default, one process runs a transactor and a peer server, with the
//! same code as in production. With `--nodes` or `--peers`, each server runs in a child process.

pub mod children;
mod config;
mod layout;
mod overrides;
mod parts;
mod sample;
pub mod transient;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use annals_client::Profile;
use annals_edn::{Code, Error};
use annals_transport::NonBlockingWriter;
use annals_transport::process::Signals;

use crate::args::DevArguments;
use crate::commands::{Outcome, internal};
use crate::failure::Failure;
use crate::output::shell;
use layout::Layout;
use overrides::Overrides;

/// How long to wait for the cluster to report its leader during shutdown.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

pub async fn run(arguments: DevArguments) -> Outcome {
    let started = Instant::now();
    let auth = arguments.auth.sets()?.into_iter().map(|set| format!("peer-server.{set}"));
    let overrides = Overrides::parse(&arguments.set.iter().cloned().chain(auth).collect::<Vec<_>>())?;
    let layout = Layout::open(&arguments.data)?;
    let many = arguments.nodes > 1 || arguments.peers > 1;
    if many && arguments.memory {
        return Err(Error::new(
            Code::Unsupported,
            "--memory is not supported with more than one transactor or peer server",
        )
        .hint("omit either --memory, or --nodes and --peers")
        .into());
    }
    let mut signals = Signals::listen().map_err(internal)?;
    let mut running = if many {
        Running::Children(children::start(&layout, &arguments, &overrides)?)
    } else {
        Running::Here(parts::start(&layout, &arguments, &overrides).await?)
    };
    let outcome = tokio::select! {
        outcome = serve(&layout, &arguments, &mut running, started) => outcome,
        () = signals.received() => Ok(()),
    };
    running.stop(&layout).await;
    layout.remove_profile();
    outcome.map(|()| ExitCode::SUCCESS)
}

/// The servers, in this process or in child processes.
enum Running {
    Here(parts::Parts),
    Children(children::Children),
}

impl Running {
    /// Waits until the servers accept requests.
    async fn ready(&mut self) -> Result<(), Error> {
        match self {
            Running::Here(parts) => parts.ready().await,
            Running::Children(children) => children.ready().await,
        }
    }

    /// The addresses of the peer servers and of the transactors.
    fn endpoints(&self) -> (Vec<String>, Vec<String>) {
        match self {
            Running::Here(parts) => parts.endpoints(),
            Running::Children(children) => children.endpoints(),
        }
    }

    /// Waits until the servers exit unexpectedly.
    async fn failed(&mut self) -> Error {
        match self {
            Running::Here(parts) => parts.failed().await,
            Running::Children(children) => children.failed().await,
        }
    }

    /// Drains and stops everything.
    async fn stop(self, layout: &Layout) {
        match self {
            Running::Here(parts) => parts.stop().await,
            Running::Children(children) => {
                let leader = leader(layout, children.endpoints()).await;
                children.stop(leader.as_deref()).await;
            }
        }
    }
}

/// The address of the leader, if the cluster reports it in time.
async fn leader(layout: &Layout, (endpoints, transactors): (Vec<String>, Vec<String>)) -> Option<String> {
    // Without a profile, the cluster has never been ready.
    let client = layout.client(endpoints, transactors).ok().filter(|_| layout.profile_file().exists())?;
    let status = tokio::time::timeout(STATUS_TIMEOUT, client.status()).await.ok()?.ok()?;
    let leader = status.members.iter().find(|member| member.id == status.leader_id.to_string())?;
    Some(leader.endpoint.clone())
}

/// Announces the servers once they are ready, loads the sample, and waits for a failure.
async fn serve(
    layout: &Layout,
    arguments: &DevArguments,
    running: &mut Running,
    started: Instant,
) -> Result<(), Failure> {
    running.ready().await?;
    let (endpoints, transactors) = running.endpoints();
    let profile = layout.profile(endpoints, transactors);
    profile.save(&layout.profile_file())?;
    if arguments.sample {
        sample::load(&layout.client(profile.endpoints.clone(), profile.transactors.clone())?).await?;
    }
    NonBlockingWriter::stdout().send(announcement(layout, arguments, &profile, started).as_bytes());
    Err(running.failed().await.into())
}

fn announcement(layout: &Layout, arguments: &DevArguments, profile: &Profile, started: Instant) -> String {
    let file = layout.profile_file();
    let mut annals = shell::program();
    if file.as_path() != std::path::Path::new(annals_client::profile::DEFAULT_PROFILE) {
        annals.push_str(&format!(" --profile {}", shell::word(&file.to_string_lossy())));
    }
    let kept = if arguments.memory {
        "in memory only (--memory)".to_string()
    } else {
        layout.data().display().to_string()
    };
    let commands = if arguments.sample {
        format!(
            "  {annals} query sample '[:find ?title ?year :where [?r :release/title ?title] [?r :release/year ?year]]'\n  \
             {annals} pull sample '[* {{:release/artists [:artist/name]}}]' '[:release/code \"BK-117\"]'\n  \
             {annals} log sample\n"
        )
    } else {
        format!(
            "  {annals} db create notes\n  \
             echo '[{{:db/ident :note/text :db/valueType :db.type/string :db/cardinality :db.cardinality/one}}] [{{:note/text \"hello\"}}]' | {annals} transact notes\n  \
             {annals} query notes '[:find ?text :where [_ :note/text ?text]]'\n"
        )
    };
    format!(
        "annals is ready after {:.2} s\n\n  endpoint  {}\n  data      {kept}\n  profile   {}\n\nTry these commands in another terminal, from this directory:\n\n{commands}\nPress Ctrl-C to stop.\n",
        started.elapsed().as_secs_f64(),
        profile.endpoints.join(", "),
        file.display(),
    )
}
