//! A cluster under test: transactors and peer servers, each with its own network namespace and disk.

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
use crate::network::{self, Machine, Network};
use crate::shim::{self, Dials};

/// The first machine with a peer server. Those before it are transactors, whose node id is the machine's number.
pub const FIRST_PEER: Machine = 101;
/// How long anything that must happen may take.
pub const PATIENCE: Duration = Duration::from_secs(60);
/// Between two looks at something that is waited for.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(20);
/// More than a process takes from the failure of its log to its end.
const LAST_WORDS: Duration = Duration::from_secs(6);
/// How long one process may take to say how it is.
const ASKED: Duration = Duration::from_secs(1);
const NAME: &str = "faults";
const PORT: u16 = 7100;
const DISK: &str = "size=256m,nr_inodes=4096";
/// Each index job writes several files, and they are retained for longer than a scenario takes.
const DISK_WITH_TENANTS: &str = "size=2g,nr_inodes=500k";

/// What a scenario needs of its cluster.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Setup {
    /// Whether all processes use one store. Otherwise each transactor has its own.
    pub shares_store: bool,
    /// The number of further databases that clients use.
    pub tenants: usize,
}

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
    authority: Authority,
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
        ensure!(binary.exists(), "{} is missing: cargo build --bin annals", binary.display());
        let authority = Authority::create(&folder.join("pki"), NAME)?;
        let tester = Identity::client(NAME, "tester", &[Role::Admin])?;
        let client = authority.issue(&tester, &[], &folder.join("pki"), "tester")?;
        let mut cluster = Cluster {
            folder: folder.to_owned(),
            binary,
            shim: shim::compile(folder)?,
            network: Network::new(folder)?,
            authority,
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
        let disk = self.disk(machine);
        fs::create_dir_all(&disk)?;
        let size = if self.setup.tenants > 0 { DISK_WITH_TENANTS } else { DISK };
        network::run(Command::new("mount").args(["-t", "tmpfs", "-o", size, "none"]).arg(&disk))?;
        let id = if machine < FIRST_PEER { machine.to_string() } else { format!("peer-{machine}") };
        let name = self.folder.join(format!("m{machine}"));
        let hosts = [network::name(machine)];
        let tls = self.authority.issue(&Identity::node(NAME, &id)?, &hosts, &self.folder.join("pki"), &id)?;
        let config = name.with_extension("toml");
        fs::write(&config, self.config(machine, &id, &tls))?;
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

    fn config(&self, machine: Machine, id: &str, tls: &TlsFiles) -> String {
        let mut common = format!(
            "cluster_id = \"{NAME}\"\nlisten = \"{}\"\n\
             tls = {{ ca = {:?}, cert = {:?}, key = {:?} }}\n",
            endpoint(machine),
            tls.ca,
            tls.cert,
            tls.key
        );
        if self.setup.shares_store {
            common += &format!("store = \"file://{}/store\"\n", self.folder.display());
        }
        if machine >= FIRST_PEER {
            return format!("{common}id = {id:?}\ntransactors = {:?}\n", self.endpoints(&self.founders));
        }
        let group = if self.founders.contains(&machine) {
            let member = |id: &Machine| format!("{{ id = {id}, addr = {:?} }}", endpoint(*id));
            let members: Vec<String> = self.founders.iter().map(member).collect();
            format!("bootstrap = {}\nmembers = [{}]\n", machine == 1, members.join(", "))
        } else {
            format!("join = {:?}\nadvertise = {:?}\n", self.endpoints(&self.transactors()), endpoint(machine))
        };
        // Small enough that roots are published all the time.
        let threshold = if self.setup.shares_store || self.setup.tenants > 0 { 20_000 } else { 100_000 };
        let data = self.disk(machine).join("data");
        format!(
            "{common}{group}node_id = {id}\ndata_dir = {data:?}\nindex = {{ threshold_bytes = {threshold} }}\n"
        )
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
        command.arg(&self.binary).args([role, "--config"]).arg(&process.config);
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
        let database = self.database(machine).await?;
        Some(Basis { t: database.t, lineage: database.lineage.to_vec() })
    }

    async fn database(&self, machine: Machine) -> Option<v1::DatabaseInfo> {
        let mut client = DatabaseServiceClient::new(self.channel(machine).ok()?);
        let call = client.basis(v1::BasisRequest { database: DATABASE.into() });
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

    /// Waits until all transactors have the same log after the last write, and on a shared store also an index.
    ///
    /// # Errors
    /// If they do not come to the same end.
    pub async fn alike(&mut self) -> Result<()> {
        self.caught_up().await?;
        let (mut ends, until) = (Vec::new(), Instant::now() + PATIENCE);
        for machine in self.transactors() {
            while self.setup.shares_store
                && self.database(machine).await.is_none_or(|database| database.root_t == 0)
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

fn endpoint(machine: Machine) -> String {
    format!("{}:{PORT}", network::name(machine))
}
