//! The small files that describe a store's contents. They are not named by their hashes, so each has another way to
//! detect corruption.
//!
//! ```text
//! listing                    its first line has the hash of the other lines
//! databases/<32 hex>         an empty file next to it, <32 hex>.<name>, repeats the name
//! roots/<32 hex>/<n>         the segment that it refers to exists, and the listing names the file
//! ```

use std::collections::{BTreeSet, HashMap};

use annals_db::Incarnation;
use annals_db::layout::{DATABASES, HASH_LINE, LISTED, LOST, damaged, recorded_name};
pub(crate) use annals_db::layout::{LISTING, ROOTS, listed};
use annals_db::segment::Hash;
use annals_edn::{Code, Error};

use crate::Result;
use crate::backend::{self, Backend, Listed};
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
        self.write_listing()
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

    fn write_listing(&self) -> Result<()> {
        self.backend.make()?;
        let lost = self.note_losses()?.then(|| LOST.to_owned());
        let mut written = None;
        // Repeat until the listing is still accurate after the write, which may have replaced a newer one from another
        // process.
        loop {
            let names: String =
                self.listable()?.iter().chain(&lost).map(|name| format!("{name}\n")).collect();
            if written.as_ref() == Some(&names) {
                return Ok(());
            }
            self.backend
                .replace_text(LISTING, &format!("{HASH_LINE}{}\n{names}", Hash::of(names.as_bytes())))?;
            written = Some(names);
        }
    }

    /// Checks the listing and the database names, and returns the problems found.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn verify_names(&self) -> Result<Vec<Error>> {
        let mut flaws = Vec::from_iter(self.backend.text(LISTING)?.and_then(|text| listed(&text).err()));
        match self.refuse_losses() {
            Err(error) if error.code() == Code::DataLoss => flaws.push(error),
            checked => checked?,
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
            self.write_listing()?;
        }
        let mut mended: Vec<(String, String)> = self
            .misnamed()?
            .into_iter()
            .map(|(incarnation, name)| (backend::name(incarnation), name))
            .collect();
        let segments: BTreeSet<String> =
            self.backend.segments()?.iter().map(|found| found.hash.to_hex()).collect();
        for file in backend::list_files(&*self.backend, ROOTS)? {
            let Some(said) = self.backend.text(&file)?.filter(|said| !segments.contains(said)) else {
                continue;
            };
            let right = |hex: &str| hex.chars().zip(said.chars()).filter(|(x, y)| x == y).count();
            let meant = segments.iter().find(|hex| right(hex) + WRONG_DIGITS >= hex.len());
            mended.extend(meant.map(|hex| (file, hex.clone())));
        }
        mended
            .into_iter()
            .map(|(file, text)| self.backend.replace_text(&file, &text).map(|()| file))
            .collect()
    }

    fn listable(&self) -> Result<BTreeSet<String>> {
        let mut names = BTreeSet::new();
        for folder in LISTED {
            names.extend(backend::list_files(&*self.backend, folder)?);
        }
        Ok(names)
    }

    /// The databases whose name file is wrong, each with its correct name.
    fn misnamed(&self) -> Result<Vec<(Incarnation, String)>> {
        let mut found = Vec::new();
        for Listed { incarnation, name, .. } in self.databases()? {
            if self.backend.text(&backend::name(incarnation))? != name {
                found.extend(name.map(|name| (incarnation, name)));
            }
        }
        Ok(found)
    }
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
        recorded_name(self.0.get(&incarnation.to_hex()).map_or(&[], Vec::as_slice), said)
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
