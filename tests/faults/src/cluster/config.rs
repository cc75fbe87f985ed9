//! The kinds of clusters, and the configuration files and disks of their servers.

use std::fs;
use std::path::Path;
use std::process::Command;

use annals_transport::TlsFiles;
use anyhow::Result;

use super::{Cluster, FIRST_PEER, HTTP_PORT, NAME, PORT, endpoint};
use crate::network::{self, Machine};

const SMALL_DISK: &str = "size=256m,nr_inodes=4096";
/// Each index job writes several files, and they are retained for longer than a scenario takes.
pub(super) const LARGE_DISK: &str = "size=2g,nr_inodes=500k";

/// What a scenario needs of its cluster.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Setup {
    /// Whether all processes use one store. Otherwise each transactor has its own.
    pub shares_store: bool,
    /// The number of further databases that clients use.
    pub tenants: usize,
    /// What runs on the machines.
    pub servers: Servers,
}

/// The program and the settings of the servers.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Servers {
    /// Annals with default settings, on the host's disk.
    Defaults,
    /// Annals with a low index threshold, so that roots are published all the time.
    FrequentIndexing,
    /// The same with small caches, so that little data suffices for cold reads.
    SmallCaches,
    /// etcd with default settings, without TLS.
    Etcd,
}

impl Setup {
    /// The tmpfs options of a machine's disk.
    pub(super) fn disk_options(self) -> Option<&'static str> {
        match self.servers {
            Servers::Defaults => None,
            Servers::FrequentIndexing if self.tenants == 0 => Some(SMALL_DISK),
            _ => Some(LARGE_DISK),
        }
    }
}

impl Cluster {
    pub(super) fn config(&self, machine: Machine, tls: &TlsFiles) -> String {
        if self.setup.servers == Servers::Etcd {
            return self.etcd_config(machine);
        }
        let mut common = format!(
            "cluster_id = \"{NAME}\"\nlisten = \"{}\"\nhealth_listen = \"{}:{HTTP_PORT}\"\n\
             tls = {{ ca = {:?}, cert = {:?}, key = {:?} }}\n",
            endpoint(machine),
            network::address(machine),
            tls.ca,
            tls.cert,
            tls.key
        );
        if self.setup.shares_store {
            common += &format!("store = \"file://{}\"\n", self.store(machine).display());
        }
        if self.setup.servers == Servers::SmallCaches {
            common += "cache = { memory = \"512KiB\" }\n";
        }
        if machine >= FIRST_PEER {
            return format!(
                "{common}id = {:?}\nadvertise = {:?}\ntransactors = {:?}\n",
                id(machine),
                endpoint(machine),
                self.endpoints(&self.founders)
            );
        }
        if self.setup.servers != Servers::Defaults {
            let is_busier = self.setup.shares_store || self.setup.tenants > 0;
            let threshold =
                if is_busier && self.setup.servers == Servers::FrequentIndexing { 20_000 } else { 100_000 };
            common += &format!("index = {{ threshold_bytes = {threshold} }}\n");
        }
        let group = if self.founders.contains(&machine) {
            let member = |id: &Machine| format!("{{ id = {id}, addr = {:?} }}", endpoint(*id));
            let members: Vec<String> = self.founders.iter().map(member).collect();
            format!("bootstrap = {}\nmembers = [{}]\n", machine == 1, members.join(", "))
        } else {
            format!("join = {:?}\nadvertise = {:?}\n", self.endpoints(&self.transactors()), endpoint(machine))
        };
        format!("{common}{group}node_id = {machine}\ndata_dir = {:?}\n", self.disk(machine).join("data"))
    }

    fn etcd_config(&self, machine: Machine) -> String {
        let member = |machine: &Machine| format!("{}=http://{}", network::name(*machine), endpoint(*machine));
        let members = self.founders.iter().map(member).collect::<Vec<_>>().join(",");
        let (name, address, data) =
            (network::name(machine), network::address(machine), self.disk(machine).join("data"));
        format!(
            "name: {name}\ndata-dir: {data:?}\ninitial-cluster: {members}\n\
             listen-peer-urls: http://{address}:{PORT}\ninitial-advertise-peer-urls: http://{name}:{PORT}\n\
             listen-client-urls: http://{address}:{HTTP_PORT}\nadvertise-client-urls: http://{name}:{HTTP_PORT}\n\
             enable-grpc-gateway: true\n"
        )
    }
}

/// The node id in a machine's certificate.
pub(super) fn id(machine: Machine) -> String {
    if machine < FIRST_PEER { machine.to_string() } else { format!("peer-{machine}") }
}

/// Creates a directory, and mounts a tmpfs on it if there are options for one.
pub(super) fn make_disk(directory: &Path, options: Option<&str>) -> Result<()> {
    fs::create_dir_all(directory)?;
    let Some(options) = options else { return Ok(()) };
    network::run(Command::new("mount").args(["-t", "tmpfs", "-o", options, "none"]).arg(directory))
}
