//! Writes files in batches: write all, sync all, then rename all.
//!
//! Writing a batch before syncing any file lets one commit of the file system's journal cover them all. Each file is
//! synced through a descriptor that was open when it was written, because another one could miss a write error. The
//! temporary files of an abandoned job are removed when its sink is dropped.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use annals_db::build::SegmentSink;
use annals_db::segment::Hash;

use super::sync::sync_file_system;
use super::{Files, is_out_of_files, publish, sync_folders, trouble};
use crate::Result;
use crate::backend::Backend;

/// The number of temporary files that triggers a flush. It bounds the open files of a job.
const MAX_DRAFTS: usize = 128;

/// Writes segments and small files to a directory.
pub(crate) struct Drafts<'a> {
    files: &'a Files,
    /// written under temporary names, not durable yet
    drafts: Vec<Draft>,
}

struct Draft {
    path: PathBuf,
    /// `None` once a sync has been attempted: after a failure, a second sync would succeed without writing anything
    file: Option<File>,
    /// its final name
    target: PathBuf,
    /// whether it replaces an existing file
    replaces: bool,
}

impl<'a> Drafts<'a> {
    pub(crate) fn new(files: &'a Files) -> Drafts<'a> {
        Drafts { files, drafts: Vec::new() }
    }

    /// Writes a file, which exists as `target` after the next flush.
    pub(super) fn add(&mut self, target: PathBuf, replaces: bool, bytes: &[u8]) -> Result<()> {
        self.write(target, replaces, bytes).map_err(|error| trouble(self.files.dir(), &error))?;
        if self.drafts.len() >= MAX_DRAFTS { self.flush() } else { Ok(()) }
    }

    fn write(&mut self, target: PathBuf, replaces: bool, stored: &[u8]) -> io::Result<()> {
        let (path, mut file) = match self.files.draft() {
            Err(error) if is_out_of_files(&error) && !self.drafts.is_empty() => {
                self.settle()?;
                self.files.draft()?
            }
            drafted => drafted?,
        };
        let written = file.write_all(stored);
        self.drafts.push(Draft { path, file: Some(file), target, replaces });
        written
    }

    fn settle(&mut self) -> io::Result<()> {
        let open: Option<Vec<File>> = self.drafts.iter_mut().map(|draft| draft.file.take()).collect();
        let mut open = open.ok_or_else(|| io::Error::other("an earlier write failed"))?;
        if !sync_file_system(&open)? {
            open.drain(..).try_for_each(|file| file.sync_all())?;
        }
        let (mut folders, mut builder) = (BTreeSet::new(), self.files.permissions().directory_builder());
        builder.recursive(true);
        while let Some(Draft { path, target, replaces, .. }) = self.drafts.last() {
            builder.create(target.parent().expect("every file of a store is in a folder"))?;
            if *replaces { fs::rename(path, target) } else { publish(path, target) }?;
            folders.extend(self.files.folders_of(target).map(Path::to_path_buf));
            self.drafts.pop();
        }
        if sync_file_system(&open)? { Ok(()) } else { sync_folders(folders.iter().map(PathBuf::as_path)) }
    }
}

impl SegmentSink for Drafts<'_> {
    fn put(&mut self, hash: Hash, stored: &[u8]) -> Result<()> {
        if self.drafts.is_empty() {
            self.files.make()?;
        }
        // A hash always has the same content, but an existing file may be corrupt.
        self.add(self.files.segment(&hash), true, stored)
    }

    fn is_local(&self) -> bool {
        true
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
