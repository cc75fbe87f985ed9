//! Detects files that a backup has lost. Without its newest root or the last piece of a tail, a backup looks complete
//! but older; without any root of a database, a prune would treat that database as garbage.
//!
//! The listing reveals such losses. Before it is rewritten, the missing files that it names are recorded in `lost`.

use std::collections::{BTreeMap, BTreeSet};

use annals_db::Incarnation;
use annals_db::segment::Hash;
use annals_edn::{Code, Error};

use crate::Result;
use crate::backend::parts;
use crate::inventory::{LISTING, ROOTS, is_of_copy, listed};
use crate::owned;
use crate::store::Store;

pub(crate) const LOST: &str = "lost";

impl Store {
    /// The databases of a backup that have lost their most recent files, each with its error.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn cut_short(&self) -> Result<BTreeMap<Incarnation, Error>> {
        let mut found = BTreeMap::new();
        for file in self.losses()? {
            let Some((incarnation, last)) = parts(&file) else { continue };
            let is_older_root =
                |number: u64| Ok(self.numbers(incarnation)?.iter().any(|here| *here > number));
            if !last.parse().map_or(Ok(false), is_older_root)? {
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
        let number = |file: &String| parts(file).filter(|(of, _)| *of == incarnation)?.1.parse::<u64>().ok();
        match self.losses()?.iter().filter_map(number).max() {
            Some(lost) if self.numbers(incarnation)?.iter().all(|here| *here < lost) => {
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
        loop {
            let Some(listing) = self.backend.text(LISTING)?.filter(|text| is_of_copy(text)) else {
                return Ok(BTreeSet::new());
            };
            let noted = self.backend.text(LOST)?.unwrap_or_default();
            let (here, mut lost) = (self.listable()?, BTreeSet::new());
            // A corrupt listing is ignored.
            let named = listed(&listing).into_iter().flatten().chain(noted.lines());
            for file in named.filter(|file| owned::is_listable(file)) {
                if !here.contains(file) && (file.starts_with(ROOTS) || self.is_missed(file)?) {
                    lost.insert(file.to_owned());
                }
            }
            // A prune removes files before it updates the listing.
            if lost.is_empty() || self.is_cut_off()? {
                return Ok(BTreeSet::new());
            }
            if self.backend.text(LISTING)? == Some(listing) {
                return Ok(lost);
            }
        }
    }
}

fn gone(files: impl IntoIterator<Item = String>) -> Error {
    let files = files.into_iter().collect::<Vec<_>>().join(", ");
    Error::new(Code::DataLoss, format!("these files are missing: {files}")).hint(
        "put them back or run 'annals verify --repair'; to accept the loss, delete the files 'listing' and 'lost'",
    )
}
