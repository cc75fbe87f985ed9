//! A cluster under test: transactors and peer servers, each with its own network namespace and disk.

mod config;

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use annals_client::{Client, Profile};
use annals_transport::{Authority, Channel, ConnectOptions, Identity, Role, TlsFiles, TlsIdentity, connect};
use annals_wire::v1;
use annals_wire::v1::admin_service_client::AdminServiceClient;
use annals_wire::v1::database_service_client::DatabaseServiceClient;
use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};

use crate::load::DATABASE;
use crate::network::{self, CLIENTS, Machine, Network};
use crate::shim::{self, Dials};

pub use config::{Servers, Setup};

/// The first machine with a peer server. Those before it are transactors, whose node id is the machine's number.
pub const FIRST_PEER: Machine = 101;
/// How long anything that must happen may take.
pub const PATIENCE: Duration = Duration::from_secs(60);
/// Between two looks at something that is waited for.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(20);
/// The interval of [`wait_for`], whose conditions may open connections.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// More than a process takes from the failure of its log to its end.
const LAST_WORDS: Duration = Duration::from_secs(10);
/// How long one process may take to say how it is.
const ASKED: Duration = Duration::from_secs(1);
const NAME: &str = "faults";
pub(crate) const PORT: u16 = 7100;
/// Serves probes and metrics, and the clients of etcd.
pub(crate) const HTTP_PORT: u16 = 7101;
/// The store of a transactor that shares none, relative to its disk.
pub(crate) const OWN_STORE: &str = "data/store";
const CERTIFICATE_LIFE: Duration = Duration::from_secs(30 * 86_400);
/// Longer than the 30 s after which a server has reloaded its certificate.
const SHORT_CERTIFICATE_LIFE: Duration = Duration::from_secs(33);

/// A process and what it was started with.
struct Process {
    config: PathBuf,
    log: PathBuf,
    dials: Dials,
    /// seconds that its machine says to have been up for longer than it was
    uptime: u64,
    child: Option<Child>,
}

/// All machines of a cluster.
pub struct Cluster {
    folder: PathBuf,
    binary: PathBuf,
    shim: PathBuf,
    /// what is between the machines
    pub network: Network,
    client: TlsFiles,
    founders: Vec<Machine>,
    setup: Setup,
    processes: BTreeMap<Machine, Process>,
}

/// How far a process is: t and the chain up to it.
#[derive(Clone, Debug, PartialEq)]
pub struct Basis {
    /// the newest transaction
    pub t: u64,
    lineage: Vec<u8>,
}

impl Cluster {
    /// A cluster of so many transactors and peer servers, all of them started.
    ///
    /// # Errors
    /// If `annals` is not built, or this process may not make machines.
    pub fn start(folder: &Path, transactors: u8, peers: u8, setup: Setup) -> Result<Cluster> {
        let sibling = std::env::current_exe()?.with_file_name("annals");
        let binary = std::env::var_os("ANNALS").map_or(sibling, PathBuf::from);
        ensure!(binary.exists(), "{} is missing: cargo build -p annals", binary.display());
        if setup.shares_store {
            config::make_disk(&folder.join("store"), Some(config::LARGE_DISK))?;
        }
        let authority = Authority::create(&folder.join("pki"), NAME)?;
        let tester = Identity::client(NAME, "tester", &[Role::Admin])?;
        let client = authority.issue(&tester, &[], &folder.join("pki"), "tester")?;
        let mut cluster = Cluster {
            folder: folder.to_owned(),
            binary,
            shim: shim::compile(folder)?,
            network: Network::new(folder)?,
            client,
            founders: (1..=transactors).collect(),
            setup,
            processes: BTreeMap::new(),
        };
        let machines = (1..=transactors).chain(FIRST_PEER..FIRST_PEER + peers);
        machines.clone().try_for_each(|machine| cluster.add(machine))?;
        machines.clone().try_for_each(|machine| cluster.run(machine))?;
        Ok(cluster)
    }

    /// Sets a machine up, with an empty disk.
    fn add(&mut self, machine: Machine) -> Result<()> {
        self.network.add(machine)?;
        config::make_disk(&self.disk(machine), self.setup.disk_options())?;
        let name = self.folder.join(format!("m{machine}"));
        let config = name.with_extension(if self.setup.servers == Servers::Etcd { "yaml" } else { "toml" });
        fs::write(&config, self.config(machine, &self.issue_certificate(machine, CERTIFICATE_LIFE)?))?;
        let process = Process {
            config,
            log: name.with_extension("log"),
            dials: Dials::new(name.with_extension("dials"))?,
            uptime: 0,
            child: None,
        };
        self.processes.insert(machine, process);
        Ok(())
    }

    /// Writes or replaces the certificate of a machine, which is also valid for a balancer on the clients' machine.
    fn issue_certificate(&self, machine: Machine, life: Duration) -> Result<TlsFiles> {
        let (pki, id, hosts) =
            (self.folder.join("pki"), config::id(machine), [machine, CLIENTS].map(network::name));
        Ok(Authority::open(&pki)?.lasting(life).issue(&Identity::node(NAME, &id)?, &hosts, &pki, &id)?)
    }

    /// Gives a running process a short-lived certificate, and waits until that has expired.
    pub(crate) async fn expire_certificates(&self, machines: &[Machine]) -> Result<()> {
        for machine in machines {
            self.issue_certificate(*machine, SHORT_CERTIFICATE_LIFE)?;
        }
        // A certificate is valid through its last second.
        tokio::time::sleep(SHORT_CERTIFICATE_LIFE + Duration::from_secs(1)).await;
        for machine in machines {
            ensure!(self.basis(*machine).await.is_none(), "machine {machine} still accepts connections");
        }
        Ok(())
    }

    pub(crate) fn renew_certificate(&self, machine: Machine) -> Result<()> {
        self.issue_certificate(machine, CERTIFICATE_LIFE).map(drop)
    }

    /// Runs `annals` where the clients are, as an operator does.
    ///
    /// # Errors
    /// If it fails, with what it said.
    pub async fn annals(&self, arguments: &[&str]) -> Result<()> {
        let profile = self.folder.join("profile.toml");
        self.profile(0).save(&profile)?;
        let mut command = Command::new(&self.binary);
        command.arg("--profile").arg(profile).args(arguments);
        tokio::task::spawn_blocking(move || network::run(&mut command)).await?
    }

    /// Takes a new machine into the group of transactors.
    ///
    /// # Errors
    /// If it is not taken in.
    pub async fn join(&mut self, machine: Machine) -> Result<()> {
        self.add(machine)?;
        self.run(machine)?;
        self.annals(&["cluster", "add", &machine.to_string(), &endpoint(machine)]).await?;
        self.annals(&["cluster", "promote", &machine.to_string()]).await
    }

    /// Takes a transactor out of the group. Its process runs on.
    ///
    /// # Errors
    /// If the group keeps it.
    pub async fn leave(&mut self, machine: Machine) -> Result<()> {
        self.annals(&["cluster", "remove", &machine.to_string()]).await
    }

    /// Forgets a machine whose process has ended.
    pub fn forget(&mut self, machine: Machine) {
        self.processes.remove(&machine);
    }

    /// Where the disk of a machine is mounted.
    #[must_use]
    pub fn disk(&self, machine: Machine) -> PathBuf {
        self.folder.join(format!("m{machine}"))
    }

    /// The directory of the store that a machine uses.
    pub(crate) fn store(&self, machine: Machine) -> PathBuf {
        if self.setup.shares_store { self.folder.join("store") } else { self.disk(machine).join(OWN_STORE) }
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    pub(crate) fn setup(&self) -> Setup {
        self.setup
    }

    fn endpoints(&self, machines: &[Machine]) -> Vec<String> {
        machines.iter().map(|machine| endpoint(*machine)).collect()
    }

    /// Adds a line to the configuration of a machine, for the next start of its process.
    ///
    /// # Errors
    /// If there is no such machine.
    pub fn configure(&self, machine: Machine, line: &str) -> Result<()> {
        let process = self.processes.get(&machine).context("no such machine")?;
        Ok(writeln!(OpenOptions::new().append(true).open(&process.config)?, "{line}")?)
    }

    /// Starts the process of a machine.
    ///
    /// # Errors
    /// If it runs, or cannot be started.
    pub fn run(&mut self, machine: Machine) -> Result<()> {
        let process = self.processes.get_mut(&machine).context("no such machine")?;
        ensure!(process.child.is_none(), "machine {machine} runs");
        let log = OpenOptions::new().create(true).append(true).open(&process.log)?;
        let role = if machine < FIRST_PEER { "transactor" } else { "peer-server" };
        let mut command = network::on(machine, "unshare");
        if process.uptime > 0 {
            let uptime = process.uptime;
            command.args(["--time", &format!("--monotonic={uptime}"), &format!("--boottime={uptime}")]);
        }
        command.args(["--", "env"]);
        for (name, value) in process.dials.environment(&self.shim) {
            command.arg(format!("{name}={}", value.display()));
        }
        match self.setup.servers {
            Servers::Etcd => command.arg(etcd_binary()).arg("--config-file").arg(&process.config),
            _ => command.arg(&self.binary).args([role, "--config"]).arg(&process.config),
        };
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        process.child = Some(command.spawn()?);
        Ok(())
    }

    /// Starts the process of a machine if it has ended or is about to, as whoever looks after processes does. One whose log
    /// has failed tells its callers so for some seconds first.
    ///
    /// # Errors
    /// If it cannot be started.
    pub async fn run_again(&mut self, machine: Machine) -> Result<()> {
        let until = Instant::now() + LAST_WORDS;
        let process = self.processes.get_mut(&machine).context("no such machine")?;
        while let Some(child) = &mut process.child {
            if child.try_wait()?.is_some() {
                process.child = None;
            } else if Instant::now() >= until {
                return Ok(());
            } else {
                tokio::time::sleep(LOOK_EVERY).await;
            }
        }
        self.run(machine)
    }

    fn child(&mut self, machine: Machine) -> Result<&mut Child> {
        let process = self.processes.get_mut(&machine).context("no such machine")?;
        process.child.as_mut().with_context(|| format!("machine {machine} does not run"))
    }

    /// Sends a signal.
    ///
    /// # Errors
    /// If the process does not run.
    pub fn signal(&mut self, machine: Machine, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(self.child(machine)?), signal)?)
    }

    /// Waits until the process of a machine has ended; its exit code, nothing if a signal ended it.
    ///
    /// # Errors
    /// If it does not end.
    pub async fn ended(&mut self, machine: Machine) -> Result<Option<i32>> {
        let until = Instant::now() + PATIENCE;
        loop {
            if let Some(status) = self.child(machine)?.try_wait()? {
                self.processes.get_mut(&machine).context("just seen")?.child = None;
                return Ok(status.code());
            }
            ensure!(Instant::now() < until, "machine {machine} does not end");
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// The process id of a machine's process.
    ///
    /// # Errors
    /// If it does not run.
    pub fn process(&mut self, machine: Machine) -> Result<u32> {
        Ok(self.child(machine)?.id())
    }

    /// A name for a control group of a machine's process.
    #[must_use]
    pub fn group(&self, machine: Machine) -> String {
        format!("{}-{}", self.folder.file_name().unwrap_or_default().display(), network::name(machine))
    }

    /// Makes the next process of a machine find that it has been up for so much longer.
    ///
    /// # Errors
    /// If there is no such machine.
    pub fn add_uptime(&mut self, machine: Machine, seconds: u64) -> Result<()> {
        self.processes.get_mut(&machine).context("no such machine")?.uptime += seconds;
        Ok(())
    }

    /// The dials of a machine's disk and clock.
    ///
    /// # Errors
    /// If there is no such machine.
    pub fn dials(&self, machine: Machine) -> Result<&Dials> {
        Ok(&self.processes.get(&machine).context("no such machine")?.dials)
    }

    /// The transactors and the peer servers, running or not.
    #[must_use]
    pub fn machines(&self) -> Vec<Machine> {
        self.processes.keys().copied().collect()
    }

    /// The transactors, running or not.
    #[must_use]
    pub fn transactors(&self) -> Vec<Machine> {
        self.processes.range(..FIRST_PEER).map(|(machine, _)| *machine).collect()
    }

    /// The peer servers, running or not.
    #[must_use]
    pub fn peers(&self) -> Vec<Machine> {
        self.processes.range(FIRST_PEER..).map(|(machine, _)| *machine).collect()
    }

    /// A client of the whole cluster that begins with the given one of the peer servers.
    ///
    /// # Errors
    /// If its certificate cannot be read.
    pub fn client(&self, first: usize) -> Result<Client> {
        Ok(Client::new(&self.profile(first))?)
    }

    /// A client that knows only the address of a balancer on the clients' machine.
    pub(crate) fn balancer_client(&self) -> Result<Client> {
        let profile =
            Profile { endpoints: vec![endpoint(CLIENTS)], transactors: Vec::new(), ..self.profile(0) };
        Ok(Client::new(&profile)?)
    }

    fn profile(&self, first: usize) -> Profile {
        let mut peers = self.peers();
        let shift = first % peers.len();
        peers.rotate_left(shift);
        let TlsFiles { ca, cert, key } = self.client.clone();
        let (endpoints, transactors) = (self.endpoints(&peers), self.endpoints(&self.transactors()));
        Profile { endpoints, transactors, ca, cert, key }
    }

    fn channel(&self, machine: Machine) -> Result<Channel> {
        let identity = TlsIdentity::load(self.client.clone())?;
        Ok(connect(&endpoint(machine), &identity, &ConnectOptions::client())?)
    }

    /// How far a process is, nothing if it does not say.
    pub async fn basis(&self, machine: Machine) -> Option<Basis> {
        let database = self.database(machine, DATABASE).await?;
        Some(Basis { t: database.t, lineage: database.lineage.to_vec() })
    }

    pub(crate) async fn database(&self, machine: Machine, name: &str) -> Option<v1::DatabaseInfo> {
        let mut client = DatabaseServiceClient::new(self.channel(machine).ok()?);
        let call = client.basis(v1::BasisRequest { database: name.into() });
        tokio::time::timeout(ASKED, call).await.ok()?.ok()?.into_inner().database
    }

    /// The transactor that leads, by its own word and the highest term.
    ///
    /// # Errors
    /// If none does.
    pub async fn leader(&self) -> Result<Machine> {
        let until = Instant::now() + PATIENCE;
        loop {
            let mut newest = None;
            for machine in self.transactors() {
                let mut client = AdminServiceClient::new(self.channel(machine)?);
                let call = client.status(v1::StatusRequest::default());
                if let Ok(Ok(answer)) = tokio::time::timeout(ASKED, call).await {
                    let status = answer.into_inner();
                    newest = newest.max(Some((status.term, status.leader_id)));
                }
            }
            if let Some((_, leader)) = newest.filter(|(_, leader)| *leader > 0) {
                return Ok(Machine::try_from(leader)?);
            }
            ensure!(Instant::now() < until, "nobody leads");
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Waits until every process has what the furthest one has now.
    ///
    /// # Errors
    /// If one has ended or stays behind.
    pub async fn caught_up(&mut self) -> Result<()> {
        let mut newest = 0;
        for machine in self.transactors() {
            newest = self.basis(machine).await.map_or(0, |basis| basis.t).max(newest);
        }
        let until = Instant::now() + PATIENCE;
        for machine in self.transactors().into_iter().chain(self.peers()) {
            loop {
                if let Some(status) = self.child(machine)?.try_wait()? {
                    bail!("machine {machine} ended by itself: {status}");
                }
                let basis = self.basis(machine).await;
                if basis.as_ref().is_some_and(|basis| basis.t >= newest) {
                    break;
                }
                ensure!(Instant::now() < until, "machine {machine} stays behind t {newest}: {basis:?}");
                tokio::time::sleep(LOOK_EVERY).await;
            }
        }
        Ok(())
    }

    /// Waits until all transactors have the same log after the last write, and with frequent indexing on a shared
    /// store also an index.
    ///
    /// # Errors
    /// If they do not come to the same end.
    pub async fn alike(&mut self) -> Result<()> {
        self.caught_up().await?;
        let (mut ends, until) = (Vec::new(), Instant::now() + PATIENCE);
        for machine in self.transactors() {
            while self.setup.shares_store
                && self.setup.servers == Servers::FrequentIndexing
                && self.database(machine, DATABASE).await.is_none_or(|database| database.root_t == 0)
            {
                ensure!(Instant::now() < until, "machine {machine} has no index");
                tokio::time::sleep(LOOK_EVERY).await;
            }
            ends.push(self.basis(machine).await);
        }
        ensure!(ends.windows(2).all(|pair| pair[0] == pair[1]), "the transactors differ: {ends:?}");
        Ok(())
    }

    /// The last lines that each process wrote.
    #[must_use]
    pub fn last_words(&self) -> String {
        let tail = |(machine, process): (&Machine, &Process)| {
            let text = fs::read_to_string(&process.log).unwrap_or_default();
            let lines: Vec<&str> = text.lines().rev().take(12).collect();
            let lines: String = lines.iter().rev().map(|line| format!("    {line}\n")).collect();
            format!("  machine {machine}\n{lines}")
        };
        self.processes.iter().map(tail).collect()
    }
}

/// Polls `condition` until it returns a value, for at most [`PATIENCE`].
pub(crate) async fn wait_for<T>(what: &str, mut condition: impl AsyncFnMut() -> Option<T>) -> Result<T> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(value) = condition().await {
            return Ok(value);
        }
        ensure!(Instant::now() < deadline, "timed out waiting for {what}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub(crate) fn etcd_binary() -> PathBuf {
    std::env::var_os("ETCD").unwrap_or("etcd".into()).into()
}

fn endpoint(machine: Machine) -> String {
    format!("{}:{PORT}", network::name(machine))
}
