//! Detects files that a backup has lost. Without its newest root or the last piece of a tail, a backup looks complete
//! but older; without any root of a database, a prune would treat that database as garbage.
//!
//! The listing reveals such losses. Before it is rewritten, the missing files that it names are recorded in `lost`.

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

/// The files that a backup had lost at one time, by database. Finding those of one database reads the whole listing, so
/// a copy of many databases finds them all once.
#[derive(Debug)]
#[non_exhaustive]
pub struct Losses {
    files: BTreeMap<Incarnation, Vec<String>>,
}

impl Losses {
    /// Whether a database has lost any file.
    #[must_use]
    pub fn affect(&self, incarnation: Incarnation) -> bool {
        self.files.contains_key(&incarnation)
    }

    /// Like [`Store::supersede_lost_root`], but leaves the listing to the caller.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn supersede_root(&self, store: &Store, incarnation: Incarnation, root: &Hash) -> Result<()> {
        store.supersede(self.of(incarnation), incarnation, root).map(drop)
    }

    /// Like [`Store::expect_complete`]. Files that `store` has replaced in the meantime do not count.
    ///
    /// # Errors
    /// `DATA_LOSS`; backend errors.
    pub fn expect_complete(&self, store: &Store, incarnation: Incarnation) -> Result<()> {
        if !self.affect(incarnation) {
            return Ok(());
        }
        let (number, t) = (store.newest_number(incarnation)?, store.covered_t(incarnation)?);
        let newer = self.of(incarnation).iter().rfind(|file| is_newer(file, number, t));
        newer.map_or(Ok(()), |file| Err(gone([file.clone()])))
    }

    fn of(&self, incarnation: Incarnation) -> &[String] {
        self.files.get(&incarnation).map_or(&[], Vec::as_slice)
    }
}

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
        let losses = Vec::from_iter(self.find_losses()?.files);
        let numbers = self.read_each(&losses, |store, (incarnation, _)| store.newest_number(*incarnation))?;
        let mut found = BTreeMap::new();
        for ((incarnation, files), number) in losses.into_iter().zip(numbers) {
            let number = number?;
            let newer = files.into_iter().rfind(|file| is_newer(file, number, T(0)));
            found.extend(newer.map(|file| (incarnation, gone([file]))));
        }
        Ok(found)
    }

    /// Finds the lost files of all databases.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn find_losses(&self) -> Result<Losses> {
        let mut files: BTreeMap<Incarnation, Vec<String>> = BTreeMap::new();
        for file in self.losses()? {
            if let Some((incarnation, _)) = parts(&file) {
                files.entry(incarnation).or_default().push(file);
            }
        }
        Ok(Losses { files })
    }

    /// Fails if the backup has lost files.
    pub(crate) fn refuse_losses(&self) -> Result<()> {
        let lost = self.losses()?;
        if lost.is_empty() { Ok(()) } else { Err(gone(lost)) }
    }

    /// Returns whether one of the `lost` files had to be replaced.
    fn supersede(&self, lost: &[String], incarnation: Incarnation, root: &Hash) -> Result<bool> {
        let number = |file: &String| parts(file)?.1.parse::<u64>().ok();
        match lost.iter().filter_map(number).max() {
            Some(lost) if self.newest_number(incarnation)? < lost => {
                self.put_root(incarnation, lost, root).map(|()| true)
            }
            _ => Ok(false),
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
            let mut present = BTreeSet::new();
            for directory in directories {
                present.extend(backend::list_files(&*self.backend, directory)?);
            }
            let lost = named.filter(|file| !present.contains(*file)).map(str::to_owned).collect();
            let lost = self.with_files(present).without_covered_pieces(lost)?;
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
        let pieces = files.iter().filter(|file| file.starts_with(TAILS));
        let mut databases: Vec<Incarnation> = pieces.filter_map(|file| Some(parts(file)?.0)).collect();
        databases.dedup();
        let ends = self.overlap(&databases, |&incarnation| Ok((incarnation, self.covered_t(incarnation)?)));
        let ends = ends.into_iter().collect::<Result<HashMap<_, _>>>()?;
        let end = |file: &str| ends.get(&parts(file)?.0).copied();
        Ok(files.into_iter().filter(|file| end(file).is_none_or(|t| is_newer(file, 0, t))).collect())
    }

    /// The t up to which a database needs no further piece.
    fn covered_t(&self, incarnation: Incarnation) -> Result<T> {
        let (_, root) = self.newest_state(incarnation)?;
        root.map_or(Ok(T(u64::MAX)), |root| self.last_t(incarnation, root.t))
    }
}

fn gone(files: impl IntoIterator<Item = String>) -> Error {
    let files = files.into_iter().collect::<Vec<_>>().join(", ");
    Error::new(Code::DataLoss, format!("these files are missing: {files}")).hint(
        "put them back or run 'annals verify --repair'; to accept the loss, delete the files 'listing' and 'lost'",
    )
}
