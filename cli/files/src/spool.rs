//! Bytes that are written once and then read as a slice, without holding them in memory.
//!
//! A [`Spool`] writes what exceeds a small buffer to a temporary file, which is then mapped. The file has no name, so
//! nothing can change it or leave it behind. Its pages belong to the cache of the operating system, and a thread unmaps
//! them continually, so that only those in use count as memory of the process. If the temporary directory is missing or
//! full, the bytes stay in memory.

#![expect(unsafe_code, reason = "a mapped file has no safe interface")]

use std::fs::File;
use std::io::{self, Write};
use std::ops::{Deref, Range};
use std::os::fd::IntoRawFd;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use annals_edn::{Code, Error};
use memmap2::{Mmap, UncheckedAdvice};

/// The most that is held in memory.
const BUFFER_BYTES: usize = 1 << 20;
/// How often the pages of a mapping are released. That takes longer for a large one, whose interval is this much longer
/// for every [`RELEASE_BYTES`].
const RELEASE_INTERVAL: Duration = Duration::from_millis(2);
const RELEASE_BYTES: usize = 512 << 20;

/// Collects bytes.
#[derive(Default)]
pub struct Spool {
    file: Option<File>,
    /// The number of bytes in `file`.
    written: usize,
    /// The bytes after those.
    buffer: Vec<u8>,
    /// A write has failed, so the buffer takes the rest.
    has_failed: bool,
}

/// Immutable bytes, in memory or in a temporary file.
pub struct Content(Place);

enum Place {
    Memory(Vec<u8>),
    Mapped(Arc<Mmap>),
}

/// A part of some content that is valid UTF-8.
pub struct Text {
    content: Content,
    range: Range<usize>,
}

impl Spool {
    /// Appends bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        for part in bytes.chunks(BUFFER_BYTES) {
            self.buffer.extend_from_slice(part);
            if self.buffer.len() >= BUFFER_BYTES {
                self.spill();
            }
        }
    }

    /// Returns all bytes.
    ///
    /// # Errors
    /// `STORAGE` if the temporary file fails after it has been written.
    pub fn finish(mut self) -> Result<Content, Error> {
        if self.file.is_some() {
            self.spill();
        }
        let Some(file) = &self.file else { return Ok(self.buffer.into()) };
        let failed = |error: io::Error| {
            Error::new(Code::Storage, format!("a temporary file has failed: {error}"))
                .hint("set TMPDIR to another directory")
        };
        check_writes(file).map_err(failed)?;
        if !self.has_failed
            && let Some(mapping) = map(file)
        {
            return Ok(Content(Place::Mapped(mapping)));
        }
        let mut bytes = self.buffer;
        bytes.splice(..0, std::iter::repeat_n(0, self.written));
        file.read_exact_at(&mut bytes[..self.written], 0).map_err(failed)?;
        Ok(bytes.into())
    }

    fn spill(&mut self) {
        self.has_failed = self.has_failed || self.write_buffer().is_err();
    }

    fn write_buffer(&mut self) -> io::Result<()> {
        if !is_allowed_file_size(self.written + self.buffer.len()) {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let file = self.file.take().map_or_else(tempfile::tempfile, Ok)?;
        self.file.insert(file).write_all(&self.buffer)?;
        self.written += self.buffer.len();
        self.buffer.clear();
        Ok(())
    }
}

/// Whether the limit of `ulimit -f` allows it. A write beyond that kills the process.
fn is_allowed_file_size(bytes: usize) -> bool {
    let mut limit = libc::rlimit { rlim_cur: libc::RLIM_INFINITY, rlim_max: 0 };
    // SAFETY: `limit` is valid for writes.
    unsafe { libc::getrlimit(libc::RLIMIT_FSIZE, &raw mut limit) };
    bytes as libc::rlim_t <= limit.rlim_cur
}

/// Returns the error of a delayed write, which NFS reports only when a descriptor is closed.
fn check_writes(file: &File) -> io::Result<()> {
    let duplicate = file.try_clone()?.into_raw_fd();
    // SAFETY: nothing else has this descriptor.
    if unsafe { libc::close(duplicate) } == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

impl Write for Spool {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.push(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl From<Vec<u8>> for Content {
    fn from(bytes: Vec<u8>) -> Content {
        Content(Place::Memory(bytes))
    }
}

impl Deref for Content {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match &self.0 {
            Place::Memory(bytes) => bytes,
            Place::Mapped(mapping) => mapping,
        }
    }
}

impl AsRef<[u8]> for Content {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl Text {
    /// Returns `content` as the error unless it is valid UTF-8.
    pub fn of(content: Content) -> Result<Text, Content> {
        match std::str::from_utf8(&content) {
            Ok(_) => Ok(Text { range: 0..content.len(), content }),
            Err(_) => Err(content),
        }
    }

    /// Keeps only `part`. Panics where slicing would.
    pub fn narrow(&mut self, part: Range<usize>) {
        let (start, length) = (self.range.start + part.start, self[part].len());
        self.range = start..start + length;
    }
}

impl From<String> for Text {
    fn from(text: String) -> Text {
        Text { range: 0..text.len(), content: text.into_bytes().into() }
    }
}

impl Deref for Text {
    type Target = str;

    #[inline]
    fn deref(&self) -> &str {
        // SAFETY: the content has been validated and is immutable, and the range ends at character boundaries.
        unsafe { std::str::from_utf8_unchecked(&self.content[self.range.clone()]) }
    }
}

/// Maps a file that nothing will write again.
fn map(file: &File) -> Option<Arc<Mmap>> {
    // SAFETY: the file has no name, and its only writer has finished.
    let mapping = Arc::new(unsafe { Mmap::map(file) }.ok()?);
    let weak = Arc::downgrade(&mapping);
    let interval = RELEASE_INTERVAL * (1 + mapping.len() / RELEASE_BYTES) as u32;
    // Without the thread, the system still takes the pages back when it needs them.
    drop(std::thread::Builder::new().spawn(move || release_pages(&weak, interval)));
    Some(mapping)
}

/// Returns when the mapping has been dropped.
fn release_pages(mapping: &Weak<Mmap>, interval: Duration) {
    // SAFETY: the next access to a page of a shared mapping finds the same content in the file.
    let release = |mapping: Arc<Mmap>| unsafe { mapping.unchecked_advise(UncheckedAdvice::DontNeed) };
    while mapping.upgrade().map(release).is_some() {
        std::thread::sleep(interval);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(length: usize) -> Vec<u8> {
        (0..length).map(|at| (at % 251) as u8).collect()
    }

    #[test]
    fn only_small_content_is_held_in_memory() {
        for length in [0, BUFFER_BYTES - 1, BUFFER_BYTES, 3 * BUFFER_BYTES + 7] {
            let (mut spool, bytes) = (Spool::default(), bytes(length));
            for part in bytes.chunks(100_000) {
                spool.push(part);
                assert!(spool.buffer.len() < BUFFER_BYTES);
            }
            let content = spool.finish().unwrap();
            assert!(*content == *bytes);
            assert_eq!(matches!(content.0, Place::Mapped(_)), length >= BUFFER_BYTES);
        }
    }

    #[test]
    fn nothing_is_lost_when_the_temporary_file_takes_no_more() {
        let (file, bytes) = (tempfile::NamedTempFile::new().unwrap(), bytes(3 * BUFFER_BYTES));
        let mut spool = Spool { file: Some(file.reopen().unwrap()), ..Spool::default() };
        spool.push(&bytes[..BUFFER_BYTES + 5]);
        spool.file = Some(File::open(file.path()).unwrap());
        spool.push(&bytes[BUFFER_BYTES + 5..]);
        assert!(spool.has_failed && *spool.finish().unwrap() == *bytes);
    }
}
