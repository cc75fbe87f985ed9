//! Corrupts or deletes the segments of one database.

use std::fs;
use std::path::{Path, PathBuf};

use annals_db::Incarnation;
use annals_db::segment::Hash;
use annals_store::Store;
use annals_wire::v1;
use anyhow::{Context, Result};

use crate::cluster::{Cluster, wait_for};
use crate::network::Machine;

/// The database that is damaged. It must have an index, and no writer.
pub const DAMAGED_DATABASE: &str = "dormant";

/// What happens to the index of [`DAMAGED_DATABASE`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Damage {
    /// One bit of the root is flipped.
    CorruptRoot,
    /// The root is deleted.
    MissingRoot,
    /// One bit of each leaf with data is flipped.
    CorruptLeaves,
    /// Each leaf with data is deleted.
    MissingLeaves,
}

/// Smaller segments can be identical in several databases, and are then stored once.
const MIN_LEAF_BYTES: u64 = 8 << 10;

/// Damages the store that `machine` uses, once it has the whole index.
pub(super) async fn inflict(cluster: &Cluster, machine: Machine, damage: Damage) -> Result<()> {
    let store = cluster.store(machine);
    let (root, leaves) = wait_for("the index to damage", async || {
        segments(&store, &cluster.database(machine, DAMAGED_DATABASE).await?).ok()
    })
    .await?;
    let files = match damage {
        Damage::CorruptRoot | Damage::MissingRoot => vec![root],
        Damage::CorruptLeaves | Damage::MissingLeaves => leaves,
    };
    for file in files {
        let mut bytes = fs::read(&file)?;
        fs::remove_file(&file)?;
        if matches!(damage, Damage::CorruptRoot | Damage::CorruptLeaves) {
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            fs::write(file, bytes)?;
        }
    }
    Ok(())
}

/// The files of the root and of the leaves. Fails if a segment is missing, or there is no leaf.
fn segments(store: &Path, database: &v1::DatabaseInfo) -> Result<(PathBuf, Vec<PathBuf>)> {
    let file = |hash: &Hash| store.join("seg").join(&hash.to_hex()[..2]).join(hash.to_hex());
    let incarnation = Incarnation(u128::from_be_bytes(database.incarnation[..].try_into()?));
    let root = Hash(database.root_hash[..].try_into()?);
    let index = Store::open(&format!("file://{}", store.display()))?.open_root(incarnation, root)?.0;
    let mut leaves = Vec::new();
    for hash in index.reachable()? {
        if fs::metadata(file(&hash))?.len() >= MIN_LEAF_BYTES && hash != root {
            leaves.push(file(&hash));
        }
    }
    leaves.first().context("the index has no leaf")?;
    Ok((file(&root), leaves))
}
