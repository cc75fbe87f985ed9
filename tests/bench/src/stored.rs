//! Indexed data sets that are kept in the work directory, because a large one takes minutes to load.
//!
//! ```text
//! NAME-DATOMS-vVERSION/annals/    the store
//! NAME-DATOMS-vVERSION/root       the hash of its root, written when the load is complete
//! ```

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use annals_db::build::build;
use annals_db::segment::{Base, Build, Hash, SegmentPort};
use annals_db::{Db, Lineage};
use annals_edn::Edn;
use annals_store::{CacheConfig, Caches};
use anyhow::{Context, Result};

use crate::store::Store;

/// The novelty that starts an index job during a load.
const INDEX_THRESHOLD_DATOMS: u64 = 1_000_000;

/// A database without novelty, in a file store.
pub struct Stored {
    /// the directory of the store
    pub dir: PathBuf,
    /// the root of the database
    pub root: Hash,
}

impl Stored {
    /// Finds the database in the directory of its data set, or loads it from `schema` and `transactions`.
    ///
    /// # Errors
    /// If a transaction fails, or the directory cannot be written.
    pub fn find_or_load(
        data_dir: &Path,
        schema: &str,
        transactions: impl Iterator<Item = Result<Edn>>,
    ) -> Result<Stored> {
        let (dir, root_file) = (data_dir.join("annals"), data_dir.join("root"));
        if let Ok(text) = std::fs::read_to_string(&root_file) {
            let root = Hash::from_hex(text.trim());
            return Ok(Stored {
                dir,
                root: root.with_context(|| format!("{} is corrupt", root_file.display()))?,
            });
        }
        std::fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
        let root = load(&dir, Store::new(schema)?, transactions)?;
        std::fs::write(root_file, root.to_hex())?;
        Ok(Stored { dir, root })
    }

    /// A port with an empty cache of `cache_bytes`, or of the default size.
    ///
    /// # Errors
    /// If the store cannot be opened.
    pub fn port(&self, cache_bytes: Option<u64>) -> Result<Arc<dyn SegmentPort>> {
        Ok(open_store(&self.dir, cache_bytes)?.port())
    }

    /// Opens the database on a timeline of its own.
    ///
    /// # Errors
    /// If the root cannot be read.
    pub fn open(&self, port: Arc<dyn SegmentPort>) -> Result<Db> {
        Ok(Db::open(Base::open(self.root, port)?))
    }
}

/// Opens the file store in `dir` with a cache of `cache_bytes`, or of the default size.
///
/// # Errors
/// If the directory is not a store.
pub fn open_store(dir: &Path, cache_bytes: Option<u64>) -> Result<annals_store::Store> {
    let default = CacheConfig::default().caches(dir);
    let caches = Caches { memory_bytes: cache_bytes.unwrap_or(default.memory_bytes), ..default };
    Ok(annals_store::Store::open_with(&annals_store::url_of(dir), None, &caches)?)
}

/// The number of segments that this process has read from stores, as opposed to caches.
pub fn segments_read() -> u64 {
    let origins = annals_store::traffic::segments();
    origins.iter().filter(|(origin, ..)| *origin == "store").map(|(_, reads, _)| reads).sum()
}

fn load(dir: &Path, mut store: Store, transactions: impl Iterator<Item = Result<Edn>>) -> Result<Hash> {
    let files = open_store(dir, Some(1 << 30))?;
    let index = |db: &mut Db| -> Result<Hash> {
        let job = Build { incarnation: db.incarnation(), raft_index: 1 };
        let root = build(db, job, Lineage::default(), &mut files.sink())?;
        *db = db.adopt(Base::open(root, files.port())?)?;
        Ok(root)
    };
    for transaction in transactions {
        if store.db.novelty_datoms() >= INDEX_THRESHOLD_DATOMS {
            index(&mut store.db)?;
        }
        store.transact(&transaction?)?;
    }
    let root = index(&mut store.db)?;
    remove_garbage(dir, root, &Base::open(root, files.port())?)?;
    Ok(root)
}

/// Removes the segments that only earlier roots need.
fn remove_garbage(dir: &Path, root: Hash, base: &Base) -> Result<()> {
    let needed: BTreeSet<Hash> = base.reachable()?.into_iter().chain([root]).collect();
    for prefix in std::fs::read_dir(dir.join("seg"))? {
        for file in std::fs::read_dir(prefix?.path())? {
            let file = file?;
            if file.file_name().to_str().and_then(Hash::from_hex).is_some_and(|hash| !needed.contains(&hash))
            {
                std::fs::remove_file(file.path())?;
            }
        }
    }
    Ok(())
}
