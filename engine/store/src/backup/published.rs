//! A published copy: a location that holds one database and nothing else, so that access to the location can be granted
//! as access to that database.
//!
//! The file `published` contains the incarnation of the database. No other database is copied to a location that has it.

use std::path::Path;

use annals_db::Incarnation;
use annals_edn::{Code, Error};

use super::manifest::MANIFEST;
use crate::Result;
use crate::store::Store;
use crate::{backend, owned};

pub(crate) const PUBLISHED: &str = "published";

/// Whether `text`, the content of the file `published`, is an incarnation. Someone else's file may have the same name.
pub(crate) fn is_publication(text: &str) -> bool {
    text.len() == 32 && u128::from_str_radix(text, 16).is_ok()
}

impl Store {
    /// Reserves this location for one database, or checks that it is still reserved for it. Lists all its files.
    ///
    /// # Errors
    /// `CONFIG` if the location is neither empty nor a published copy of this database alone; backend errors.
    pub fn take_for_publication(&self, incarnation: Incarnation) -> Result<()> {
        self.refuse_published(Some(incarnation))?;
        let files = self.backend.names("")?;
        let is_taken = files.iter().any(|file| file == PUBLISHED);
        let is_foreign = |file: &str| match is_taken {
            // Access rules, another store below this one, or another database that an earlier version has copied here.
            true => {
                let of = backend::parts(file).filter(|_| owned::is_listable(file));
                file == MANIFEST || file.ends_with("/format") || of.is_some_and(|(of, _)| of != incarnation)
            }
            // An interrupted call may have left these.
            false => file != "format" && !owned::is_draft(Path::new(file)),
        };
        if let Some(file) = files.iter().filter(|file| is_foreign(file)).min() {
            let message = format!(
                "the location contains other data, such as '{file}', which its readers would get too"
            );
            return Err(Error::new(Code::Config, message).hint("publish to an empty directory or prefix"));
        }
        self.backend.follow_umask();
        self.backend.put_text(PUBLISHED, &incarnation.to_hex())?;
        // Another process may have been faster.
        self.refuse_published(Some(incarnation))?;
        self.put_listing()
    }

    /// Rejects a published copy, unless it is that of the database `except`.
    ///
    /// # Errors
    /// `CONFIG`; backend errors.
    pub fn refuse_published(&self, except: Option<Incarnation>) -> Result<()> {
        match self.backend.text(PUBLISHED)? {
            Some(text) if is_publication(&text) => {
                if except.is_some_and(|except| except.to_hex() == text) {
                    return Ok(());
                }
                let message = format!("the location is reserved for the published database {text}");
                Err(Error::new(Code::Config, message).hint(
                    "use a different location; only 'annals publish' of that database writes here, \
                     and a database that was recreated or restored counts as a different one",
                ))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use annals_db::T;

    use super::*;
    use crate::tests::{History, INCARNATION, store};

    #[test]
    fn a_published_copy_accepts_no_other_database() {
        let ((_dir, store), other) = (store(), Incarnation(INCARNATION.0 + 1));
        store.take_for_publication(INCARNATION).unwrap();
        let root = History::new(1, 1).index(&store, 1);
        store.name_copied_root(INCARNATION, "texts", 1, &root, T(1)).unwrap();
        store.take_for_publication(INCARNATION).unwrap();
        let copied = store.name_copied_root(other, "other", 1, &root, T(1));
        for rejected in [store.take_for_publication(other), store.refuse_published(None), copied] {
            assert_eq!(rejected.unwrap_err().code(), Code::Config);
        }
        assert_eq!(store.databases().unwrap().len(), 1);
    }

    #[test]
    fn a_location_with_other_data_is_not_published() {
        let other_root = backend::root(Incarnation(INCARNATION.0 + 1), 1);
        for (is_taken, file) in
            [(false, "notes.txt"), (true, "inner/format"), (true, MANIFEST), (true, &other_root)]
        {
            let (dir, store) = store();
            if is_taken {
                store.take_for_publication(INCARNATION).unwrap();
            }
            fs::create_dir_all(dir.path().join(file).parent().unwrap()).unwrap();
            fs::write(dir.path().join(file), "").unwrap();
            let error = store.take_for_publication(INCARNATION).unwrap_err();
            assert!(error.message().contains(file), "{error:?}");
            assert_eq!(dir.path().join(PUBLISHED).exists(), is_taken);
        }
    }
}
