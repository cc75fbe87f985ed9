//! `annals dev` as a child process with its own data directory.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use annals_client::{Client, Profile};
use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use crate::process::Process;

/// Lines of the node's log that an error shows.
const LAST_WORDS: usize = 20;
/// A running node; killed and wiped when dropped.
pub struct Node {
    annals: PathBuf,
    _dev: Process,
    folder: TempDir,
}

impl Node {
    /// Builds the command `annals` if it is not there, and starts `annals dev` with further `options`.
    pub fn start(options: &[&str]) -> Result<Node> {
        Node::start_with(None, options)
    }

    /// The same by another version of the program.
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
        Ok(Node { annals, _dev, folder })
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

    /// The process id of a peer server.
    pub async fn peer_pid(&self, client: &Client) -> Result<u32> {
        Ok(client.status().await?.peers.first().context("there is no peer server")?.pid)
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
