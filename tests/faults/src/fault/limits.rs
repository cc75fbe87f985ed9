//! Faults that lower the resource limits of a process.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::Impossible;
use crate::cluster::Cluster;
use crate::network::{self, Machine};

/// Where control groups of the first version are.
const GROUPS: &str = "/sys/fs/cgroup";
const PERIOD_US: u32 = 100_000;

/// A resource that a process runs out of.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Limit {
    /// No file may grow.
    FilesFull,
    /// The process may open no more files and connections.
    NoDescriptors,
    /// The process may start no more threads.
    NoThreads,
    /// The process may take so many megabytes more.
    LittleMemory(u32),
    /// The system kills the process for its memory.
    OutOfMemory,
    /// The process gets so many hundredths of a core.
    Throttled(u32),
}

impl Limit {
    pub(super) async fn impose(self, cluster: &mut Cluster, machine: Machine) -> Result<()> {
        let (group, process) = (cluster.group(machine), cluster.process(machine)?);
        match self {
            Limit::FilesFull => set(process, "--fsize=1:"),
            Limit::NoDescriptors => no_descriptors(process),
            Limit::NoThreads => no_threads(&group, process),
            Limit::LittleMemory(megabytes) => little_memory(&group, process, megabytes),
            Limit::OutOfMemory => {
                out_of_memory(&group, process)?;
                cluster.ended(machine).await.map(drop)
            }
            Limit::Throttled(percent) => throttle(&group, process, percent),
        }
    }

    pub(super) async fn lift(self, cluster: &mut Cluster, machine: Machine) -> Result<()> {
        match self {
            Limit::FilesFull | Limit::OutOfMemory => cluster.run_again(machine).await,
            Limit::NoDescriptors => descriptors(cluster.process(machine)?),
            Limit::NoThreads => threads(&cluster.group(machine)),
            Limit::LittleMemory(_) => memory(&cluster.group(machine)),
            Limit::Throttled(_) => unthrottle(&cluster.group(machine)),
        }
    }
}

/// Sets a limit, as `prlimit` writes it.
fn set(process: u32, limit: &str) -> Result<()> {
    network::run(Command::new("prlimit").args(["--pid", &process.to_string(), limit]))
}

/// Leaves a process what it has open.
fn no_descriptors(process: u32) -> Result<()> {
    let open = fs::read_dir(format!("/proc/{process}/fd"))?.count();
    set(process, &format!("--nofile={open}:"))
}

/// Lets it open as much as it ever could.
fn descriptors(process: u32) -> Result<()> {
    let limits = fs::read_to_string(format!("/proc/{process}/limits"))?;
    let line = limits.lines().find(|line| line.starts_with("Max open files")).context("no such limit")?;
    let hard = line.split_whitespace().nth(4).context("no hard limit")?;
    set(process, &format!("--nofile={hard}:"))
}

/// A new group with one process. Its folder goes when the whole test has ended.
fn group(kind: &str, name: &str, process: u32) -> Result<PathBuf> {
    let folder = Path::new(GROUPS).join(kind).join(name);
    let joined = fs::create_dir_all(&folder)
        .and_then(|()| fs::write(folder.join("cgroup.procs"), process.to_string()));
    joined.map_err(|error| Impossible(format!("{}: {error}", folder.display())))?;
    Ok(folder)
}

/// Leaves a process so little that the next thing it remembers is too much.
fn out_of_memory(name: &str, process: u32) -> Result<()> {
    let folder = group("memory", name, process)?;
    Ok(fs::write(folder.join("memory.limit_in_bytes"), "65536")?)
}

/// Leaves a process the threads that it has.
fn no_threads(name: &str, process: u32) -> Result<()> {
    let folder = group("pids", name, process)?;
    let threads = fs::read_to_string(folder.join("pids.current"))?;
    Ok(fs::write(folder.join("pids.max"), threads)?)
}

/// Lets it start as many as it wants.
fn threads(name: &str) -> Result<()> {
    Ok(fs::write(Path::new(GROUPS).join("pids").join(name).join("pids.max"), "max")?)
}

/// Leaves a process so many megabytes beyond those that it has.
fn little_memory(name: &str, process: u32, megabytes: u32) -> Result<()> {
    let folder = group("memory", name, process)?;
    Ok(fs::write(folder.join("memory.limit_in_bytes"), format!("{megabytes}M"))?)
}

/// Leaves it what there is.
fn memory(name: &str) -> Result<()> {
    Ok(fs::write(Path::new(GROUPS).join("memory").join(name).join("memory.limit_in_bytes"), "-1")?)
}

/// Gives a process so many hundredths of a core.
fn throttle(name: &str, process: u32, percent: u32) -> Result<()> {
    let folder = group("cpu", name, process)?;
    fs::write(folder.join("cpu.cfs_period_us"), PERIOD_US.to_string())?;
    Ok(fs::write(folder.join("cpu.cfs_quota_us"), (PERIOD_US / 100 * percent).to_string())?)
}

/// Gives it all again.
fn unthrottle(name: &str) -> Result<()> {
    Ok(fs::write(Path::new(GROUPS).join("cpu").join(name).join("cpu.cfs_quota_us"), "-1")?)
}

/// Removes what groups a test of that name left behind.
pub(crate) fn forget(test: &str) {
    for kind in ["memory", "cpu", "pids"] {
        let groups = fs::read_dir(Path::new(GROUPS).join(kind)).into_iter().flatten().flatten();
        for group in groups.filter(|group| group.file_name().to_string_lossy().starts_with(test)) {
            // One that is still in use goes with the next test.
            let _ = fs::remove_dir(group.path());
        }
    }
}
