//! The names and contents of the files in a store, other than segments (docs/format.md §11).
//!
//! This module does no I/O. The store crate and the follower of a published store both read through it.

mod tail;

use std::fmt::Display;

use annals_edn::{Code, Error};
pub use tail::{Piece, Position};

use crate::segment::Hash;
use crate::{Incarnation, Result};

/// The content of the file `format`.
pub const FORMAT: &str = "annals store 1\n";
/// The file that lists file names, one per line.
pub const LISTING: &str = "listing";
/// The directory of database names.
pub const DATABASES: &str = "databases";
/// The directory of root files.
pub const ROOTS: &str = "roots";
/// The directory of tail files.
pub const TAILS: &str = "tails";
/// The directories that a listing covers.
pub const LISTED: [&str; 3] = [DATABASES, ROOTS, TAILS];
/// The start of a listing's first line.
pub const HASH_LINE: &str = "blake3 ";

/// The file name of a segment.
#[must_use]
pub fn segment(hash: &Hash) -> String {
    let hex = hash.to_hex();
    format!("seg/{}/{hex}", &hex[..2])
}

/// The file that refers to root `number` of a database.
#[must_use]
pub fn root(incarnation: Incarnation, number: u64) -> String {
    format!("{ROOTS}/{}/{number}", incarnation.to_hex())
}

/// The file that contains the name of a database.
#[must_use]
pub fn name(incarnation: Incarnation) -> String {
    format!("{DATABASES}/{}", incarnation.to_hex())
}

/// The database that a root or a piece of a tail belongs to, and the last part of its name.
#[must_use]
pub fn parts(file: &str) -> Option<(Incarnation, &str)> {
    let (incarnation, last) = file.split_once('/')?.1.split_once('/')?;
    Some((Incarnation(u128::from_str_radix(incarnation, 16).ok()?), last))
}

/// Checks the content of the file `format` of the store at `location`.
///
/// # Errors
/// `FORMAT_UNSUPPORTED`, unless `format` is what this version writes.
pub fn check_format(location: impl Display, format: &str) -> Result<()> {
    if format == FORMAT {
        return Ok(());
    }
    let (held, known) = (format.trim(), FORMAT.trim());
    let message = format!("{location} has the format '{held}', but this version reads '{known}'");
    Err(Error::new(Code::FormatUnsupported, message))
}

/// Parses the content of a root file.
///
/// # Errors
/// `DATA_LOSS`.
pub fn root_hash(file: &str, text: &str) -> Result<Hash> {
    let hash = Hash::from_hex(text.trim()).filter(|hash| hash.to_hex() == text.trim());
    hash.ok_or_else(|| Error::new(Code::DataLoss, format!("{file} does not contain a valid hash")))
}

/// The file names in a listing. Listings of earlier versions have no hash.
///
/// # Errors
/// `DATA_LOSS`.
pub fn listed(text: &str) -> Result<impl Iterator<Item = &str>> {
    let (names, is_whole) = match text.strip_prefix(HASH_LINE).and_then(|rest| rest.split_once('\n')) {
        Some((hash, names)) => (names, hash == Hash::of(names.as_bytes()).to_hex()),
        None => (text, text.lines().all(|name| LISTED.iter().any(|folder| name.starts_with(folder)))),
    };
    if is_whole { Ok(names.lines()) } else { Err(damaged(LISTING)) }
}

/// The error for a corrupt file that can be rewritten from the others.
#[must_use]
pub fn damaged(file: &str) -> Error {
    Error::new(Code::DataLoss, format!("{file} is corrupt"))
        .hint("run 'annals verify --repair' to rewrite it")
}
