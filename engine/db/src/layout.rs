//! The names and contents of the files in a store, other than segments (docs/format.md §11).
//!
//! This module does no I/O. The store crate and the follower of a published store both read through its
//! [`StoreReader`].

mod reader;
mod tail;

use std::fmt::Display;
use std::sync::Arc;

use annals_edn::{Code, Error};
pub use reader::{StoreReader, apply, is_newer, recency};
pub use tail::{Piece, Position};

use crate::segment::{Base, Hash, SegmentPort};
use crate::{Incarnation, Lineage, Result};

/// The content of the file `format`.
pub const FORMAT: &str = "annals store 1\n";
/// The file that lists file names, one per line.
pub const LISTING: &str = "listing";
/// The file that lists the files which a backup has lost.
pub const LOST: &str = "lost";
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

/// The name of a database whose name file contains `stored`. The names in its witness files take precedence.
#[must_use]
pub fn recorded_name(witnesses: &[String], stored: Option<String>) -> Option<String> {
    stored.filter(|name| witnesses.is_empty() || witnesses.contains(name)).or(witnesses.iter().min().cloned())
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

/// Opens a root, and returns its trees and lineage.
///
/// # Errors
/// `DIVERGED` if the root belongs to another database; errors from the port.
pub fn open_root(
    port: Arc<dyn SegmentPort>,
    incarnation: Incarnation,
    root: Hash,
) -> Result<(Base, Lineage)> {
    let base = Base::open(root, port)?;
    if base.incarnation() != incarnation {
        return Err(Error::new(Code::Diverged, "the root belongs to another database").with("root", root));
    }
    let lineage = Lineage(base.root.lineage);
    Ok((base, lineage))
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

/// Whether an error is permanent: the data is corrupt, or no source has the missing segment.
#[must_use]
pub fn is_lost(error: &Error) -> bool {
    let names_segment = error.detail("segment").is_some();
    error.code() == Code::DataLoss || (error.code() == Code::SegmentUnavailable && names_segment)
}

/// The error for a corrupt file that can be rewritten from the others.
#[must_use]
pub fn damaged(file: &str) -> Error {
    Error::new(Code::DataLoss, format!("{file} is corrupt"))
        .hint("run 'annals verify --repair' to rewrite it")
}
