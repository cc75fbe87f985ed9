//! A directory as the backend of a standalone store.
//!
//! A file is synced before it gets its name, so that no crash leaves a partial log entry. Its directory is synced
//! afterwards, which also makes the names of all earlier entries durable.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::time::SystemTime;

use annals_edn::{Code, Error};
use bytes::Bytes;
use tempfile::TempPath;
use uuid::Uuid;

use super::{Files, Mounts, Owner, entries, if_found, sync_folders, trouble};
use crate::backend::Backend;
use crate::backend::shared::{SharedBackend, in_doubt};
use crate::{Result, owned};

/// The file in which the operator names the only host that writes to a store on a network file system.
const WRITER_HOST: &str = ".writer-host";

impl Files {
    /// Opens the directory of a standalone store without reading it.
    pub(crate) fn standalone(dir: &Path) -> Files {
        // A frozen process must not find another's temporary file under the name of its own, which was collected.
        Files::new(dir, Owner::Standalone, Uuid::new_v4().as_u64_pair().1)
    }

    /// Rejects a write from `host` to this store on a network file system of type `kind`, unless no other host can
    /// write. A host's cached listing may miss the entries of another, whose commits would then be lost.
    fn expect_only_writer(&self, kind: &str, host: &str) -> Result<()> {
        let (dir, named) = (self.dir.display(), self.text(WRITER_HOST)?.unwrap_or_default());
        let message = match named.trim() {
            "" => format!(
                "{dir} is on a network file system ({kind}), where writers on two hosts lose transactions"
            ),
            named if named == host => return Ok(()),
            named => format!(
                "{dir} is on a network file system ({kind}), and only the host '{named}' may write to it"
            ),
        };
        Err(Error::new(Code::Config, message).hint(format!(
            "use a local disk or a bucket; if no other host writes to it, run 'uname -n > {dir}/{WRITER_HOST}'"
        )))
    }

    /// Returns false if the file exists, or if the temporary file was collected while this process was frozen.
    fn create_new(&self, path: &Path, bytes: &[u8]) -> io::Result<bool> {
        let folder = path.parent().expect("every file of a store is in a folder");
        // Only the file `format` creates the store's directory, so one that was removed or unmounted stays missing.
        if folder == self.dir {
            self.make_directory(folder)?;
        }
        let (draft, mut file) = self.draft()?;
        let draft = TempPath::try_from_path(draft)?;
        file.write_all(bytes)?;
        file.sync_data()?;
        self.make_directory(folder)?;
        match draft.persist_noclobber(path).map_err(|failure| failure.error) {
            Err(error) if matches!(error.kind(), ErrorKind::AlreadyExists | ErrorKind::NotFound) => Ok(false),
            named => named.map(|()| true),
        }
    }
}

impl SharedBackend for Files {
    fn get(&self, names: &[String]) -> Result<Vec<Option<Bytes>>> {
        names.iter().map(|name| self.content(name)).collect()
    }

    fn contains(&self, name: &str) -> Result<bool> {
        Ok(self.about(&self.dir.join(name))?.is_some())
    }

    #[cfg(target_os = "linux")]
    fn may_have_after(&self, file: &str) -> bool {
        let (Some((folder, name)), Ok(mut watches)) = (file.rsplit_once('/'), self.watches.lock()) else {
            return true;
        };
        watches.may_have_after(&self.dir.join(folder), name)
    }

    fn create_or_get(&self, name: &str, bytes: &Bytes) -> Result<Bytes> {
        /// An attempt is repeated only if a file is removed during it.
        const ATTEMPTS: usize = 16;
        let path = self.dir.join(name);
        let failed = |error| trouble(&path, &error);
        for _ in 0..ATTEMPTS {
            let held = match self.content(name)? {
                None if self.create_new(&path, bytes).map_err(failed)? => bytes.clone(),
                None => continue,
                Some(held) => held,
            };
            if held == bytes {
                sync_folders(path.parent()).map_err(failed).map_err(in_doubt)?;
            }
            return Ok(held);
        }
        Err(failed(io::Error::other("the file can be neither created nor read")))
    }

    fn sync(&self, folder: &str) -> Result<()> {
        let path = self.dir.join(folder);
        if_found(&path, sync_folders([path.as_path()])).map(drop)
    }

    /// A walk over the files could miss all of a subdirectory's while they are replaced.
    fn folders(&self, folder: &str) -> Result<BTreeSet<String>> {
        let path = self.dir.join(folder);
        let mut names = BTreeSet::new();
        for entry in entries(&path)? {
            let entry = entry.map_err(|error| trouble(&path, &error))?;
            // This follows a symbolic link, and fails if its target is missing.
            let target = fs::metadata(entry.path()).map_err(|error| trouble(&entry.path(), &error))?;
            if target.is_dir() && !is_alias(&entry) {
                names.insert(entry.file_name().to_string_lossy().into_owned());
            }
        }
        Ok(names)
    }

    fn write_times(&self, folder: &str) -> Result<Vec<(String, SystemTime)>> {
        let mut found = Vec::new();
        for name in self.names(folder)? {
            let about = self.about(&self.dir.join(folder).join(&name))?;
            found.extend(about.map(|(_, written)| (name, written)));
        }
        Ok(found)
    }

    fn occupant(&self) -> Result<Option<String>> {
        let entries = entries(&self.dir)?.flatten().filter(|entry| !owned::is_draft(&entry.path()));
        let mut names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
        Ok(names.find(|name| !name.starts_with('.') && name != "lost+found"))
    }

    fn top_level(&self) -> Result<Vec<String>> {
        let entries = fs::read_dir(&self.dir).map_err(|error| trouble(&self.dir, &error))?;
        let name = |entry: fs::DirEntry| {
            format!("{}{}", entry.file_name().to_string_lossy(), if entry.path().is_dir() { "/" } else { "" })
        };
        Ok(entries.flatten().map(name).collect())
    }

    fn check_listings(&self) -> Result<()> {
        let mounts = Mounts::read();
        let nearest = self.dir.ancestors().find_map(|folder| folder.canonicalize().ok());
        let Some(kind) = nearest.and_then(|path| mounts.network_type(&path)) else { return Ok(()) };
        // Only Linux has the table of mounts.
        let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        self.expect_only_writer(kind, host.trim())
    }
}

/// Whether an entry is a link to another in the same directory. Like another spelling on a file system that ignores
/// case, it is not a name of its own.
fn is_alias(entry: &fs::DirEntry) -> bool {
    let path = entry.path();
    let parents =
        || Some((path.canonicalize().ok()?.parent()?.to_owned(), path.parent()?.canonicalize().ok()?));
    entry.file_type().is_ok_and(|kind| kind.is_symlink())
        && parents().is_some_and(|(target, own)| target == own)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_host_writes_to_a_network_file_system() {
        let dir = tempfile::tempdir().unwrap();
        let files = Files::standalone(dir.path());
        let error = files.expect_only_writer("nfs4", "alpha").unwrap_err();
        assert!(error.hint_text().unwrap().contains(WRITER_HOST), "{error:?}");
        fs::write(dir.path().join(WRITER_HOST), "alpha\n").unwrap();
        files.expect_only_writer("nfs4", "alpha").unwrap();
        assert_eq!(files.expect_only_writer("nfs4", "beta").unwrap_err().code(), Code::Config);
        assert_eq!(files.occupant().unwrap(), None, "a store can still be created there");
    }
}
