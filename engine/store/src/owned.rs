//! Recognises the files that a store writes, so that other files in the same directory or prefix are left alone.
//!
//! A file is deleted or replaced only if its name has exactly the form that this crate generates. Where the name is an
//! ordinary word (`listing`, `lost`, `spare`), its content must match too.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use annals_edn::{Code, Error};

/// Ends the name of a temporary file.
pub(crate) const DRAFT_SUFFIX: &str = ".annals-tmp";
/// Begins every segment.
const SEGMENT_MAGIC: &[u8] = b"ANSG";

/// Whether `name` is that of a root, a piece of a tail or a database's name: the files that a listing contains.
pub(crate) fn is_listable(name: &str) -> bool {
    match name.split('/').collect::<Vec<_>>()[..] {
        ["databases", file] => is_hex(file.split_once('.').map_or(file, |(incarnation, _)| incarnation), 32),
        ["roots", incarnation, number] => is_hex(incarnation, 32) && is_number(number),
        ["tails", incarnation, range] => is_hex(incarnation, 32) && is_pair(range),
        _ => false,
    }
}

/// Whether `text` is a listing or a list of lost files, possibly a corrupt one.
pub(crate) fn is_list_of_files(text: &str) -> bool {
    let is_hash_line = |line: &str| line.strip_prefix("blake3 ").is_some_and(|hash| is_hex(hash, 64));
    text.lines().any(|line| is_hash_line(line) || is_listable(line))
}

/// Whether `name` is that of a lock of this `kind`.
pub(crate) fn is_lock(name: &str, kind: &str) -> bool {
    name.strip_prefix(kind).and_then(|rest| rest.strip_prefix('-')).is_some_and(|id| is_hex(id, 16))
}

/// Whether `path` is a temporary file. Earlier versions wrote those without the suffix, under names that a user might
/// also choose; they count only if they contain data, which may since have been excised.
pub(crate) fn is_draft(path: &Path) -> bool {
    let Some(name) = path.file_name().and_then(|name| name.to_str()?.strip_prefix("draft-")) else {
        return false;
    };
    match name.strip_suffix(DRAFT_SUFFIX) {
        Some(name) => is_pair(name),
        None => is_pair(name) && path.is_file() && has_data(path),
    }
}

/// The error for a file that has a name which the store needs.
pub(crate) fn in_the_way(name: &str) -> Error {
    let message =
        format!("the location has a file '{name}' that Annals did not write, or that is unrecognisable");
    Error::new(Code::Config, message).hint(
        "use an empty directory or prefix, or move the file away; 'annals verify --repair' rewrites a corrupt listing",
    )
}

/// Whether a file begins like a segment, or like a piece of a tail: with a line of 16 bytes in base64.
fn has_data(path: &Path) -> bool {
    let mut start = [0; 25];
    File::open(path).and_then(|mut file| file.read_exact(&mut start)).is_ok()
        && (start.starts_with(SEGMENT_MAGIC)
            || (start.ends_with(b"==\n")
                && start[..22].iter().all(|c| c.is_ascii_alphanumeric() || b"+/".contains(c))))
}

fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
}

fn is_number(text: &str) -> bool {
    text.parse::<u64>().is_ok_and(|number| number.to_string() == text)
}

fn is_pair(text: &str) -> bool {
    text.split_once('-').is_some_and(|(first, second)| is_number(first) && is_number(second))
}

#[cfg(test)]
mod tests;
