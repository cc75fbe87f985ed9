//! Faults that can be injected and healed.

mod damage;
mod disk;
mod limits;

use std::fmt;
use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use rustix::process::Signal;

use crate::cluster::Cluster;
use crate::names::Lookups;
use crate::network::{self, CLIENTS, Machine};
use crate::shim::{Dial, Io};
use crate::wire::Wire;

pub use damage::{DAMAGED_DATABASE, Damage};
pub use disk::Spoil;
pub use limits::Limit;
pub(crate) use limits::forget;

/// The error number of a failed device.
pub const EIO: i64 = 5;
/// The error number of a full one.
pub const ENOSPC: i64 = 28;
/// The error number of one that only reads.
pub const EROFS: i64 = 30;
/// What a process ends with that did not expect something.
const PANIC: i32 = 101;

/// What can be done to machines, each time by their numbers. A process that ends by it is started again in healing.
#[derive(Clone, Debug, PartialEq)]
pub enum Fault {
    /// The process is gone from one moment to the next.
    Killed(Machine),
    /// The same, and again and again while it takes up what it missed.
    KilledWhileFilled(Machine),
    /// The process is asked to stop.
    Stopped(Machine),
    /// The process is asked to stop, and started again at once.
    Restarted(Machine),
    /// The process is stopped, and started with one more line in its configuration.
    Configured(Machine, &'static str),
    /// The process does nothing for a time, and does not know.
    Paused(Machine),

    /// Nothing that the first ones send reaches the second ones.
    Silenced(Vec<Machine>, Vec<Machine>),
    /// The network cable is out.
    Unplugged(Machine),
    /// Every connection is cut with a reset.
    Reset(Machine),
    /// What the machine sends goes out at so many megabits a second.
    Narrow(Machine, u32),
    /// The wire of the machine is a bad one.
    BadWire(Machine, Wire),
    /// Packets to and from the machine have 1,280 bytes at most.
    SmallPackets(Machine),
    /// The name servers misbehave.
    Names(Lookups),
    /// The certificates of the running processes expire at once. Their connections stay open.
    CertificatesExpired(Vec<Machine>),

    /// These calls block, on the machine's disk and on its store.
    DiskHangs(Machine, Io),
    /// Every read from the machine's disk and from its store fails.
    ReadsFail(Machine),
    /// Every call on the shared store blocks, on all machines.
    StoreHangs,
    /// Every read from the shared store fails, on all machines.
    StoreFails,
    /// The next sync fails with this number.
    SyncFails(Machine, i64),
    /// Every sync takes this much longer.
    SyncSlow(Machine, Duration),
    /// Every write to a file fails with this number.
    WritesFail(Machine, i64),
    /// Files are written at so many kilobytes a second.
    WritesSlow(Machine, i64),
    /// Not a byte is left on the disk.
    DiskFull(Machine),
    /// Not a file can be made on the disk any more.
    NoMoreFiles(Machine),
    /// The process is killed while it writes a record to its log, so many bytes of which are there.
    TornLog(Machine, usize),
    /// The log is not what was written when the process is started again, which must refuse it.
    Spoilt(Machine, Spoil),

    /// Its segments are deleted under the running process.
    IndexLost(Machine),
    /// The index of one database is damaged in the machine's store. This is never healed.
    Damaged(Machine, Damage),

    /// The time of day is off by so many seconds.
    Clock(Machine, i64),
    /// The process is killed, and its machine has been up for so many seconds longer.
    Uptime(Machine, u64),

    /// The machine is gone with all it had; another takes its place under its name, with an empty disk.
    Lost(Machine),
    /// There is one transactor more, and afterwards it is taken out.
    Joined(Machine),
    /// A transactor was taken out of the group and is started all the same; the second one comes in its place.
    Removed(Machine, Machine),

    /// The system limits a resource of the process.
    Limited(Machine, Limit),
}

/// A fault that this machine cannot bring about.
#[derive(Debug)]
pub struct Impossible(pub String);

impl fmt::Display for Impossible {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Impossible {}

impl Fault {
    /// Does it.
    ///
    /// # Errors
    /// [`Impossible`] where this machine does not let us; else that something went otherwise.
    pub async fn begin(&self, cluster: &mut Cluster) -> Result<()> {
        match self {
            Fault::Killed(machine) | Fault::KilledWhileFilled(machine) => kill(cluster, *machine).await,
            Fault::Stopped(machine) => stop(cluster, *machine).await,
            Fault::Restarted(machine) => restart(cluster, *machine).await,
            Fault::Configured(machine, line) => {
                cluster.configure(*machine, line)?;
                stop(cluster, *machine).await
            }
            Fault::Paused(machine) => cluster.signal(*machine, Signal::STOP),
            Fault::Silenced(from, to) => {
                pairs(from, to).try_for_each(|(from, to)| cluster.network.silence(from, to))
            }
            Fault::Unplugged(machine) => cluster.network.plug(*machine, false),
            Fault::Reset(machine) => reset(*machine),
            Fault::BadWire(machine, wire) => cluster.network.worsen(*machine, *wire),
            Fault::Narrow(machine, megabits) => narrow(*machine, *megabits),
            Fault::SmallPackets(machine) => packets(*machine, 1_280),
            Fault::Names(lookups) => set_lookups(cluster, *lookups),
            Fault::CertificatesExpired(machines) => cluster.expire_certificates(machines).await,
            Fault::DiskHangs(machine, io) => disk::impair(cluster, *machine, Dial::Hung, *io as i64),
            Fault::ReadsFail(machine) => disk::impair(cluster, *machine, Dial::ReadError, EIO),
            Fault::StoreHangs => disk::impair_store(cluster, Dial::Hung, Io::All as i64),
            Fault::StoreFails => disk::impair_store(cluster, Dial::ReadError, EIO),
            Fault::SyncFails(machine, error) => {
                cluster.dials(*machine)?.set(Dial::SyncError, *error)?;
                cluster.dials(*machine)?.set(Dial::SyncFails, 1)
            }
            Fault::SyncSlow(machine, time) => {
                cluster.dials(*machine)?.set(Dial::SyncTakes, time.as_millis() as i64)
            }
            Fault::WritesFail(machine, error) => cluster.dials(*machine)?.set(Dial::WriteError, *error),
            Fault::WritesSlow(machine, rate) => cluster.dials(*machine)?.set(Dial::WriteRate, *rate),
            Fault::DiskFull(machine) => disk::fill(&cluster.disk(*machine)),
            Fault::NoMoreFiles(machine) => disk::crowd(&cluster.disk(*machine)),
            Fault::TornLog(machine, bytes) => {
                kill(cluster, *machine).await?;
                disk::tear(&cluster.disk(*machine), *bytes)
            }
            Fault::Spoilt(machine, how) => spoil(cluster, *machine, *how).await,
            Fault::IndexLost(machine) => disk::lose_index(&cluster.disk(*machine)).await,
            Fault::Damaged(machine, damage) => damage::inflict(cluster, *machine, *damage).await,
            Fault::Clock(machine, seconds) => cluster.dials(*machine)?.set(Dial::Clock, seconds * 1_000),
            Fault::Uptime(machine, seconds) => {
                kill(cluster, *machine).await?;
                cluster.add_uptime(*machine, *seconds)
            }
            Fault::Lost(machine) => {
                kill(cluster, *machine).await?;
                disk::empty(&cluster.disk(*machine))
            }
            Fault::Joined(machine) => cluster.join(*machine).await,
            Fault::Removed(machine, _) => {
                cluster.leave(*machine).await?;
                kill(cluster, *machine).await?;
                cluster.run(*machine)
            }
            Fault::Limited(machine, limit) => limit.impose(cluster, *machine).await,
        }
    }

    /// Takes it back. What ended is started again.
    ///
    /// # Errors
    /// If it cannot be taken back.
    pub async fn heal(&self, cluster: &mut Cluster) -> Result<()> {
        match self {
            Fault::Killed(machine)
            | Fault::Stopped(machine)
            | Fault::Configured(machine, _)
            | Fault::TornLog(machine, _)
            | Fault::Uptime(machine, _) => cluster.run_again(*machine).await,
            Fault::KilledWhileFilled(machine) => {
                for pause in [20, 50, 100, 150, 200, 300, 400, 600] {
                    cluster.run(*machine)?;
                    tokio::time::sleep(Duration::from_millis(pause)).await;
                    kill(cluster, *machine).await?;
                }
                cluster.run(*machine)
            }
            Fault::Paused(machine) => cluster.signal(*machine, Signal::CONT),
            Fault::Silenced(from, to) => {
                pairs(from, to).try_for_each(|(from, to)| cluster.network.hear(from, to))
            }
            Fault::Unplugged(machine) => cluster.network.plug(*machine, true),
            Fault::Reset(_) | Fault::Restarted(_) | Fault::Damaged(..) => Ok(()),
            Fault::BadWire(machine, _) => cluster.network.mend(*machine),
            Fault::Narrow(machine, _) => {
                network::run(network::on(*machine, "tc").args("qdisc del dev eth0 root".split(' ')))
            }
            Fault::SmallPackets(machine) => packets(*machine, 1_500),
            Fault::Names(_) => set_lookups(cluster, Lookups::Normal),
            Fault::CertificatesExpired(machines) => {
                machines.iter().try_for_each(|machine| cluster.renew_certificate(*machine))
            }
            Fault::StoreHangs | Fault::StoreFails => {
                cluster.machines().into_iter().try_for_each(|machine| cluster.dials(machine)?.reset())
            }
            Fault::SyncSlow(machine, _) | Fault::WritesSlow(machine, _) | Fault::Clock(machine, _) => {
                cluster.dials(*machine)?.reset()
            }
            Fault::SyncFails(machine, _)
            | Fault::WritesFail(machine, _)
            | Fault::DiskHangs(machine, _)
            | Fault::ReadsFail(machine) => {
                cluster.dials(*machine)?.reset()?;
                cluster.run_again(*machine).await
            }
            Fault::DiskFull(machine) | Fault::NoMoreFiles(machine) => {
                fs::remove_dir_all(cluster.disk(*machine).join(disk::BALLAST))?;
                cluster.run_again(*machine).await
            }
            Fault::Lost(machine) | Fault::Spoilt(machine, _) => {
                cluster.run(*machine)?;
                cluster.annals(&["cluster", "replace", &machine.to_string()]).await
            }
            Fault::Joined(machine) => {
                cluster.leave(*machine).await?;
                end(cluster, *machine).await
            }
            Fault::Removed(machine, other) => {
                end(cluster, *machine).await?;
                cluster.join(*other).await
            }
            Fault::IndexLost(machine) => disk::await_index(&cluster.disk(*machine)).await,
            Fault::Limited(machine, limit) => limit.lift(cluster, *machine).await,
        }
    }
}

async fn kill(cluster: &mut Cluster, machine: Machine) -> Result<()> {
    cluster.signal(machine, Signal::KILL)?;
    cluster.ended(machine).await.map(drop)
}

/// Spoils its disk. A process that finds it so says so and ends; what it kept is thrown away.
async fn spoil(cluster: &mut Cluster, machine: Machine, how: Spoil) -> Result<()> {
    kill(cluster, machine).await?;
    disk::spoil(&cluster.disk(machine), how)?;
    cluster.run(machine)?;
    let code = cluster.ended(machine).await?;
    ensure!(code.is_some_and(|code| code != 0 && code != PANIC), "it ends with {code:?}");
    disk::empty(&cluster.disk(machine))
}

/// For one that is no member any more, and may have ended by itself.
async fn end(cluster: &mut Cluster, machine: Machine) -> Result<()> {
    // Gone already: that is what is wanted.
    let _ = cluster.signal(machine, Signal::KILL);
    cluster.ended(machine).await?;
    cluster.forget(machine);
    Ok(())
}

async fn stop(cluster: &mut Cluster, machine: Machine) -> Result<()> {
    cluster.signal(machine, Signal::TERM)?;
    let code = cluster.ended(machine).await?;
    ensure!(code == Some(0), "machine {machine} stopped with {code:?}");
    Ok(())
}

async fn restart(cluster: &mut Cluster, machine: Machine) -> Result<()> {
    cluster.signal(machine, Signal::TERM)?;
    cluster.ended(machine).await?;
    cluster.run(machine)
}

fn set_lookups(cluster: &Cluster, lookups: Lookups) -> Result<()> {
    cluster.network.names.set(lookups);
    Ok(())
}

fn pairs(from: &[Machine], to: &[Machine]) -> impl Iterator<Item = (Machine, Machine)> {
    from.iter().flat_map(|from| to.iter().map(|to| (*from, *to))).filter(|(from, to)| from != to)
}

fn reset(machine: Machine) -> Result<()> {
    network::run(network::on(machine, "ss").args(["-K", "dst", "10.77.0.0/24"]))
}

fn narrow(machine: Machine, megabits: u32) -> Result<()> {
    let queue = format!("qdisc replace dev eth0 root tbf rate {megabits}mbit burst 16k latency 400ms");
    network::run(network::on(machine, "tc").args(queue.split(' ')))
        .map_err(|error| Impossible(format!("{error:#}")).into())
}

fn packets(machine: Machine, bytes: u32) -> Result<()> {
    network::ip(CLIENTS, &format!("link set p{machine} mtu {bytes}"))?;
    network::ip(machine, &format!("link set eth0 mtu {bytes}"))
}
