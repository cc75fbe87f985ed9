//! Runs each transactor and peer server of a development cluster as a child process of this executable.
//!
//! Each child has a persistent configuration file, so that addresses survive restarts and a killed child can be
//! restarted manually. A child reports readiness on standard output, and stops when its standard input closes, so that
//! it never outlives its parent.

use std::cell::Cell;
use std::fs::File;
use std::process::Stdio;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_server::NonBlockingWriter;
use annals_transport::CancellationToken;
use annals_transport::settings::{Kind, variable};
use futures_util::future::try_join_all;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::sync::watch;

use super::Options;
use super::config::{self, Member};
use super::layout::Layout;
use super::overrides::Overrides;
use super::web::Web;

/// How long a child may take to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a child may take to drain.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// The environment variable that sets the number of worker threads.
const THREADS: &str = "TOKIO_WORKER_THREADS";
/// The prefix of the line in which a child reports that it is ready, followed by its address.
pub const READY_PREFIX: &str = "ready at ";
/// The prefix of the next line of a peer server that has a web listener, followed by its URL.
pub const WEB_PREFIX: &str = "web at ";

/// The child processes of a development cluster.
pub struct Children {
    transactors: Vec<Process>,
    peers: Vec<Process>,
    /// The URLs of the web listeners, once they are ready.
    pub urls: Vec<String>,
    /// Whether the first of them serves the console.
    pub has_console: bool,
}

/// Starts the transactors, then the peer servers, without waiting for readiness. Each kind gets half of the memory
/// budget.
pub fn start(
    layout: &Layout,
    options: &Options,
    overrides: &Overrides,
    web: &Web,
) -> Result<Children, Error> {
    let members = config::transactors(layout, options.nodes)?;
    let addresses: Vec<String> = members.iter().map(|member| member.address.clone()).collect();
    let peers = config::peers(layout, options.peers, &options.listen, &addresses)?;
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let has_console = Cell::new(false);
    let spawn = |members: Vec<Member>, kind: Kind, threads: usize| -> Result<Vec<Process>, Error> {
        let share_bytes = overrides.budget_bytes / 2 / members.len() as u64;
        let spawn = |(index, member): (usize, Member)| {
            let managed =
                if kind == Kind::PeerServer { web.flags(index, &member.config)? } else { Vec::new() };
            let (settings, flags) = overrides.apply(kind, &member.config, share_bytes, managed)?;
            // Validating here reports a mistake to the user instead of the child's log.
            let command = match kind {
                Kind::Transactor => annals_transactor::config::Config::of(&settings).map(|_| "transactor")?,
                _ => {
                    let config = annals_peer_server::Config::of(&settings)?;
                    if index == 0 {
                        has_console.set(config.web.console);
                    }
                    "peer-server"
                }
            };
            Process::spawn(layout, member, command, &flags, threads)
        };
        members.into_iter().enumerate().map(spawn).collect()
    };
    // All transactors are busy at the same time, so they share the cores.
    let transactors = spawn(members, Kind::Transactor, (cores / addresses.len().max(1)).max(1))?;
    let peers = spawn(peers, Kind::PeerServer, cores)?;
    Ok(Children { transactors, peers, urls: Vec::new(), has_console: has_console.get() })
}

impl Children {
    /// Waits until every process has reported that it is ready.
    pub async fn ready(&mut self) -> Result<(), Error> {
        // All at once, because the others would wait in vain for one that has exited.
        let ready = self.transactors.iter_mut().chain(&mut self.peers).map(|process| async move {
            process.report(READY_PREFIX).await.map(|address| process.member.address = address)
        });
        try_join_all(ready).await?;
        for process in &mut self.peers {
            self.urls.push(process.report(WEB_PREFIX).await?);
        }
        Ok(())
    }

    /// The addresses of the peer servers and of the transactors.
    pub fn endpoints(&self) -> (Vec<String>, Vec<String>) {
        let of =
            |processes: &[Process]| processes.iter().map(|process| process.member.address.clone()).collect();
        (of(&self.peers), of(&self.transactors))
    }

    /// Reports each process that exits, which the cluster is designed to survive. Returns when all have exited.
    pub async fn failed(&mut self) -> Error {
        let mut watches = tokio::task::JoinSet::new();
        for process in self.transactors.iter().chain(&self.peers) {
            let (member, mut ended) = (process.member.clone(), process.ended.clone());
            watches.spawn(async move {
                let status = ended.wait_for(Option::is_some).await.ok().and_then(|status| status.clone());
                (member, status.unwrap_or_default())
            });
        }
        while let Some(Ok((member, status))) = watches.join_next().await {
            let (name, config) = (&member.name, member.config.display());
            NonBlockingWriter::stderr()
                .send(format!("{name} exited ({status}); its configuration file is {config}\n").as_bytes());
        }
        Error::new(Code::Unreachable, "all processes of the cluster have exited")
    }

    /// Stops all processes and waits for them: first the peer servers, then the transactor at `leader`, which needs a
    /// quorum to publish its last index, then the other transactors.
    pub async fn stop(mut self, leader: Option<&str>) {
        stop_all(&mut self.peers).await;
        let leads = |process: &Process| leader.is_some_and(|leader| process.member.address == leader);
        let (mut leaders, mut others): (Vec<_>, Vec<_>) = self.transactors.into_iter().partition(leads);
        stop_all(&mut leaders).await;
        stop_all(&mut others).await;
    }
}

async fn stop_all(processes: &mut [Process]) {
    for process in &mut *processes {
        drop(process.input.take());
    }
    for process in processes {
        let mut ended = process.ended.clone();
        if tokio::time::timeout(STOP_TIMEOUT, ended.wait_for(Option::is_some)).await.is_err() {
            process.kill.cancel();
        }
    }
}

/// One child process, and the task that waits for it to exit.
struct Process {
    member: Member,
    /// Closing it tells the child to stop.
    input: Option<ChildStdin>,
    output: Lines<BufReader<ChildStdout>>,
    ended: watch::Receiver<Option<String>>,
    kill: CancellationToken,
}

impl Process {
    fn spawn(
        layout: &Layout,
        member: Member,
        command: &str,
        flags: &[String],
        threads: usize,
    ) -> Result<Process, Error> {
        let cannot = |error: std::io::Error| {
            Error::new(Code::Internal, format!("cannot start {}: {error}", member.name))
        };
        let log = layout.at(&format!("{}.log", member.name));
        let log = File::options().create(true).append(true).open(log).map_err(cannot)?;
        let mut process = Command::new(std::env::current_exe().map_err(cannot)?);
        // `ANNALS_` variables would apply to every child, and each child has a complete configuration file.
        let ours = std::env::vars_os().map(|(name, _)| name);
        for name in ours.filter(|name| name.as_encoded_bytes().starts_with(b"ANNALS_")) {
            process.env_remove(name);
        }
        if std::env::var_os(THREADS).is_none() {
            process.env(THREADS, threads.to_string());
        }
        process.arg(command).arg("--config").arg(&member.config);
        for flag in flags {
            // Other users can read the arguments of a process, but not its environment.
            match flag.split_once('=').filter(|(key, _)| key.ends_with("pairs")) {
                Some((key, pairs)) => process.env(variable(key), pairs),
                None => process.args(["--set", flag]),
            };
        }
        let mut child = process
            .arg("--stop-with-input")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log)
            // Use a separate process group, so that only the parent receives Ctrl-C and can stop the children in order.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .map_err(cannot)?;
        let input = child.stdin.take();
        let output = child.stdout.take().expect("standard output is piped");
        let (sender, ended) = watch::channel(None);
        let kill = CancellationToken::new();
        tokio::spawn(wait(child, sender, kill.clone()));
        Ok(Process { member, input, output: BufReader::new(output).lines(), ended, kill })
    }

    /// Waits for a line of output that starts with `prefix`, and returns the rest of it.
    async fn report(&mut self, prefix: &str) -> Result<String, Error> {
        let name = &self.member.name;
        let failed = |why: &str| {
            Error::new(Code::Unreachable, format!("{name} {why}"))
                .hint(format!("see {name}.log in the data directory"))
        };
        loop {
            let line = tokio::time::timeout(READY_TIMEOUT, self.output.next_line()).await;
            match line.map_err(|_| failed("did not become ready in time"))? {
                Ok(Some(line)) => {
                    if let Some(rest) = line.strip_prefix(prefix) {
                        return Ok(rest.to_owned());
                    }
                }
                _ => return Err(failed("exited before it was ready")),
            }
        }
    }
}

async fn wait(mut child: Child, ended: watch::Sender<Option<String>>, kill: CancellationToken) {
    let status = tokio::select! {
        status = child.wait() => status,
        () = kill.cancelled() => {
            let _ = child.start_kill();
            child.wait().await
        }
    };
    ended.send_replace(Some(status.map_or_else(|error| error.to_string(), |status| status.to_string())));
}
