//! `annals dev` as a child process with its own data directory, and the transactors that it starts.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, Command, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use annals_client::{Client, Profile};
use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use crate::process::{PATIENCE, Process, Signal, is_running, signal};

/// Lines of the node's log that an error shows.
const LAST_WORDS: usize = 20;
/// The interval between two checks whether a server has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A running node; killed and wiped when dropped.
pub struct Node {
    annals: PathBuf,
    _dev: Process,
    /// The inputs of the servers that were restarted. Each stops when its input closes.
    inputs: Mutex<Vec<ChildStdin>>,
    folder: TempDir,
}

/// A transactor of a group, or a peer server.
#[derive(Clone)]
pub struct Server {
    /// the command that runs it
    role: &'static str,
    /// its name in the data directory
    pub name: String,
    /// its process id
    pub process: u32,
    /// whether it is the writer
    pub leads: bool,
}

impl Node {
    /// Builds the command `annals` if it is not there, and starts `annals dev` with further `options`.
    pub fn start(options: &[&str]) -> Result<Node> {
        Node::start_with(None, options)
    }

    /// The same by another version of the program. Servers that are started again are of this one.
    pub fn start_with(program: Option<&Path>, options: &[&str]) -> Result<Node> {
        let annals = annals()?;
        let program = program.unwrap_or(&annals);
        let beside = annals.parent().context("an executable is in a folder")?;
        let folder = tempfile::tempdir_in(beside)?;
        let log = folder.path().join("node.log");
        let mut dev = Command::new(program);
        dev.args(["dev", "--listen", "127.0.0.1:0", "--data"]).arg(folder.path().join("data")).args(options);
        dev.stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(File::options().create(true).append(true).open(&log)?);
        let failed = || {
            format!(
                "cannot start {}:\n{}",
                program.display(),
                std::fs::read_to_string(&log).unwrap_or_default()
            )
        };
        let _dev = Process::spawn(&mut dev).and_then(Process::ready).with_context(failed)?;
        Ok(Node { annals, _dev, inputs: Mutex::default(), folder })
    }

    /// A client of it.
    pub fn client(&self) -> Result<Client> {
        Ok(Client::new(&Profile::load(&self.profile())?)?)
    }

    /// Runs `measure` with a client. An error includes the end of the log.
    pub fn measure(&self, measure: impl AsyncFnOnce(&Node, &Client) -> Result<()>) -> Result<()> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
        let result = runtime.block_on(async { measure(self, &self.client()?).await });
        result.with_context(|| format!("the log ends with:\n{}", self.last_words()))
    }

    /// What a client of the transactor that writes needs, without a peer server between.
    pub async fn profile_of_leader(&self, client: &Client) -> Result<Profile> {
        let status = client.status().await?;
        let leader = status.members.iter().find(|member| member.id == status.leader_id.to_string());
        let endpoints = vec![leader.context("the group has no leader")?.endpoint.clone()];
        Ok(Profile { endpoints, ..Profile::load(&self.profile())? })
    }

    /// The `annals` command with this node's profile.
    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.annals);
        command.arg("--profile").arg(self.profile());
        command
    }

    /// Runs `annals` with `arguments` as this node's client; what it prints.
    pub fn annals(&self, arguments: &[&str], files: &[PathBuf]) -> Result<String> {
        let ran = self.command().args(arguments).args(files).output()?;
        let errors = String::from_utf8_lossy(&ran.stderr);
        ensure!(ran.status.success(), "annals {} failed: {errors}", arguments.join(" "));
        Ok(String::from_utf8(ran.stdout)?)
    }

    /// Imports by the command line; how many datoms that made.
    pub fn import(&self, database: &str, files: &[PathBuf]) -> Result<f64> {
        let summary = self.annals(&["import", database], files)?;
        let words: Vec<&str> = summary.split_whitespace().collect();
        let at =
            words.iter().position(|word| word.starts_with("datoms")).context("the summary counts datoms")?;
        words[at - 1].parse().with_context(|| format!("no number of datoms in: {summary}"))
    }

    /// The transactors of its group.
    pub async fn transactors(&self, client: &Client) -> Result<Vec<Server>> {
        let status = client.status().await?;
        let leader = status.leader_id.to_string();
        let members = status.members.into_iter().map(|member| Server {
            role: "transactor",
            name: format!("node-{}", member.id),
            process: member.pid,
            leads: member.id == leader,
        });
        Ok(members.collect())
    }

    /// Its peer servers, by name.
    pub async fn peers(&self, client: &Client) -> Result<Vec<Server>> {
        let mut peers = client.status().await?.peers;
        peers.sort_by(|x, y| x.id.cmp(&y.id));
        Ok(peers
            .into_iter()
            .map(|peer| Server { role: "peer-server", name: peer.id, process: peer.pid, leads: false })
            .collect())
    }

    /// The ids of all processes of its group.
    pub async fn processes(&self, client: &Client) -> Result<Vec<u32>> {
        let status = client.status().await?;
        Ok(status.members.iter().chain(&status.peers).map(|process| process.pid).collect())
    }

    /// Sends a signal to a server and waits until its process is gone.
    pub async fn end(&self, server: &Server, how: Signal) -> Result<()> {
        signal(how, server.process);
        let deadline = Instant::now() + PATIENCE;
        while is_running(server.process) {
            ensure!(Instant::now() < deadline, "{} does not end", server.name);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Starts a server that has ended, and waits until it is ready.
    pub async fn run(&self, server: &Server) -> Result<()> {
        self.run_with(server, &[]).await.map(drop)
    }

    /// The same with `settings` as for `annals dev --set`. Returns the process id.
    pub async fn run_with(&self, server: &Server, settings: &[String]) -> Result<u32> {
        let log = File::options().append(true).open(self.log())?;
        let mut command = Command::new(&self.annals);
        command
            .args([server.role, "--stop-with-input", "--config"])
            .arg(self.data_of(server).with_extension("toml"));
        for setting in settings {
            match setting.split_once('.') {
                Some((role, setting)) if role == server.role => command.args(["--set", setting]),
                Some(("transactor" | "peer-server", _)) => continue,
                _ => command.args(["--set", setting]),
            };
        }
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log).spawn()?;
        self.inputs.lock().expect("no holder panics").extend(child.stdin.take());
        let process = tokio::task::spawn_blocking(|| Process::of(child).ready()).await?;
        let process = process.with_context(|| format!("{} did not start", server.name))?;
        let pid = process.pid();
        // Without a wait, it would remain a zombie after its exit.
        std::thread::spawn(|| process.wait());
        Ok(pid)
    }

    /// The data directory of a transactor.
    pub fn data_of(&self, server: &Server) -> PathBuf {
        self.folder.path().join("data").join(&server.name)
    }

    /// The last lines that the node wrote.
    pub fn last_words(&self) -> String {
        let log = std::fs::read_to_string(self.log()).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(LAST_WORDS)..].join("\n")
    }

    /// A folder on the disk that the node writes to.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    fn log(&self) -> PathBuf {
        self.folder.path().join("node.log")
    }

    /// The file of its profile.
    pub fn profile(&self) -> PathBuf {
        self.folder.path().join("data/profile.toml")
    }
}

/// `$ANNALS` if that is set. Otherwise the command beside this one, built now with the same profile and sources.
fn annals() -> Result<PathBuf> {
    if let Some(program) = std::env::var_os("ANNALS") {
        return Ok(std::path::absolute(program)?);
    }
    let this = std::env::current_exe()?;
    let beside = this.parent().context("an executable is in a folder")?;
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut build = Command::new(cargo);
    build.args(["build", "--quiet", "--package", "annals", "--bin", "annals", "--manifest-path"]);
    build.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("Cargo.toml"));
    build.arg("--target-dir").arg(beside.parent().context("a profile's folder is in a target folder")?);
    // Warnings of a build that has been seen before are no news.
    build.stderr(Stdio::null());
    if let Some(profile) = beside.file_name().filter(|name| *name != "debug") {
        build.arg("--profile").arg(profile);
    }
    ensure!(
        build.status().context("cannot run cargo")?.success(),
        "the command annals cannot be built: try cargo build --package annals"
    );
    Ok(beside.join("annals"))
}
