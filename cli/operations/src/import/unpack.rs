//! Converts gzip and Parquet files to the text that an import reads.

#[cfg(feature = "parquet")]
mod parquet;
mod partitions;

use std::io::Read;
use std::path::{Path, PathBuf};

use annals_edn::{Code, Error};
use annals_files::{Content, Spool};
use flate2::read::MultiGzDecoder;

use super::input::MAX_FILE_BYTES;

pub const GZIP_SIGNATURE: &[u8] = b"\x1f\x8b";
const PARQUET_SIGNATURE: &[u8] = b"PAR1";

/// The content of a file as text, or as a workbook.
pub struct Unpacked {
    /// The path that a file with this content would have: `users.csv` for `users.csv.gz`.
    pub path: PathBuf,
    pub bytes: Content,
    /// What the conversion does not preserve.
    pub notes: Vec<String>,
    /// The columns that the names of its directories add to each row. A value can be null.
    pub partition: Vec<(String, Option<String>)>,
}

/// # Errors
/// The file is corrupt, or too large when it is unpacked.
pub fn unpack(path: &Path, bytes: Content) -> Result<Unpacked, Error> {
    let mut file =
        Unpacked { path: path.to_owned(), bytes, notes: Vec::new(), partition: partitions::of(path) };
    if file.bytes.starts_with(GZIP_SIGNATURE) {
        file.bytes = gunzip(&file.bytes)?;
        if path.extension().is_some_and(|it| it.eq_ignore_ascii_case("gz") || it.eq_ignore_ascii_case("gzip"))
        {
            file.path.set_extension("");
        }
    }
    // A table can begin with the same letters, but has no binary page header after them.
    let is_binary = || {
        file.bytes
            .get(PARQUET_SIGNATURE.len())
            .is_some_and(|byte| *byte < b' ' && !byte.is_ascii_whitespace())
    };
    if file.bytes.starts_with(PARQUET_SIGNATURE) && (file.bytes.ends_with(PARQUET_SIGNATURE) || is_binary()) {
        #[cfg(not(feature = "parquet"))]
        return Err(Error::missing_feature("parquet", "Parquet"));
        #[cfg(feature = "parquet")]
        parquet::convert(&mut file)?;
    } else {
        let note = |(name, _)| {
            format!("the name of a directory has the column {name:?}, which is added only to Parquet files")
        };
        file.notes.extend(file.partition.drain(..).map(note));
    }
    Ok(file)
}

fn gunzip(packed: &[u8]) -> Result<Content, Error> {
    let (mut unpacked, mut spool) = (MultiGzDecoder::new(packed).take(MAX_FILE_BYTES + 1), Spool::default());
    let length = std::io::copy(&mut unpacked, &mut spool).map_err(|error| {
        Error::new(Code::InvalidArgument, format!("the gzip file is corrupt or truncated: {error}"))
            .hint("copy it again")
    })?;
    check_size(length as usize).and_then(|()| spool.finish())
}

fn check_size(bytes: usize) -> Result<(), Error> {
    if bytes as u64 <= MAX_FILE_BYTES {
        return Ok(());
    }
    let message =
        format!("the file exceeds the maximum size of {} GiB when it is unpacked", MAX_FILE_BYTES >> 30);
    Err(Error::new(Code::MessageTooLarge, message).hint("split it into several files and import them all"))
}
