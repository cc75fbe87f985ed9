//! The bytes of a file or of standard input, and the names of files.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use annals_edn::{Code, Error};
use annals_files::{Content, Spool};

/// The maximum file size, with which the number of a record fits into 32 bits.
pub const MAX_FILE_BYTES: u64 = 4 << 30;

/// The suffix that is added to the original file name: `items.rejected.csv`, `items.rejected-2.csv`.
pub const MARK: &str = ".rejected";

/// True for standard input and pipes, which have no name of their own and can be read only once.
pub fn is_stream(path: &Path) -> bool {
    path == Path::new("-") || ["/dev/stdin", "/dev/fd", "/proc"].iter().any(|start| path.starts_with(start))
}

/// The content of a file; `-` is standard input.
pub fn bytes_of(path: &Path) -> Result<Content, Error> {
    if path == Path::new("-") {
        return read_rest(path, &[], std::io::stdin());
    }
    let file = File::open(path).map_err(|error| unreadable(path, &error))?;
    let length = file.metadata().map_err(|error| unreadable(path, &error))?.len();
    if length > MAX_FILE_BYTES {
        return Err(too_large(path));
    }
    read_rest(path, &[], file)
}

/// The content of a file of which `head` has been read.
pub fn read_rest(path: &Path, head: &[u8], rest: impl Read) -> Result<Content, Error> {
    let (mut all, mut spool) = (head.chain(rest).take(MAX_FILE_BYTES + 1), Spool::default());
    let length = std::io::copy(&mut all, &mut spool).map_err(|error| unreadable(path, &error))?;
    if length > MAX_FILE_BYTES { Err(too_large(path)) } else { spool.finish() }
}

/// The error for a file that cannot be opened or read.
pub fn unreadable(path: &Path, error: &std::io::Error) -> Error {
    Error::new(Code::FileNotFound, format!("{} cannot be read: {error}", path.display()))
}

fn too_large(path: &Path) -> Error {
    Error::new(
        Code::MessageTooLarge,
        format!("{} exceeds the maximum file size of {} GiB", path.display(), MAX_FILE_BYTES >> 30),
    )
    .hint("split it into several files and import them all")
    .with("limit", MAX_FILE_BYTES)
}

/// Strips the suffix of a rejects file from a file stem, if it has one.
pub fn original(name: &str) -> &str {
    let is_number = |rest: &str| rest.strip_prefix('-').is_some_and(|number| number.parse::<u32>().is_ok());
    match name.rsplit_once(MARK) {
        Some((original, rest)) if rest.is_empty() || is_number(rest) => original,
        _ => name,
    }
}
