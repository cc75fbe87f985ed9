//! The file of the audit log, which follows its path when it is rotated.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// A file that is appended to. It is opened again if it was renamed or removed, so rotation needs no signal.
pub(super) struct AuditFile {
    path: PathBuf,
    file: File,
    /// Whether the latest write failed.
    is_failing: bool,
    /// Whether the text written so far ends with a complete line.
    ends_line: bool,
}

impl AuditFile {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        Ok(Self { path: path.to_owned(), file: open(path)?, is_failing: false, ends_line: true })
    }

    fn append(&mut self, text: &[u8]) -> io::Result<usize> {
        let identity = |metadata: fs::Metadata| (metadata.dev(), metadata.ino());
        if fs::metadata(&self.path).ok().map(identity) != Some(identity(self.file.metadata()?)) {
            // If the new file cannot be opened yet, records are better kept in the old one than lost.
            if let Ok(file) = open(&self.path) {
                self.file = file;
            }
        }
        // A full disk can cut a line off. The next record must not continue it.
        if self.is_failing && !self.ends_line {
            self.file.write_all(b"\n")?;
            self.ends_line = true;
        }
        let written = self.file.write(text)?;
        self.ends_line = text[..written].ends_with(b"\n");
        Ok(written)
    }
}

impl Write for AuditFile {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        let written = self.append(text);
        if let (Err(error), false) = (&written, self.is_failing) {
            tracing::error!(%error, file = %self.path.display(), "cannot write the audit file; records are dropped");
        }
        self.is_failing = written.is_err();
        written
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn open(path: &Path) -> io::Result<File> {
    File::options().append(true).create(true).mode(0o600).open(path)
}
