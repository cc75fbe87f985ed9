//! Checks that each column that `--ref` or `--array` names is in at least one file of the command.

use std::path::PathBuf;

use annals_edn::{Code, Error};

use super::file::ImportFile;
use super::input::{bytes_of, is_stream};
use crate::options::ImportArguments;

/// The columns of flags that no file has had so far.
pub struct Unmatched<'a> {
    arguments: &'a ImportArguments,
    links: Vec<&'a String>,
    arrays: Vec<&'a String>,
}

impl<'a> Unmatched<'a> {
    /// All columns that the flags name.
    pub fn new(arguments: &'a ImportArguments) -> Unmatched<'a> {
        let links = arguments.links.iter().map(|link| &link.column).collect();
        Unmatched { arguments, links, arrays: arguments.arrays.iter().collect() }
    }

    /// Looks for the columns in `file` and then in the `later` files, so that a mistake is found before anything is
    /// written. A stream cannot be read ahead, and postpones the decision.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for a column that no file has; any error of reading a later file.
    pub fn check(&mut self, file: &ImportFile, later: &[PathBuf]) -> Result<(), Error> {
        self.remove_those_of(file);
        for path in later.iter().filter(|path| !is_stream(path)) {
            if self.first().is_some() {
                self.remove_those_of(&ImportFile::open(path, bytes_of(path)?, self.arguments)?);
            }
        }
        let Some(column) = self.first().filter(|_| !later.iter().any(|path| is_stream(path))) else {
            return Ok(());
        };
        let message = match self.arguments.files.len() {
            1 => format!("{}: the table has no column {column:?}", file.path.display()),
            _ => format!("the files have no column {column:?}"),
        };
        Err(Error::new(Code::InvalidArgument, message)
            .hint("correct --ref or --array; --dry-run without them lists the columns"))
    }

    fn first(&self) -> Option<&'a String> {
        self.links.iter().chain(&self.arrays).next().copied()
    }

    /// A file without records may stand for a table with any columns.
    fn remove_those_of(&mut self, file: &ImportFile) {
        let has_records = (0..file.len()).any(|at| !file.source.piece(at).trim().is_empty());
        self.links.retain(|column| has_records && !file.source.has_column(column));
        self.arrays.retain(|column| has_records && !file.arrays().contains(column));
    }
}
