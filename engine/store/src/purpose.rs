//! A place is the store of a cluster or a copy, never both.
//!
//! A cluster writes segments that no root names yet, which a prune would remove, and collects older states, which a
//! backup is there to keep. So a cluster leaves the file `cluster`, a copy has its `listing`, and each refuses the other.

use annals_edn::{Code, Error};

use crate::Result;
use crate::inventory::{LISTING, is_of_copy};
use crate::store::Store;

const CLUSTER: &str = "cluster";

impl Store {
    /// Notes that a cluster writes here.
    ///
    /// # Errors
    /// Those of [`Store::refuse_copy`].
    pub fn take_for_cluster(&self) -> Result<()> {
        if self.is_of_cluster()? {
            return Ok(());
        }
        self.refuse_copy()?;
        // Nobody keeps it true from now on.
        self.remove_list(LISTING)?;
        self.place.put_text(CLUSTER, "")
    }

    /// Refuses a backup, or a copy that follows, as the store that a cluster shares.
    ///
    /// # Errors
    /// `CONFIG`; those of the place.
    pub fn refuse_copy(&self) -> Result<()> {
        let names_something = |listing: String| is_of_copy(&listing) && listing.lines().count() > 1;
        if self.is_own() || self.is_of_cluster()? || !self.place.text(LISTING)?.is_some_and(names_something) {
            return Ok(());
        }
        Err(Error::new(Code::Config, "that store is a backup or a copy, and no cluster writes there")
            .hint("name or mount another one; 'annals restore' makes a database of what is there"))
    }

    /// Refuses the store of a cluster as a place to copy to, or to prune.
    ///
    /// # Errors
    /// `CONFIG`; those of the place.
    pub fn refuse_cluster(&self) -> Result<()> {
        if !self.is_of_cluster()? {
            return Ok(());
        }
        Err(Error::new(Code::Config, "that place is the store of a cluster, which alone writes there")
            .hint(format!("name another one; if that cluster is gone, delete the file '{CLUSTER}' there")))
    }

    pub(crate) fn is_of_cluster(&self) -> Result<bool> {
        Ok(self.place.text(CLUSTER)?.is_some())
    }
}
