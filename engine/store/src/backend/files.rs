//! A directory of write-once files. It uses `std::fs` directly: readers are synchronous, so a blocking read is one
//! system call instead of a round trip through an async runtime.

mod drafts;
mod mounts;
pub(crate) mod permissions;
mod shared;
mod sync;
#[cfg(target_os = "linux")]
mod watch;

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::SystemTime;

use annals_db::build::SegmentSink;
use annals_db::segment::Hash;
use annals_db::segment::port::missing;
use annals_edn::{Code, Error};
use bytes::Bytes;

use self::drafts::Drafts;
use self::mounts::Mounts;
use self::permissions::{Permissions, make_folder, make_private_folder};
use crate::Result;
use crate::backend::{self, Backend, Found};
use crate::backup::published::{PUBLISHED, is_publication};
use crate::damage::UNAVAILABLE_SEGMENT;
use crate::owned::{self, DRAFT_SUFFIX};

/// The files of one store.
pub struct Files {
    dir: PathBuf,
    /// makes temporary names unique within the process
    next: AtomicU64,
    /// the directory was seen, or something refers to its contents: if it is missing now, it is unavailable and must
    /// not be recreated
    expected: AtomicBool,
    /// it is a published copy, whose files follow the umask
    is_published: AtomicBool,
    owner: Owner,
    #[cfg(target_os = "linux")]
    watches: std::sync::Mutex<watch::Watches>,
}

/// Who may repair a directory.
#[derive(Clone, Copy, PartialEq)]
enum Owner {
    /// it is shared or read-only
    Nobody,
    /// the process that copies to it
    Copier,
    /// one member, which keeps it next to its log; recreated if missing, because other members have the same data
    Member,
    /// it is a standalone store, which any number of processes write
    Standalone,
}

impl Files {
    /// Opens the directory. If it does not exist, it is created with the first file.
    ///
    /// # Errors
    /// `FORMAT_UNSUPPORTED` for a store of another format, `STORAGE`.
    pub fn open(dir: &Path) -> Result<Files> {
        let files = Files::new(dir, Owner::Nobody, 0);
        if files.is_there()?
            && fs::read_to_string(dir.join(PUBLISHED)).is_ok_and(|text| is_publication(&text))
        {
            files.follow_umask();
        }
        Ok(files)
    }

    /// Opens a member's own directory. Segments that are missing from it are on other members.
    ///
    /// # Errors
    /// Errors from [`Files::open`], and from creating the directory.
    pub fn open_own(dir: &Path) -> Result<Files> {
        let files = Files { owner: Owner::Member, ..Files::open(dir)? };
        make_private_folder(dir).map_err(|error| trouble(dir, &error))?;
        files.make_there()?;
        Ok(files)
    }

    /// Opens a directory as a copy destination. It is not recreated if it disappears later.
    pub(crate) fn open_copy(dir: &Path) -> Result<Files> {
        Ok(Files { owner: Owner::Copier, ..Files::open(dir)? })
    }

    fn new(dir: &Path, owner: Owner, first_draft: u64) -> Files {
        Files {
            dir: dir.to_path_buf(),
            next: AtomicU64::new(first_draft),
            expected: AtomicBool::new(false),
            is_published: AtomicBool::new(false),
            owner,
            #[cfg(target_os = "linux")]
            watches: std::sync::Mutex::default(),
        }
    }

    fn make_there(&self) -> Result<()> {
        // Read first: another thread may create the store and set the flag after this one has found it missing.
        let expected = self.expected.load(Ordering::Acquire);
        if self.is_there()? {
            return Ok(());
        }
        if (expected && self.owner != Owner::Member) || self.owner == Owner::Standalone {
            return Err(self.out_of_reach());
        }
        self.create(&self.dir.join("format"), backend::FORMAT.as_bytes())?;
        self.is_there().map(drop)
    }

    fn is_there(&self) -> Result<bool> {
        let path = self.dir.join("format");
        match fs::read_to_string(&path) {
            Ok(format) if self.owner == Owner::Standalone => Ok(format == backend::STANDALONE_FORMAT),
            Ok(format) => {
                backend::check_format(self.dir.display(), &format)?;
                self.expected.store(true, Ordering::Release);
                Ok(true)
            }
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) => Err(trouble(&path, &error)),
        }
    }

    fn out_of_reach(&self) -> Error {
        backend::out_of_reach(self.dir.display())
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(crate) fn segment(&self, hash: &Hash) -> PathBuf {
        self.dir.join(backend::segment(hash))
    }

    /// The stored bytes of a segment.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE` if it does not exist; `STORAGE`.
    pub fn segment_bytes(&self, hash: &Hash) -> Result<Vec<u8>> {
        let path = self.segment(hash);
        let error = match fs::read(&path) {
            Ok(bytes) => return Ok(bytes),
            Err(error) => error,
        };
        self.expected.store(true, Ordering::Relaxed);
        match error.kind() {
            ErrorKind::NotFound if self.owner == Owner::Member || self.is_there()? => Err(missing(hash)),
            ErrorKind::NotFound => Err(self.out_of_reach()),
            // If the store is readable, only this file has failed.
            _ if is_out_of_files(&error) || !self.is_there()? => Err(trouble(&path, &error)),
            _ if is_corruption(&error) => Err(trouble(&path, &error).with("segment", hash)),
            _ => Err(trouble(&path, &error).with(UNAVAILABLE_SEGMENT, hash)),
        }
    }

    /// The size and modification time of a file; `None` if it has been removed.
    fn about(&self, path: &Path) -> Result<Option<(u64, SystemTime)>> {
        if_found(path, fs::metadata(path).and_then(|about| Ok((about.len(), about.modified()?))))
    }

    fn content(&self, name: &str) -> Result<Option<Bytes>> {
        let path = self.dir.join(name);
        Ok(if_found(&path, fs::read(&path))?.map(Bytes::from))
    }

    /// Creates `path` with `bytes` unless it exists.
    fn create(&self, path: &Path, bytes: &[u8]) -> Result<()> {
        if path.exists() {
            return Ok(());
        }
        self.create_whole(path, bytes).map_err(|error| trouble(path, &error))
    }

    fn create_whole(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let folder = path.parent().expect("every file of a store is in a folder");
        self.make_directory(folder)?;
        let (draft, mut file) = self.draft()?;
        let named = file.write_all(bytes).and_then(|()| file.sync_all()).and_then(|()| publish(&draft, path));
        if named.is_err() {
            // Report the first error. A file that cannot be removed is never read.
            fs::remove_file(&draft).unwrap_or_default();
        }
        named.and_then(|()| sync_folders(self.folders_of(path)))
    }

    fn permissions(&self) -> Permissions {
        match self.is_published.load(Ordering::Relaxed) {
            true => Permissions::UMASK,
            false => Permissions::within(&self.dir),
        }
    }

    /// Durably creates the store's directory or one in it, unless that exists.
    fn make_directory(&self, folder: &Path) -> io::Result<()> {
        if folder.is_dir() {
            Ok(())
        } else if folder == self.dir && !self.is_published.load(Ordering::Relaxed) {
            make_folder(folder)
        } else {
            self.permissions().create_directory(folder)
        }
    }

    /// The parent directories of a file, up to the store's directory.
    pub(crate) fn folders_of<'a>(&self, path: &'a Path) -> impl Iterator<Item = &'a Path> {
        path.ancestors().skip(1).take_while(|folder| folder.starts_with(&self.dir))
    }
}

impl Backend for Files {
    fn make(&self) -> Result<()> {
        self.make_there()
    }

    fn follow_umask(&self) {
        self.is_published.store(true, Ordering::Relaxed);
    }

    fn local_directory(&self) -> Option<&Path> {
        Mounts::read().is_local(&self.dir.canonicalize().ok()?).then_some(&self.dir)
    }

    fn check_writable(&self) -> Result<()> {
        let nearest = self.dir.ancestors().find(|folder| folder.is_dir()).unwrap_or(&self.dir);
        // An unnamed file leaves nothing behind. One byte is enough to require free space.
        let tried = tempfile::tempfile_in(nearest).and_then(|mut file| file.write_all(&[0]));
        tried.map_err(|error| trouble(&self.dir, &error))
    }

    /// Nothing else reads a backup until it is needed, and an interrupted copy by another tool leaves truncated files.
    fn verifies_leaves(&self) -> bool {
        self.owner == Owner::Copier
    }

    fn is_emptied(&self) -> bool {
        self.owner == Owner::Member && !self.dir.join("format").exists()
    }

    fn read(&self, hashes: &[Hash]) -> Vec<Result<Bytes>> {
        hashes.iter().map(|hash| self.segment_bytes(hash).map(Bytes::from)).collect()
    }

    fn have(&self, hashes: &[Hash]) -> Result<Vec<bool>> {
        let is_here = |hash| fs::metadata(self.segment(hash)).is_ok_and(|file| file.len() > 0);
        Ok(hashes.iter().map(is_here).collect())
    }

    /// The file is kept for diagnosis.
    fn set_aside(&self, hash: &Hash) -> Result<()> {
        if self.owner != Owner::Member {
            return Ok(());
        }
        let path = self.segment(hash);
        fs::rename(&path, path.with_extension("damaged")).map_err(|error| trouble(&path, &error))
    }

    fn sink(&self) -> Box<dyn SegmentSink + '_> {
        Box::new(Drafts::new(self))
    }

    fn text(&self, name: &str) -> Result<Option<String>> {
        // The caller detects the corruption when it parses the text.
        Ok(self.content(name)?.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
    }

    fn put_text(&self, name: &str, text: &str) -> Result<()> {
        self.make()?;
        self.create(&self.dir.join(name), text.as_bytes())
    }

    fn put_texts(&self, files: &[(String, String)]) -> Result<()> {
        self.make()?;
        let mut drafts = Drafts::new(self);
        for (name, text) in files {
            let path = self.dir.join(name);
            if !path.exists() {
                drafts.add(path, false, text.as_bytes())?;
            }
        }
        drafts.flush()
    }

    fn replace_text(&self, name: &str, text: &str) -> Result<()> {
        let path = self.dir.join(name);
        let replaced = self.draft().and_then(|(draft, mut file)| {
            file.write_all(text.as_bytes()).and_then(|()| file.sync_all())?;
            fs::rename(draft, &path)
        });
        replaced.map_err(|error| trouble(&path, &error))
    }

    fn names(&self, folder: &str) -> Result<Vec<String>> {
        let mut names = Vec::new();
        let mut folders = vec![String::new()];
        while let Some(within) = folders.pop() {
            let path = self.dir.join(folder).join(&within);
            for entry in entries(&path)? {
                let (name, kind) = entry
                    .and_then(|entry| Ok((entry.file_name(), entry.file_type()?)))
                    .map_err(|error| trouble(&path, &error))?;
                let name = [within.as_str(), &name.to_string_lossy()].concat();
                if kind.is_dir() { folders.push(name + "/") } else { names.push(name) }
            }
        }
        Ok(names)
    }

    fn segments(&self) -> Result<Vec<Found>> {
        let mut found = Vec::new();
        for name in self.names("seg")? {
            let Some(hash) = backend::segment_hash(&format!("seg/{name}")) else { continue };
            if let Some((bytes, written)) = self.about(&self.segment(&hash))? {
                found.push(Found { hash, bytes, written });
            }
        }
        Ok(found)
    }

    fn remove(&self, names: Vec<String>) -> Result<()> {
        let mut paths = names.iter().map(|name| self.dir.join(name));
        paths.try_for_each(|path| if_found(&path, fs::remove_file(&path)).map(drop))
    }

    fn leftovers(&self, then: SystemTime) -> Result<Vec<String>> {
        // A corrupt segment that was set aside is kept until it has been replaced.
        let is_replaced = |name: &String| {
            let hash = name.strip_suffix(".damaged").and_then(backend::segment_hash);
            hash.is_some_and(|hash| self.segment(&hash).exists())
        };
        let set_aside = self.names("seg")?.into_iter().map(|name| format!("seg/{name}")).filter(is_replaced);
        let drafts = entries(&self.dir)?.flatten().filter(|entry| owned::is_draft(&entry.path()));
        let mut old = Vec::new();
        for name in drafts.map(|entry| entry.file_name().to_string_lossy().into_owned()).chain(set_aside) {
            if self.about(&self.dir.join(&name))?.is_some_and(|(_, written)| written < then) {
                old.push(name);
            }
        }
        Ok(old)
    }
}

impl Files {
    /// Creates a temporary file. Containers that share a directory can have the same process id, so a name that a
    /// running or dead process has taken is skipped.
    pub(crate) fn draft(&self) -> io::Result<(PathBuf, File)> {
        loop {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            let draft = self.dir.join(format!("draft-{}-{number}{DRAFT_SUFFIX}", std::process::id()));
            match self.permissions().file_options().create_new(true).open(&draft) {
                Ok(file) => return Ok((draft, file)),
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                Err(error) => return Err(error),
            }
        }
    }
}

/// Gives a synced temporary file its final name, unless that exists, and removes the temporary name. Without hard
/// links, the later of two concurrent writers wins: their contents are equal, or [`Files::put_root`] reports the
/// conflict.
pub(crate) fn publish(draft: &Path, path: &Path) -> io::Result<()> {
    match fs::hard_link(draft, path) {
        Ok(()) => fs::remove_file(draft),
        Err(_) if path.exists() => fs::remove_file(draft),
        Err(_) => fs::rename(draft, path),
    }
}

/// Syncs the directories, which makes their entries durable.
pub(crate) fn sync_folders<'a>(folders: impl IntoIterator<Item = &'a Path>) -> io::Result<()> {
    folders.into_iter().try_for_each(|folder| File::open(folder)?.sync_all())
}

/// The entries of a directory; none if it does not exist.
fn entries(folder: &Path) -> Result<impl Iterator<Item = io::Result<fs::DirEntry>>> {
    Ok(if_found(folder, fs::read_dir(folder))?.into_iter().flatten())
}

/// The result of an operation on `path`; `None` if that does not exist.
fn if_found<T>(path: &Path, result: io::Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some).map_err(|error| trouble(path, &error)),
    }
}

/// Converts a file system error for `path` to an error with a hint.
#[must_use]
pub fn trouble(path: &Path, error: &io::Error) -> Error {
    let (code, hint) = match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            (Code::DiskFull, "free up disk space or raise the quota")
        }
        ErrorKind::PermissionDenied => (
            Code::Storage,
            "grant read and write permission to the user that runs this process; to share a store between accounts, \
             give its directory to their group (docs/operating.md#file-permissions)",
        ),
        ErrorKind::ReadOnlyFilesystem => (
            Code::Storage,
            "remount the file system read-write; a failing disk can be remounted read-only automatically",
        ),
        ErrorKind::NotFound | ErrorKind::StaleNetworkFileHandle => {
            (Code::Storage, "check that the volume is mounted")
        }
        _ if is_out_of_files(error) => {
            (Code::Storage, "raise the open file limit with ulimit -n, or with LimitNOFILE in systemd")
        }
        _ => (Code::Storage, "check the disk and the system log"),
    };
    Error::new(code, format!("{}: {error}", path.display())).hint(hint)
}

/// Whether the disk or the file system has lost the content of a file.
fn is_corruption(error: &io::Error) -> bool {
    const EIO: i32 = 5;
    // Linux file systems report checksum errors and corrupt metadata with these.
    const EBADMSG: i32 = 74;
    const EUCLEAN: i32 = 117;
    error.kind() == ErrorKind::IsADirectory || matches!(error.raw_os_error(), Some(EIO | EBADMSG | EUCLEAN))
}

/// Whether the process or the system has reached its limit of open files.
pub(crate) fn is_out_of_files(error: &io::Error) -> bool {
    const ENFILE: i32 = 23;
    const EMFILE: i32 = 24;
    matches!(error.raw_os_error(), Some(ENFILE | EMFILE))
}
