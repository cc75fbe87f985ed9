//! The files other than segments that the current operation has fetched. They can change, so none outlives it.

use annals_db::Result;
use annals_edn::{Code, Error};
use rustc_hash::FxHashMap;

#[derive(Default)]
pub(super) struct Files {
    /// `None` for a file that the web server does not have
    fetched: FxHashMap<String, Option<String>>,
    /// those that the current attempt needed
    missing: Vec<String>,
}

impl Files {
    pub(super) fn insert(&mut self, name: String, content: Option<&[u8]>) {
        self.fetched.insert(name, content.map(|content| String::from_utf8_lossy(content).into_owned()));
    }

    /// The files to fetch before the attempt that just ended is repeated.
    pub(super) fn take_missing(&mut self) -> Vec<String> {
        std::mem::take(&mut self.missing)
    }

    /// Fails unless all of `names` have been fetched, and requests the others together.
    pub(super) fn require(&mut self, names: impl IntoIterator<Item = String>) -> Result<()> {
        self.missing.extend(names.into_iter().filter(|name| !self.fetched.contains_key(name)));
        self.missing.first().map_or(Ok(()), |name| Err(unavailable(name)))
    }

    /// The content of a file; `None` if the web server does not have it.
    pub(super) fn optional(&mut self, name: &str) -> Result<Option<String>> {
        self.require([name.to_owned()])?;
        Ok(self.fetched.get(name).cloned().flatten())
    }

    /// The content of a file that the listing names.
    pub(super) fn listed(&mut self, name: &str) -> Result<String> {
        self.optional(name)?.ok_or_else(|| unavailable(name))
    }
}

/// A writer removes files before it updates the listing, so this is usually temporary.
fn unavailable(name: &str) -> Error {
    Error::new(Code::SegmentUnavailable, format!("{name} is missing from the store"))
        .hint("try again; if it persists, check that the web server does not cache the file 'listing'")
}
