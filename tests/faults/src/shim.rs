//! Controls the disk and clock of a running process through a small preloaded C library.

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::wire;

const SOURCE: &str = include_str!("shim.c");

/// What can be set, in the order of the numbers in the file.
#[derive(Clone, Copy, Debug)]
pub enum Dial {
    /// milliseconds added to the time of day
    Clock,
    /// the error number of a failing sync
    SyncError,
    /// how many syncs still fail
    SyncFails,
    /// milliseconds that a sync takes at least
    SyncTakes,
    /// the error number of every write to a file
    WriteError,
    /// kilobytes that can be written to files in a second
    WriteRate,
    /// the device number of a file system to which the last two dials apply
    Device,
    /// that of another
    OtherDevice,
    /// the [`Io`] that blocks
    Hung,
    /// the error number of every read
    ReadError,
}

/// Kinds of calls on files, as the bits that shim.c tests.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Io {
    /// Only reads.
    Reads = 1,
    /// Only syncs.
    Syncs = 4,
    /// Reads, writes and syncs.
    All = 7,
}

/// The number of [`Dial`]s.
const DIALS: usize = 10;

/// The dials of one process.
pub struct Dials {
    file: File,
    path: PathBuf,
}

impl Dials {
    /// New dials, all at zero: nothing is changed.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn new(path: PathBuf) -> Result<Dials> {
        fs::write(&path, [0; 8 * DIALS])?;
        let file = OpenOptions::new().write(true).open(&path)?;
        Ok(Dials { file, path })
    }

    /// Sets a dial, for the running process and those after it.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn set(&self, dial: Dial, value: i64) -> Result<()> {
        Ok(self.file.write_all_at(&value.to_ne_bytes(), 8 * dial as u64)?)
    }

    /// Sets [`Dial::Hung`] or [`Dial::ReadError`] for the file systems of two directories.
    ///
    /// # Errors
    /// If one of them is missing.
    pub fn set_for(&self, directories: [&Path; 2], dial: Dial, value: i64) -> Result<()> {
        for (device, directory) in [Dial::Device, Dial::OtherDevice].into_iter().zip(directories) {
            self.set(device, fs::metadata(directory)?.dev() as i64)?;
        }
        self.set(dial, value)
    }

    /// Everything back to zero.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn reset(&self) -> Result<()> {
        Ok(self.file.write_all_at(&[0; 8 * DIALS], 0)?)
    }

    /// What a process must have in its environment, given the library.
    #[must_use]
    pub fn environment(&self, library: &Path) -> [(&'static str, PathBuf); 2] {
        [("LD_PRELOAD", library.to_owned()), ("ANNALS_FAULTS_DIALS", self.path.clone())]
    }
}

/// Compiles the library into `folder`.
///
/// # Errors
/// Where there is no C compiler.
pub fn compile(folder: &Path) -> Result<PathBuf> {
    let library = folder.join("shim.so");
    wire::compile(&library, SOURCE, &["-shared", "-fPIC"])?;
    Ok(library)
}
