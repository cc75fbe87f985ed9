//! The file in which a backup records its cluster, its databases and its access rules. The commands interpret it.
//!
//! The listing names the file. Earlier releases rewrite the listing without it, which reveals that one of them has
//! written to the backup since.

use annals_db::layout::{HASH_LINE, LISTING, listed};
use annals_db::segment::Hash;
use annals_edn::{Code, Error};

use crate::Result;
use crate::store::Store;

pub(crate) const MANIFEST: &str = "annals-manifest";

impl Store {
    /// The content of the manifest, if there is one.
    ///
    /// # Errors
    /// `DATA_LOSS` if it is corrupt, or is listed and missing; backend errors.
    pub fn manifest(&self) -> Result<Option<String>> {
        // The listing is read first, because it is written last.
        let is_listed = self.lists_manifest()? == Some(true);
        let Some(text) = self.backend.text(MANIFEST)? else {
            return if is_listed { Err(unreadable("missing")) } else { Ok(None) };
        };
        match text.strip_prefix(HASH_LINE).and_then(|rest| rest.split_once('\n')) {
            Some((hash, content)) if hash == Hash::of(content.as_bytes()).to_hex() => {
                Ok(Some(content.to_owned()))
            }
            _ => Err(unreadable("corrupt")),
        }
    }

    /// Replaces the manifest of an existing backup.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn put_manifest(&self, content: &str) -> Result<()> {
        self.backend
            .replace_text(MANIFEST, &format!("{HASH_LINE}{}\n{content}", Hash::of(content.as_bytes())))?;
        if self.lists_manifest()? == Some(true) { Ok(()) } else { self.write_listing(true) }
    }

    /// Whether the listing names the manifest; `None` if the listing is missing or corrupt.
    ///
    /// # Errors
    /// If the backend fails.
    pub fn lists_manifest(&self) -> Result<Option<bool>> {
        Ok(self.backend.text(LISTING)?.as_deref().and_then(names_manifest))
    }
}

/// Whether `listing` names the manifest; `None` if it is corrupt.
pub(crate) fn names_manifest(listing: &str) -> Option<bool> {
    Some(listed(listing).ok()?.any(|file| file == MANIFEST))
}

fn unreadable(state: &str) -> Error {
    Error::new(Code::DataLoss, format!("{MANIFEST} is {state}")).hint(
        "try again, or put the file back; otherwise delete it and 'listing', and repeat the command that wrote the backup",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::store;

    #[test]
    fn a_truncated_or_missing_manifest_is_reported() {
        let (dir, store) = store();
        store.put_listing().unwrap();
        store.put_manifest("content").unwrap();
        store.put_listing().unwrap();
        assert_eq!(
            (store.manifest().unwrap().as_deref(), store.verify_names().unwrap().len()),
            (Some("content"), 0)
        );
        let file = dir.path().join(MANIFEST);
        let whole = std::fs::read(&file).unwrap();
        for length in 0..whole.len() {
            std::fs::write(&file, &whole[..length]).unwrap();
            assert_eq!(store.manifest().unwrap_err().code(), Code::DataLoss);
        }
        std::fs::remove_file(file).unwrap();
        assert_eq!(store.verify_names().unwrap().len(), 1);
    }
}
