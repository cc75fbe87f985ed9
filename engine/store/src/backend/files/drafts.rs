//! Writes the segments of an index job in batches: write all, sync all, then rename all.
//!
//! Writing a batch before syncing any file lets one commit of the file system's journal cover them all. Each file is
//! synced through the descriptor that wrote it, because another descriptor could miss a write error. The temporary
//! files of an abandoned job are removed when its sink is dropped.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use annals_db::build::SegmentSink;
use annals_db::segment::Hash;

use super::{Files, is_out_of_files, make_folder, sync_folders, trouble};
use crate::Result;
use crate::backend::Backend;

/// The number of temporary files that triggers a flush. It bounds the open files of a job.
const MAX_DRAFTS: usize = 128;

/// Writes segments to a directory.
pub(crate) struct Drafts<'a> {
    files: &'a Files,
    /// written under temporary names, not durable yet
    drafts: Vec<Draft>,
}

struct Draft {
    path: PathBuf,
    /// `None` once a sync has been attempted: after a failure, a second sync would succeed without writing anything
    file: Option<File>,
    hash: Hash,
}

impl<'a> Drafts<'a> {
    pub(crate) fn new(files: &'a Files) -> Drafts<'a> {
        Drafts { files, drafts: Vec::new() }
    }

    fn write(&mut self, hash: Hash, stored: &[u8]) -> io::Result<()> {
        let (path, mut file) = match self.files.draft() {
            Err(error) if is_out_of_files(&error) && !self.drafts.is_empty() => {
                self.settle()?;
                self.files.draft()?
            }
            drafted => drafted?,
        };
        let written = file.write_all(stored);
        self.drafts.push(Draft { path, file: Some(file), hash });
        written
    }

    fn settle(&mut self) -> io::Result<()> {
        for draft in &mut self.drafts {
            let file = draft.file.take().ok_or_else(|| io::Error::other("an earlier write failed"))?;
            file.sync_all()?;
        }
        let mut folders = BTreeSet::new();
        while let Some(draft) = self.drafts.last() {
            let path = self.files.segment(&draft.hash);
            make_folder(path.parent().expect("every segment is in a folder"))?;
            // Overwrite: a hash always has the same content, but an existing file may be corrupt.
            fs::rename(&draft.path, &path)?;
            folders.extend(self.files.folders_of(&path).map(Path::to_path_buf));
            self.drafts.pop();
        }
        sync_folders(folders.iter().map(PathBuf::as_path))
    }
}

impl SegmentSink for Drafts<'_> {
    fn put(&mut self, hash: Hash, stored: &[u8]) -> Result<()> {
        if self.drafts.is_empty() {
            self.files.make()?;
        }
        self.write(hash, stored).map_err(|error| trouble(self.files.dir(), &error))?;
        if self.drafts.len() >= MAX_DRAFTS { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<()> {
        self.settle().map_err(|error| trouble(self.files.dir(), &error))
    }
}

impl Drop for Drafts<'_> {
    fn drop(&mut self) {
        for draft in &self.drafts {
            // A file that cannot be removed is never read.
            fs::remove_file(&draft.path).unwrap_or_default();
        }
    }
}
