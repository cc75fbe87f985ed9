//! A location is either the store of a cluster or a backup, never both.
//!
//! A cluster writes segments that no root refers to yet, which a prune would remove, and collects older roots, which a
//! backup must keep. So a cluster writes the file `cluster`, a backup has its `listing`, and each rejects the other.
//! Both reject a standalone store.

use annals_edn::{Code, Error};

use crate::Result;
use crate::inventory::{LISTING, is_of_copy};
use crate::store::Store;

const CLUSTER: &str = "cluster";

impl Store {
    /// Records that a cluster writes to this store.
    ///
    /// # Errors
    /// Errors from [`Store::refuse_copy`].
    pub fn take_for_cluster(&self) -> Result<()> {
        if self.is_of_cluster()? {
            return Ok(());
        }
        self.refuse_copy()?;
        // The listing is no longer maintained from now on.
        self.remove_list(LISTING)?;
        self.backend.put_text(CLUSTER, "")
    }

    /// Rejects a backup, including a continuous one, as the shared store of a cluster.
    ///
    /// # Errors
    /// `CONFIG`; backend errors.
    pub fn refuse_copy(&self) -> Result<()> {
        self.refuse_standalone()?;
        let names_something = |listing: String| is_of_copy(&listing) && listing.lines().count() > 1;
        if self.is_own() || self.is_of_cluster()? || !self.backend.text(LISTING)?.is_some_and(names_something)
        {
            return Ok(());
        }
        Err(Error::new(Code::Config, "that store is a backup or a copy, so a cluster cannot use it")
            .hint("configure or mount a different store; 'annals restore' creates a database from this one"))
    }

    /// Rejects the store of a cluster as the target of a copy or prune.
    ///
    /// # Errors
    /// `CONFIG`; backend errors.
    pub fn refuse_cluster(&self) -> Result<()> {
        self.refuse_standalone()?;
        if !self.is_of_cluster()? {
            return Ok(());
        }
        Err(Error::new(
            Code::Config,
            "that location is the store of a cluster, and only the cluster may write to it",
        )
        .hint(format!(
            "use a different location; if that cluster no longer exists, delete the file '{CLUSTER}' there"
        )))
    }

    /// The URL of the standalone store that this one reads, if any.
    #[must_use]
    pub fn standalone_url(&self) -> Option<&str> {
        self.backend.standalone_url()
    }

    /// Returns the error with which the view of a standalone store rejects every write.
    fn refuse_standalone(&self) -> Result<()> {
        if self.backend.is_standalone() { self.backend.check_writable() } else { Ok(()) }
    }

    pub(crate) fn is_of_cluster(&self) -> Result<bool> {
        Ok(self.backend.text(CLUSTER)?.is_some())
    }
}
