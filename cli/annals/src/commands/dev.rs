//! `annals dev`: a local development cluster. By default, one process runs a transactor and a peer server, with the
//! same code as in production. With `--nodes` or `--peers`, each server runs in a child process.

mod banner;
pub mod children;
mod config;
mod layout;
mod overrides;
mod parts;
mod sample;
pub mod transient;
mod web;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use annals_operations::failure::Failure;
use annals_server::NonBlockingWriter;
use annals_server::process::Signals;

use crate::args::DevArguments;
use crate::commands::{Outcome, internal};
use layout::Layout;
use overrides::Overrides;
use web::Web;

/// How long to wait for the cluster to report its leader during shutdown.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// A local cluster. The fields mean the same as the flags of `annals dev`.
pub struct Options {
    pub data: PathBuf,
    pub memory: bool,
    pub listen: String,
    pub web: Option<String>,
    pub sample: bool,
    /// Whether `web.console` is on by default.
    pub console: bool,
    pub nodes: u16,
    pub peers: u16,
    pub sets: Vec<String>,
    /// The admin's `key,secret`. The default is generated once, and stored in the data directory.
    pub admin_pair: Option<String>,
}

/// How to reach a cluster that has started.
pub struct Ready {
    pub profile_file: PathBuf,
    /// The addresses of the peer servers.
    pub endpoints: Vec<String>,
    /// The URLs of their web listeners.
    pub urls: Vec<String>,
    /// Whether the first of them serves the console.
    pub has_console: bool,
    /// The admin pair as a bearer credential.
    pub key: String,
    /// How long the start took.
    pub elapsed: Duration,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            data: ".annals".into(),
            memory: false,
            listen: "127.0.0.1:0".to_owned(),
            web: None,
            sample: false,
            console: false,
            nodes: 1,
            peers: 1,
            sets: Vec::new(),
            admin_pair: None,
        }
    }
}

pub async fn run(arguments: DevArguments) -> Outcome {
    let auth = arguments.auth.sets()?.into_iter().map(|set| format!("peer-server.{set}"));
    let options = Options {
        data: arguments.data.clone(),
        memory: arguments.memory,
        listen: arguments.listen.clone(),
        web: arguments.web.clone(),
        sample: arguments.sample,
        console: true,
        nodes: arguments.nodes,
        peers: arguments.peers,
        sets: arguments.set.iter().cloned().chain(auth).collect(),
        admin_pair: None,
    };
    serve(&options, |ready| banner::banner(&arguments, ready)).await
}

/// Starts the cluster, prints `banner` when it is ready, and drains it after a signal.
pub async fn serve(options: &Options, banner: impl FnOnce(&Ready) -> String) -> Outcome {
    let started = Instant::now();
    let overrides = Overrides::parse(&options.sets)?;
    let layout = Layout::open(&options.data)?;
    let many = options.nodes > 1 || options.peers > 1;
    if many && options.memory {
        return Err(Error::new(
            Code::Unsupported,
            "--memory is not supported with more than one transactor or peer server",
        )
        .hint("omit either --memory, or --nodes and --peers")
        .into());
    }
    let web = Web::prepare(&layout, options)?;
    let mut signals = Signals::listen().map_err(internal)?;
    let mut running = if many {
        Running::Children(children::start(&layout, options, &overrides, &web)?)
    } else {
        Running::Here(parts::start(&layout, options, &overrides, &web).await?)
    };
    let served = async {
        let ready = finish_start(&layout, options, &web, &mut running, started).await?;
        NonBlockingWriter::stdout().send(banner(&ready).as_bytes());
        Err::<(), Failure>(running.failed().await.into())
    };
    let outcome = tokio::select! {
        outcome = served => outcome,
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

    /// The URLs of the web listeners.
    fn urls(&self) -> Vec<String> {
        match self {
            Running::Here(parts) => parts.urls(),
            Running::Children(children) => children.urls.clone(),
        }
    }

    /// Whether the first web listener serves the console.
    fn has_console(&self) -> bool {
        match self {
            Running::Here(parts) => parts.has_console,
            Running::Children(children) => children.has_console,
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

/// Waits until the servers are ready, writes the files that describe them, and loads the sample.
async fn finish_start(
    layout: &Layout,
    options: &Options,
    web: &Web,
    running: &mut Running,
    started: Instant,
) -> Result<Ready, Failure> {
    running.ready().await?;
    let ((endpoints, transactors), urls) = (running.endpoints(), running.urls());
    let profile_file = layout.profile_file();
    web.publish(layout, &urls)?;
    layout.profile(endpoints.clone(), transactors.clone()).save(&profile_file)?;
    if options.sample {
        sample::load(&layout.client(endpoints.clone(), transactors)?).await?;
    }
    let has_console = running.has_console();
    Ok(Ready { profile_file, endpoints, urls, has_console, key: web.bearer(), elapsed: started.elapsed() })
}
