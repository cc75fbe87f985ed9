//! Hosts on one switch, each a network namespace, and partitions between them.
//!
//! All hosts have static ARP entries. One direction is cut by setting a wrong entry, which silently drops packets on
//! both existing and new connections.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::names::NameServers;
use crate::wire::{Relay, Wire};

/// A machine by its number, which is the last part of its address too.
pub type Machine = u8;
/// Where the clients are; the switch is there too.
pub const CLIENTS: Machine = 254;

/// The switch and what is plugged in.
pub struct Network {
    machines: Vec<Machine>,
    /// The name servers of all machines.
    pub names: NameServers,
    wires: BTreeMap<Machine, Relay>,
    folder: PathBuf,
}

/// The name of a machine, by which the others know it.
#[must_use]
pub fn name(machine: Machine) -> String {
    format!("m{machine}")
}

pub(crate) fn address(machine: Machine) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, 0, machine)
}

fn hardware(machine: Machine) -> String {
    format!("02:77:00:00:00:{machine:02x}")
}

/// The device by which a machine reaches the others.
fn device(machine: Machine) -> &'static str {
    if machine == CLIENTS { "switch" } else { "eth0" }
}

/// `program`, to be run on `machine`.
#[must_use]
pub fn on(machine: Machine, program: &str) -> Command {
    if machine == CLIENTS {
        return Command::new(program);
    }
    let mut command = Command::new("nsenter");
    command.arg(format!("--net=/run/netns/m{machine}")).args(["--", program]);
    command
}

/// Runs a command to its end.
///
/// # Errors
/// If it fails, with what it said.
pub fn run(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("{command:?}"))?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

pub(crate) fn ip(machine: Machine, arguments: &str) -> Result<()> {
    run(on(machine, "ip").args(arguments.split_whitespace()))
}

/// The bytes that `from` has sent to `to` on the connections that are open.
pub(crate) fn bytes_sent(from: Machine, to: Machine) -> Result<u64> {
    let sockets =
        on(from, "ss").args(["-tin", "dst", &address(to).to_string()]).output().context("ss")?.stdout;
    let counter = |field: &str| field.strip_prefix("bytes_acked:")?.parse::<u64>().ok();
    Ok(String::from_utf8_lossy(&sockets).split_whitespace().filter_map(counter).sum())
}

impl Network {
    /// A switch with the clients and nobody else.
    ///
    /// # Errors
    /// Where this process may not do so.
    pub fn new(folder: &Path) -> Result<Network> {
        std::fs::create_dir_all("/run/netns")?;
        run(Command::new("mount").args(["-t", "tmpfs", "none", "/run/netns"]))?;
        ip(CLIENTS, "link set lo up")?;
        ip(CLIENTS, &format!("link add switch address {} type bridge", hardware(CLIENTS)))?;
        ip(CLIENTS, &format!("addr add {}/24 dev switch", address(CLIENTS)))?;
        ip(CLIENTS, "link set switch up")?;
        let names = NameServers::new(folder)?;
        names.start(CLIENTS)?;
        Ok(Network { machines: vec![CLIENTS], names, wires: BTreeMap::new(), folder: folder.to_owned() })
    }

    /// Plugs a new machine in.
    ///
    /// # Errors
    /// If there is one of that number.
    pub fn add(&mut self, machine: Machine) -> Result<()> {
        ip(CLIENTS, &format!("netns add m{machine}"))?;
        let there = format!("peer name eth0 address {} netns m{machine}", hardware(machine));
        ip(CLIENTS, &format!("link add p{machine} type veth {there}"))?;
        ip(CLIENTS, &format!("link set p{machine} master switch up"))?;
        ip(machine, "link set lo up")?;
        ip(machine, &format!("addr add {}/24 dev eth0", address(machine)))?;
        ip(machine, "link set eth0 up")?;
        for other in std::mem::take(&mut self.machines) {
            self.machines.push(other);
            self.hear(machine, other)?;
            self.hear(other, machine)?;
        }
        self.machines.push(machine);
        self.names.start(machine)
    }

    /// Nothing that `from` sends reaches `to` any more.
    ///
    /// # Errors
    /// If one of them is not there.
    pub fn silence(&self, from: Machine, to: Machine) -> Result<()> {
        self.send_to(from, to, "02:77:00:00:ff:ff")
    }

    /// What `from` sends reaches `to` again.
    ///
    /// # Errors
    /// If one of them is not there.
    pub fn hear(&self, from: Machine, to: Machine) -> Result<()> {
        self.send_to(from, to, &hardware(to))
    }

    fn send_to(&self, from: Machine, to: Machine, hardware: &str) -> Result<()> {
        let (to, device) = (address(to), device(from));
        ip(from, &format!("neigh replace {to} lladdr {hardware} dev {device} nud permanent"))
    }

    /// Pulls or plugs the cable of a machine.
    ///
    /// # Errors
    /// If it is not there.
    pub fn plug(&self, machine: Machine, plugged: bool) -> Result<()> {
        ip(CLIENTS, &format!("link set p{machine} {}", if plugged { "up" } else { "down" }))
    }

    /// Puts a bad wire between a machine and the switch.
    ///
    /// # Errors
    /// If the machine is not there or has one.
    pub fn worsen(&mut self, machine: Machine, wire: Wire) -> Result<()> {
        let ends = [format!("p{machine}"), format!("w{machine}")];
        ip(CLIENTS, &format!("link add w{machine} type veth peer name s{machine}"))?;
        ip(CLIENTS, &format!("link set w{machine} up"))?;
        ip(CLIENTS, &format!("link set s{machine} up"))?;
        // The machine is disconnected between the last two steps, so everything slow comes before them.
        self.wires.insert(machine, Relay::start(&self.folder, wire, [&ends[0], &ends[1]])?);
        ip(CLIENTS, &format!("link set p{machine} nomaster"))?;
        ip(CLIENTS, &format!("link set s{machine} master switch"))
    }

    /// Takes the bad wire out.
    ///
    /// # Errors
    /// If there is none.
    pub fn mend(&mut self, machine: Machine) -> Result<()> {
        self.wires.remove(&machine);
        ip(CLIENTS, &format!("link del w{machine}"))?;
        ip(CLIENTS, &format!("link set p{machine} master switch"))
    }
}
