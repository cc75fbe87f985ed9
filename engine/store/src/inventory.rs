//! The small files that describe a store's contents. They are not named by their hashes, so each has another way to
//! detect corruption.
//!
//! ```text
//! listing                    its first line has the hash of the other lines
//! databases/<32 hex>         an empty file next to it, <32 hex>.<name>, repeats the name
//! roots/<32 hex>/<n>         the segment that it refers to exists, and the listing names the file
//! ```

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use annals_db::Incarnation;
use annals_db::layout::{DATABASES, HASH_LINE, LISTED, LOST, damaged, recorded_name};
pub(crate) use annals_db::layout::{LISTING, ROOTS, listed};
use annals_db::segment::Hash;
use annals_edn::{Code, Error};

use crate::Result;
use crate::backend::{self, Backend};
use crate::backup::manifest::{MANIFEST, names_manifest};
use crate::owned;
use crate::store::Store;

/// A corrupt segment hash with more wrong digits than this is not recognised.
const WRONG_DIGITS: usize = 8;

impl Store {
    /// Writes the listing of a backup's files, for readers on a web server, which cannot list directories.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn put_listing(&self) -> Result<()> {
        if self.is_of_cluster()? {
            return Ok(());
        }
        self.refuse_foreign_listing()?;
        self.write_listing(false)
    }

    /// Rejects a location where writing the listing would overwrite someone else's file.
    ///
    /// # Errors
    /// `CONFIG`; backend errors.
    pub fn refuse_foreign_listing(&self) -> Result<()> {
        match self.backend.text(LISTING)? {
            // Earlier versions wrote an empty one into a new backup.
            Some(text) if text.is_empty() && self.is_there()? => Ok(()),
            Some(text) if !owned::is_list_of_files(&text) => Err(owned::in_the_way(LISTING)),
            _ => Ok(()),
        }
    }

    /// The listing names the manifest if it `adds_manifest`, or if the previous listing did.
    pub(crate) fn write_listing(&self, adds_manifest: bool) -> Result<()> {
        self.backend.make()?;
        let lost = self.note_losses()?.then(|| LOST.to_owned());
        let mut written = self.backend.text(LISTING)?;
        let has_manifest = match written.as_deref().and_then(names_manifest) {
            Some(is_named) => is_named || adds_manifest,
            None => self.backend.text(MANIFEST)?.is_some(),
        };
        let others = Vec::from_iter(has_manifest.then(|| MANIFEST.to_owned()).into_iter().chain(lost));
        // Repeat until the listing is still accurate after the write, which may have replaced a newer one from another
        // process.
        loop {
            let names: String =
                self.listable()?.iter().chain(&others).map(|name| format!("{name}\n")).collect();
            let listing = format!("{HASH_LINE}{}\n{names}", Hash::of(names.as_bytes()));
            if written.as_ref() == Some(&listing) {
                return Ok(());
            }
            self.backend.replace_text(LISTING, &listing)?;
            written = Some(listing);
        }
    }

    /// Checks the listing, the manifest and the database names, and returns the problems found.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn verify_names(&self) -> Result<Vec<Error>> {
        let mut flaws = Vec::from_iter(self.backend.text(LISTING)?.and_then(|text| listed(&text).err()));
        for checked in [self.refuse_losses(), self.manifest().map(drop)] {
            match checked {
                Err(error) if error.code() == Code::DataLoss => flaws.push(error),
                checked => checked?,
            }
        }
        for (incarnation, name) in self.misnamed()? {
            flaws.push(damaged(&format!("{}, the name of '{name}',", backend::name(incarnation))));
        }
        Ok(flaws)
    }

    /// Rewrites the listing, and the corrupt files of database names and roots whose content can be recovered. Returns
    /// the names of those files.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn mend_names(&self) -> Result<Vec<String>> {
        if !self.is_of_cluster()? && self.backend.text(LISTING)?.is_some_and(|text| listed(&text).is_err()) {
            self.write_listing(false)?;
        }
        let mut mended: Vec<(String, String)> = self
            .misnamed()?
            .into_iter()
            .map(|(incarnation, name)| (backend::name(incarnation), name))
            .collect();
        mended.extend(self.corrupt_root_files()?);
        mended
            .into_iter()
            .map(|(file, text)| self.backend.replace_text(&file, &text).map(|()| file))
            .collect()
    }

    /// The root files that differ in a few digits from the hash of a segment, each with that hash.
    fn corrupt_root_files(&self) -> Result<BTreeMap<String, String>> {
        let segments: HashSet<String> =
            self.backend.segments()?.iter().map(|found| found.hash.to_hex()).collect();
        let files = backend::list_files(&*self.backend, ROOTS)?;
        let texts = self.backend.texts(&files)?;
        let mut by_block: HashMap<(usize, String), Vec<(&String, &String)>> = HashMap::new();
        for (file, text) in files.iter().zip(&texts) {
            let Some(text) = text.as_ref().filter(|text| !segments.contains(*text)) else { continue };
            blocks(text).for_each(|block| by_block.entry(block).or_default().push((file, text)));
        }
        let mut found = BTreeMap::new();
        for hex in segments.iter().filter(|_| !by_block.is_empty()) {
            for (file, text) in blocks(hex).filter_map(|block| by_block.get(&block)).flatten() {
                if hex.chars().zip(text.chars()).filter(|(x, y)| x == y).count() + WRONG_DIGITS >= hex.len() {
                    found.insert((*file).clone(), hex.clone());
                }
            }
        }
        Ok(found)
    }

    /// The files that a listing names.
    pub(crate) fn listable(&self) -> Result<BTreeSet<String>> {
        let mut names = BTreeSet::new();
        for folder in LISTED {
            names.extend(backend::list_files(&*self.backend, folder)?);
        }
        Ok(names)
    }

    /// The databases whose name file is wrong, each with its correct name.
    fn misnamed(&self) -> Result<Vec<(Incarnation, String)>> {
        let all = self.databases()?;
        let texts =
            self.backend.texts(&Vec::from_iter(all.iter().map(|it| backend::name(it.incarnation))))?;
        let wrong = all.into_iter().zip(texts).filter(|(listed, text)| listed.name != *text);
        Ok(wrong.filter_map(|(listed, _)| Some((listed.incarnation, listed.name?))).collect())
    }
}

/// Splits a hash into more blocks than it may have wrong digits, so that one of them is right. Each has its position.
fn blocks(hex: &str) -> impl Iterator<Item = (usize, String)> {
    const DIGITS: usize = 64 / (WRONG_DIGITS + 1);
    (0..=WRONG_DIGITS).map(move |at| (at, hex.chars().skip(at * DIGITS).take(DIGITS).collect()))
}

/// Whether a listing belongs to a backup. One without a hash may be left over from a cluster move by an earlier
/// version.
pub(crate) fn is_of_copy(listing: &str) -> bool {
    listing.starts_with(HASH_LINE)
}

/// Database names as recorded in the names of witness files, by incarnation.
pub(crate) struct Witnesses(HashMap<String, Vec<String>>);

impl Witnesses {
    pub(crate) fn read(backend: &dyn Backend) -> Result<Witnesses> {
        let mut names: HashMap<String, Vec<String>> = HashMap::new();
        for (incarnation, name) in backend.names(DATABASES)?.iter().filter_map(|file| file.split_once('.')) {
            names.entry(incarnation.to_owned()).or_default().push(name.to_owned());
        }
        Ok(Witnesses(names))
    }

    /// The name of a database whose name file contains `said`. Witness files take precedence.
    pub(crate) fn name(&self, incarnation: Incarnation, said: Option<String>) -> Option<String> {
        recorded_name(self.of(incarnation), said)
    }

    pub(crate) fn of(&self, incarnation: Incarnation) -> &[String] {
        self.0.get(&incarnation.to_hex()).map_or(&[], Vec::as_slice)
    }
}

/// The files that record the name of a database, with their texts. The first name written wins.
pub(crate) fn name_texts(incarnation: Incarnation, name: &str) -> impl Iterator<Item = (String, String)> {
    let witness = witness(incarnation, name).map(|file| (file, String::new()));
    [(backend::name(incarnation), name.to_owned())].into_iter().chain(witness)
}

/// The files that record a database's name, in deletion order.
pub(crate) fn name_files(incarnation: Incarnation, name: Option<&str>) -> impl Iterator<Item = String> {
    name.and_then(|name| witness(incarnation, name)).into_iter().chain([backend::name(incarnation)])
}

/// The witness file of a name. `None` for an invalid name, which comes from a corrupt file and must not become a path.
fn witness(incarnation: Incarnation, name: &str) -> Option<String> {
    let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    is_name.then(|| format!("{}.{name}", backend::name(incarnation)))
}

#[cfg(test)]
mod tests;
