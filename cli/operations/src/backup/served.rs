//! Keeps the access rules out of a backup that readers may reach.
//!
//! Releases up to 0.3.0 stored no rules, and their manual recommended serving a backup to readers. Nothing in a bucket shows
//! whether it is served, so the operator must state once that it is not. In a directory, the manifest is a private file.
//! All calls block.

use annals_client::{Code, Error};
use annals_store::Location;

use super::location;
use super::manifest::Manifest;
use super::restore_rules::has_entries;

impl Manifest {
    /// Fails if this manifest would expose access rules in `location`.
    pub(super) fn expect_private(&self, location: &Location) -> Result<(), Error> {
        if !self.may_be_served || !self.rules.values().any(|rules| has_entries(&rules.export)) {
            return Ok(());
        }
        let message = format!(
            "{location} is a backup of an earlier release that readers may reach, and would now get the access rules"
        );
        Err(Error::new(Code::Config, message).hint(format!(
            "if only operators can read it, run 'annals backup mark-private {location}' once; otherwise back up to a \
             new location, and give readers a copy from 'annals publish'"
        )))
    }
}

/// Records that only operators can read the backup in `location`.
pub fn mark_private(location: &Location) -> Result<(), Error> {
    let store = location::open(location)?;
    store.refuse_cluster()?;
    store.refuse_published(None)?;
    Manifest { may_be_served: false, ..Manifest::read(&store)? }.write(&store)
}
