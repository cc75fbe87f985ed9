//! An append-only file of checksummed frames, which can be replaced atomically.
//!
//! ```text
//! frame = length: u32, little-endian | checksum of the length: 4 bytes | checksum of the payload: 8 bytes | payload
//! ```
//!
//! A checksum is a prefix of the BLAKE3 hash. The length has its own, so that a corrupt length is not mistaken for an
//! interrupted write.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;

const HEADER_BYTES: usize = 16;

/// An open file.
pub(super) struct Log {
    pub(super) path: PathBuf,
    file: File,
    /// The end of the last valid frame.
    pub(super) len: u64,
    /// Whether the file may have bytes after `len`.
    pub(super) has_tail: bool,
    /// Whether the directory has not been flushed since the file was replaced.
    is_renamed: bool,
}

/// The contents of a file.
pub(super) struct Frames {
    /// The payloads up to the first invalid frame.
    pub(super) payloads: Vec<Bytes>,
    /// Whether the rest of the file is something other than an interrupted write.
    pub(super) is_corrupt: bool,
}

impl Log {
    /// Reads a file without changing it. The next write removes everything after its last valid frame.
    pub(super) fn open(path: PathBuf) -> io::Result<(Log, Frames)> {
        let (mut file, mut bytes) = (File::options().read(true).write(true).open(&path)?, Vec::new());
        file.read_to_end(&mut bytes)?;
        let (size, mut rest, mut payloads) = (bytes.len(), Bytes::from(bytes), Vec::new());
        while let Some(len) = length(&rest).filter(|len| is_whole(&rest, *len)) {
            payloads.push(rest.split_to(HEADER_BYTES + len).slice(HEADER_BYTES..));
        }
        // After a power loss, a file can end with zeros instead of the data that was being written.
        let is_torn = rest.len() < HEADER_BYTES
            || length(&rest).is_some_and(|len| rest.len() - HEADER_BYTES < len)
            || rest.iter().all(|byte| *byte == 0);
        let (len, has_tail) = ((size - rest.len()) as u64, !rest.is_empty());
        Ok((Log { path, file, len, has_tail, is_renamed: false }, Frames { payloads, is_corrupt: !is_torn }))
    }

    /// Appends a frame, and flushes it to disk.
    pub(super) fn append(&mut self, payload: &[u8]) -> io::Result<()> {
        let frame = frame(payload)?;
        self.repair()?;
        self.file.seek(SeekFrom::Start(self.len))?;
        if let Err(error) = self.file.write_all(&frame).and_then(|()| self.file.sync_data()) {
            self.has_tail = true;
            // If this fails too, the next write tries again.
            let _ = self.repair();
            return Err(error);
        }
        self.len += frame.len() as u64;
        Ok(())
    }

    /// Replaces all frames. After a crash, the file has either the old ones or the new ones.
    pub(super) fn replace(&mut self, payloads: &[Bytes]) -> io::Result<()> {
        let bytes = payloads.iter().map(|payload| frame(payload)).collect::<io::Result<Vec<_>>>()?.concat();
        self.file = replace_file(&self.path, &bytes)?;
        (self.len, self.has_tail, self.is_renamed) = (bytes.len() as u64, false, true);
        self.repair()
    }

    /// Completes an earlier write, or removes what it has left.
    fn repair(&mut self) -> io::Result<()> {
        if self.is_renamed {
            sync_parent(&self.path)?;
            self.is_renamed = false;
        }
        if self.has_tail {
            self.file.set_len(self.len)?;
            self.file.sync_data()?;
            self.has_tail = false;
        }
        Ok(())
    }
}

/// Creates or truncates a file that only its owner can read, because the directory may have existed already.
pub(super) fn create_private(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.write(true).create(true).truncate(true).open(path)
}

/// Writes a temporary file, flushes it and renames it to `path`. The caller flushes the directory.
pub(super) fn replace_file(path: &Path, bytes: &[u8]) -> io::Result<File> {
    let temporary = path.with_extension("new");
    let write = || -> io::Result<File> {
        let mut file = create_private(&temporary)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(&temporary, path)?;
        Ok(file)
    };
    write().inspect_err(|_| drop(fs::remove_file(&temporary)))
}

/// Flushes the directory that contains `path`. Windows cannot open a directory as a file.
pub(super) fn sync_parent(path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(parent) if cfg!(unix) => File::open(parent)?.sync_all(),
        _ => Ok(()),
    }
}

fn frame(payload: &[u8]) -> io::Result<Vec<u8>> {
    let len = u32::try_from(payload.len()).map_err(|_| io::ErrorKind::FileTooLarge)?.to_le_bytes();
    Ok([&len[..], &checksum(&len)[..4], &checksum(payload)[..8], payload].concat())
}

/// The length of the first payload, if it has a valid header.
fn length(bytes: &[u8]) -> Option<usize> {
    let len: &[u8; 4] = bytes.get(..HEADER_BYTES)?.first_chunk()?;
    (bytes[4..8] == checksum(len)[..4]).then_some(u32::from_le_bytes(*len) as usize)
}

fn is_whole(bytes: &[u8], len: usize) -> bool {
    bytes[HEADER_BYTES..].get(..len).is_some_and(|payload| bytes[8..HEADER_BYTES] == checksum(payload)[..8])
}

fn checksum(bytes: &[u8]) -> [u8; 32] {
    blake3::hash(bytes).into()
}
