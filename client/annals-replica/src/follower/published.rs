//! Finds the newest value of a database in a published store: its newest root, and the tail files after it.
//!
//! Every function here can fail for lack of a file, and is then called again. None changes the previous value.

use annals_db::layout::{self, StoreReader};
use annals_db::segment::{Hash, Segment, SegmentPort};
use annals_db::{Db, Incarnation, Lineage, Result};

use super::listing::ListedStore;

/// A database value, and where it came from.
#[derive(Clone)]
pub(super) struct Published {
    pub(super) db: Db,
    lineage: Lineage,
    /// the number of its root
    root: u64,
    /// all databases that had the wanted name when this one was chosen
    candidates: Vec<Incarnation>,
}

impl Published {
    pub(super) fn has_root_of(&self, other: &Published) -> bool {
        (self.db.incarnation(), self.root) == (other.db.incarnation(), other.root)
    }
}

impl ListedStore<'_> {
    /// The newest value of the database `name`. It is never older than `previous`, unless it is another database.
    pub(super) fn newest(&self, name: &str, previous: Option<&Published>) -> Result<Published> {
        let candidates = self.find(name)?;
        let incarnation = match previous.filter(|previous| previous.candidates == candidates) {
            Some(previous) => previous.db.incarnation(),
            None => self.most_recent(&candidates)?.expect("there is at least one candidate"),
        };
        let previous = previous.filter(|previous| previous.db.incarnation() == incarnation);
        let root = self.newest_number(incarnation)?;
        let start = match previous {
            Some(previous) if previous.root >= root => previous.clone(),
            _ => self.open_root(incarnation, root)?,
        };
        let (db, lineage) = self.apply_tail(start.db, start.lineage)?;
        self.expect_end(incarnation, db.basis())?;
        Ok(match previous.filter(|previous| previous.db.basis() > db.basis()) {
            Some(previous) => Published { candidates, ..previous.clone() },
            None => Published { db, lineage, root: start.root, candidates },
        })
    }

    fn open_root(&self, incarnation: Incarnation, number: u64) -> Result<Published> {
        let file = layout::root(incarnation, number);
        let hash = layout::root_hash(&file, &self.file(&file)?.unwrap_or_default())?;
        // Opening reads these one after another. Announcing them saves a round trip for each.
        for segment in self.segments.get(&[hash])? {
            if let Segment::Root(_, root) = &*segment {
                let directories = segment.names(0).into_iter().filter(|(_, height)| *height > 0);
                let hashes: Vec<Hash> =
                    directories.map(|(hash, _)| hash).chain([root.schema, root.stats]).collect();
                self.segments.prefetch(&hashes);
            }
        }
        let (base, lineage) = layout::open_root(self.segments.clone(), incarnation, hash)?;
        Ok(Published { db: Db::open(base), lineage, root: number, candidates: Vec::new() })
    }
}
