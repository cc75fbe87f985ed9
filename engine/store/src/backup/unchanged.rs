//! Finds the databases that a copy can skip, because the backup has their current root and can restore it.
//!
//! In a directory, every segment is read. In a bucket, a request per segment would take far too long for many small
//! databases. There, the root file and the inner nodes are read, and the leaves are looked up in one listing. A listing
//! includes archived objects, but lifecycle rules select by age and size, so the oldest segment of each size is read as
//! well. If one of those is archived, no database is skipped.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use annals_db::Incarnation;
use annals_db::layout::{ROOTS, TAILS};
use annals_db::segment::{Hash, Segment};

use super::snapshot::within;
use crate::Result;
use crate::inventory::name_texts;
use crate::store::Store;
use crate::walk::{AT_A_TIME, Walk};

/// For fewer databases, listing all files of a bucket may take longer than checking each of their segments.
const MIN_DATABASES_IN_BUCKET: usize = 16;

impl Store {
    /// For each database, given with its name and its current root, whether that root is certainly its newest restore
    /// point, is complete and has no tail. Calls `on_unchanged` for each such database. Lost root and tail files are
    /// not considered; see [`Store::find_losses`].
    ///
    /// # Errors
    /// If the files cannot be listed.
    pub fn are_unchanged(
        &self,
        databases: &[(Incarnation, &str, Hash)],
        on_unchanged: impl Fn() + Sync,
    ) -> Result<Vec<bool>> {
        let is_afar = self.backend.is_afar();
        if databases.len() < if is_afar { MIN_DATABASES_IN_BUCKET } else { 2 } {
            return Ok(vec![false; databases.len()]);
        }
        let files = self.listable()?;
        let leaves = is_afar.then(|| self.readable_segments()).transpose()?;
        let checked = self.overlap(databases, |&(incarnation, name, root)| {
            let is_unchanged =
                self.ends_at(&files, incarnation, name, root)? && self.is_intact(root, leaves.as_ref())?;
            if is_unchanged {
                on_unchanged();
            }
            Ok(is_unchanged)
        });
        // The copy repairs or reports whatever cannot be read.
        Ok(checked.into_iter().map(|checked| checked.unwrap_or(false)).collect())
    }

    fn ends_at(
        &self,
        files: &BTreeSet<String>,
        incarnation: Incarnation,
        name: &str,
        root: Hash,
    ) -> Result<bool> {
        let [roots, tail] =
            [ROOTS, TAILS].map(|parent| within(files, &format!("{parent}/{}", incarnation.to_hex())));
        let is_named = name_texts(incarnation, name).all(|(file, _)| files.contains(&file));
        match roots.iter().filter_map(|number| number.parse::<u64>().ok()).max() {
            Some(number) if is_named && tail.is_empty() => Ok(self.root(incarnation, number)? == Some(root)),
            _ => Ok(false),
        }
    }

    /// Reads the segments of `root`. If `leaves` is given, a leaf only has to be among them.
    fn is_intact(&self, root: Hash, leaves: Option<&HashSet<Hash>>) -> Result<bool> {
        let mut walk = Walk::new([root]);
        loop {
            let mut some = walk.step(AT_A_TIME);
            if some.is_empty() {
                return Ok(true);
            }
            if let Some(leaves) = leaves {
                if some.iter().any(|(hash, _)| !leaves.contains(hash)) {
                    return Ok(false);
                }
                some.retain(|(_, height)| *height > 0);
            }
            let read = self.backend.read(&Vec::from_iter(some.iter().map(|(hash, _)| *hash)));
            for ((hash, height), stored) in some.into_iter().zip(read) {
                let stored = stored?;
                if height > 0 {
                    walk.descend(&Segment::decode(&hash, &stored)?, height);
                } else if Hash::of(&stored) != hash {
                    return Ok(false);
                }
            }
        }
    }

    /// All segments that are not empty, or none if a lifecycle rule has archived some.
    fn readable_segments(&self) -> Result<HashSet<Hash>> {
        let mut found = self.backend.segments()?;
        found.retain(|segment| segment.bytes > 0);
        let mut oldest = BTreeMap::new();
        for segment in &found {
            let this = (segment.written, segment.hash);
            let first = oldest.entry(segment.bytes.ilog2()).or_insert(this);
            *first = this.min(*first);
        }
        let sample: Vec<Hash> = oldest.into_values().map(|(_, hash)| hash).collect();
        if self.backend.have(&sample)?.contains(&false) {
            return Ok(HashSet::new());
        }
        Ok(found.into_iter().map(|segment| segment.hash).collect())
    }
}

#[cfg(test)]
mod tests;
