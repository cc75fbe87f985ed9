//! Disk and file faults.

use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Instant;

use annals_db::Incarnation;
use annals_db::segment::Hash;
use annals_store::Store;
use anyhow::{Context, Result, ensure};

use crate::cluster::{Cluster, LOOK_EVERY, OWN_STORE, PATIENCE};
use crate::network::Machine;
use crate::shim::Dial;

/// A folder that takes up what others need.
pub(super) const BALLAST: &str = "ballast";

/// Sets a dial for all files of one machine.
pub(super) fn impair(cluster: &Cluster, machine: Machine, dial: Dial, value: i64) -> Result<()> {
    cluster.dials(machine)?.set_for([&cluster.disk(machine), &cluster.store(machine)], dial, value)
}

/// Sets a dial for the files of the shared store, on every machine.
pub(super) fn impair_store(cluster: &Cluster, dial: Dial, value: i64) -> Result<()> {
    for machine in cluster.machines() {
        let store = cluster.store(machine);
        cluster.dials(machine)?.set_for([&store, &store], dial, value)?;
    }
    Ok(())
}

/// Leaves not a byte.
pub(super) fn fill(disk: &Path) -> Result<()> {
    let folder = disk.join(BALLAST);
    fs::create_dir(&folder)?;
    let mut file = File::create(folder.join("bytes"))?;
    let block = vec![1; 1 << 20];
    while file.write(&block).is_ok_and(|written| written > 0) {}
    Ok(())
}

/// Leaves no room for another file.
pub(super) fn crowd(disk: &Path) -> Result<()> {
    let folder = disk.join(BALLAST);
    fs::create_dir(&folder)?;
    let mut number = 0;
    while File::create(folder.join(number.to_string())).is_ok() {
        number += 1;
    }
    Ok(())
}

/// Begins another record at the end of the log: with the bytes that the first one begins with.
pub(super) fn tear(disk: &Path, bytes: usize) -> Result<()> {
    let newest = logs(disk)?.pop().context("there is no log")?;
    let begun = fs::read(&newest)?.into_iter().take(bytes).collect::<Vec<u8>>();
    Ok(OpenOptions::new().append(true).open(newest)?.write_all(&begun)?)
}

/// What a disk can do to a log that was synced.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Spoil {
    /// One bit is another.
    Flipped,
    /// Two blocks are in each other's place.
    Swapped,
    /// The last third was never written, though the disk said so.
    Forgotten,
}

/// Changes the largest file of the log.
pub(super) fn spoil(disk: &Path, how: Spoil) -> Result<()> {
    const BLOCK: usize = 4096;
    let size = |path: &PathBuf| fs::metadata(path).map_or(0, |file| file.len());
    let path = logs(disk)?.into_iter().max_by_key(size).context("there is no log")?;
    let mut bytes = fs::read(&path)?;
    ensure!(bytes.len() > 4 * BLOCK, "the log is too short for {how:?}");
    match how {
        Spoil::Flipped => {
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
        }
        Spoil::Swapped => {
            let (before, behind) = bytes.split_at_mut(2 * BLOCK);
            before[BLOCK..].swap_with_slice(&mut behind[..BLOCK]);
        }
        Spoil::Forgotten => bytes.truncate(bytes.len() / 3 * 2),
    }
    Ok(fs::write(path, bytes)?)
}

/// Leaves nothing.
pub(super) fn empty(disk: &Path) -> Result<()> {
    for entry in fs::read_dir(disk)? {
        let path = entry?.path();
        if path.is_dir() { fs::remove_dir_all(path)? } else { fs::remove_file(path)? }
    }
    Ok(())
}

/// Deletes a member's segments, once there are some; it may be writing there.
pub(super) async fn lose_index(disk: &Path) -> Result<()> {
    await_index(disk).await?;
    let folder = disk.join(OWN_STORE);
    let begun = Instant::now();
    while let Err(error) = fs::remove_dir_all(&folder) {
        ensure!(begun.elapsed() < PATIENCE, "{}: {error}", folder.display());
    }
    Ok(())
}

/// Waits until a member has all of its index again.
pub(super) async fn await_index(disk: &Path) -> Result<()> {
    let begun = Instant::now();
    while !has_index(&disk.join(OWN_STORE)).unwrap_or(false) {
        ensure!(begun.elapsed() < PATIENCE, "{} is not whole again", disk.join(OWN_STORE).display());
        tokio::time::sleep(LOOK_EVERY).await;
    }
    Ok(())
}

/// Whether every segment below the newest root of every database is in `folder`.
fn has_index(folder: &Path) -> Result<bool> {
    let (store, mut databases) = (Store::open(&format!("file://{}", folder.display()))?, 0);
    for database in fs::read_dir(folder.join("roots"))? {
        let database = database?.path();
        let name = database.file_name().and_then(|name| name.to_str()).context("a name of hex digits")?;
        let incarnation = Incarnation(u128::from_str_radix(name, 16)?);
        let numbers = fs::read_dir(&database)?.flatten();
        let numbers = numbers.filter_map(|file| file.file_name().to_str()?.parse::<u64>().ok());
        let Some(newest) = numbers.max() else { return Ok(false) };
        let hash = fs::read_to_string(database.join(newest.to_string()))?;
        let root = Hash::from_hex(hash.trim()).context("a root's name")?;
        let all = store.open_root(incarnation, root)?.0.reachable()?;
        if !all.iter().all(|hash| store.stored(hash).is_ok_and(|stored| stored.is_some())) {
            return Ok(false);
        }
        databases += 1;
    }
    Ok(databases > 0)
}

/// The files of the log, oldest first.
fn logs(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(logs(&path)?);
        } else if path.extension().is_some_and(|extension| extension == "wal") {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}
