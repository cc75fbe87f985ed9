//! Detects files that a backup has lost. Without its newest root or the last piece of a tail, a backup looks complete
//! but older; without any root of a database, a prune would treat that database as garbage.
//!
//! The listing reveals such losses. Before it is rewritten, the missing files that it names are recorded in `lost`.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use annals_db::layout::{LOST, StoreReader, TAILS, is_newer};
use annals_db::segment::{Hash, SegmentPort};
use annals_db::{Incarnation, T};
use annals_edn::{Code, Error};

use crate::Result;
use crate::backend::{self, parts};
use crate::inventory::{LISTING, ROOTS, is_of_copy, listed};
use crate::owned;
use crate::store::Store;

#[doc(hidden)]
impl StoreReader for Store {
    fn file(&self, name: &str) -> Result<Option<String>> {
        self.backend.text(name)
    }

    fn file_names(&self, directory: &str) -> Result<Vec<String>> {
        self.backend.names(directory)
    }

    fn segments(&self) -> &dyn SegmentPort {
        &*self.port
    }

    fn lost_files(&self, incarnation: Incarnation) -> Result<Vec<String>> {
        let directories = [ROOTS, TAILS].map(|parent| format!("{parent}/{}", incarnation.to_hex()));
        Ok(Vec::from_iter(self.losses_in(&directories)?))
    }

    fn loss_error(&self, file: &str) -> Error {
        gone([file.to_owned()])
    }
}

impl Store {
    /// Rejects a database that has lost its most recent files.
    ///
    /// # Errors
    /// `DATA_LOSS`; backend errors.
    pub fn expect_complete(&self, incarnation: Incarnation) -> Result<()> {
        // The lost files do not include pieces that others make redundant.
        self.expect_end(incarnation, T(0))
    }

    /// The databases of a backup that have lost their most recent files, each with its error.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn cut_short(&self) -> Result<BTreeMap<Incarnation, Error>> {
        let mut found = BTreeMap::new();
        for file in self.losses()? {
            if let Some((incarnation, _)) = parts(&file)
                && is_newer(&file, self.newest_number(incarnation)?, T(0))
            {
                found.insert(incarnation, gone([file]));
            }
        }
        Ok(found)
    }

    /// Fails if the backup has lost files.
    pub(crate) fn refuse_losses(&self) -> Result<()> {
        let lost = self.losses()?;
        if lost.is_empty() { Ok(()) } else { Err(gone(lost)) }
    }

    /// Makes `root`, which is stored here and is the cluster's current state, replace a lost root with a higher number.
    /// Readers would otherwise conclude that a newer restore point is missing.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn supersede_lost_root(&self, incarnation: Incarnation, root: &Hash) -> Result<()> {
        let number = |file: &String| parts(file)?.1.parse::<u64>().ok();
        match self.lost_files(incarnation)?.iter().filter_map(number).max() {
            Some(lost) if self.newest_number(incarnation)? < lost => {
                self.put_root(incarnation, lost, root)?;
                self.put_listing()
            }
            _ => Ok(()),
        }
    }

    /// Records the lost files, and returns whether there are any.
    pub(crate) fn note_losses(&self) -> Result<bool> {
        let lost: String = self.losses()?.iter().map(|file| format!("{file}\n")).collect();
        if lost.is_empty() {
            return Ok(false);
        }
        if self.backend.text(LOST)?.is_some_and(|text| !owned::is_list_of_files(&text)) {
            return Err(owned::in_the_way(LOST));
        }
        self.backend.replace_text(LOST, &lost).map(|()| true)
    }

    /// Removes `listing` or `lost`, unless it is someone else's file.
    pub(crate) fn remove_list(&self, name: &str) -> Result<()> {
        let is_ours = self.backend.text(name)?.is_some_and(|text| owned::is_list_of_files(&text));
        if is_ours { self.backend.remove(vec![name.to_owned()]) } else { Ok(()) }
    }

    fn losses(&self) -> Result<BTreeSet<String>> {
        self.losses_in(&[ROOTS, TAILS].map(str::to_owned))
    }

    /// The listed files in `directories` that are missing, except pieces that a root or other pieces cover.
    fn losses_in(&self, directories: &[String]) -> Result<BTreeSet<String>> {
        loop {
            let Some(listing) = self.backend.text(LISTING)?.filter(|text| is_of_copy(text)) else {
                return Ok(BTreeSet::new());
            };
            let noted = self.backend.text(LOST)?.unwrap_or_default();
            // A corrupt listing is ignored.
            let named = listed(&listing).into_iter().flatten().chain(noted.lines());
            let is_wanted = |file: &&str| directories.iter().any(|it| file.starts_with(it.as_str()));
            let named = named.filter(is_wanted).filter(|file| owned::is_listable(file));
            let mut lost: BTreeSet<String> = named.map(str::to_owned).collect();
            for directory in directories {
                for file in backend::list_files(&*self.backend, directory)? {
                    lost.remove(&file);
                }
            }
            let lost = self.without_covered_pieces(lost)?;
            // A prune removes files before it updates the listing.
            if lost.is_empty() || self.is_cut_off()? {
                return Ok(BTreeSet::new());
            }
            if self.backend.text(LISTING)? == Some(listing) {
                return Ok(lost);
            }
        }
    }

    fn without_covered_pieces(&self, files: BTreeSet<String>) -> Result<BTreeSet<String>> {
        let mut ends = HashMap::new();
        for (incarnation, _) in files.iter().filter(|file| file.starts_with(TAILS)).filter_map(|it| parts(it))
        {
            if let Entry::Vacant(end) = ends.entry(incarnation) {
                let (_, root) = self.newest_state(incarnation)?;
                end.insert(root.map_or(Ok(T(u64::MAX)), |root| self.last_t(incarnation, root.t))?);
            }
        }
        let end = |file: &str| ends.get(&parts(file)?.0).copied();
        Ok(files.into_iter().filter(|file| end(file).is_none_or(|t| is_newer(file, 0, t))).collect())
    }
}

fn gone(files: impl IntoIterator<Item = String>) -> Error {
    let files = files.into_iter().collect::<Vec<_>>().join(", ");
    Error::new(Code::DataLoss, format!("these files are missing: {files}")).hint(
        "put them back or run 'annals verify --repair'; to accept the loss, delete the files 'listing' and 'lost'",
    )
}
